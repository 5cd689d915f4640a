"""The plan's comment on a pull request, at each forge."""

import pytest

from proxmox_swarm.ci.comment import post_comment
from proxmox_swarm.common.errors import CommandError
from tests import golden
from tests.forge import KINDS, serve

MARK = "<!-- proxmox-swarm plan prod -->\n"


@pytest.mark.parametrize("kind", KINDS)
def test_the_comment_is_created_once_and_then_updated(kind, tmp_path):
    with serve() as forge:
        forge.page = 2
        forge.comments = {1: "first!", 2: "looks good"}
        job = forge.environment(kind, tmp_path)
        post_comment("home", lambda _: "another stack", job)
        assert post_comment("prod", lambda _: "one node", job) == "https://forge/4"
        post_comment("prod", lambda _: "two nodes", job)
        assert forge.comments[4] == f"{MARK}two nodes"
        assert (len(forge.comments), forge.tokens) == (4, {"secret" if kind == "gitlab" else "token secret"})


@pytest.mark.parametrize("kind", KINDS)
def test_a_copy_of_the_comment_by_another_user_is_not_edited(kind, tmp_path):
    with serve() as forge:
        forge.comments = {1: f"{MARK}mine"}
        for text in ("one node", "two nodes"):
            post_comment("prod", lambda _, text=text: text, forge.environment(kind, tmp_path))
        assert forge.comments == {1: f"{MARK}mine", 2: f"{MARK}two nodes"}


def test_the_comment_fits_the_length_limit(tmp_path):
    with serve() as forge:
        post_comment("prod", lambda limit: "x" * limit, forge.environment("github", tmp_path))
        assert len(forge.comments[1]) == 65_536


@pytest.mark.parametrize("kind", KINDS)
def test_a_job_from_a_fork_succeeds_without_a_comment(kind, tmp_path):
    with serve() as forge:
        forge.read_only = True
        golden.check(post_comment("prod", lambda _: "one node", forge.environment(kind, tmp_path, fork=True)), "403")
    if kind == "github":
        assert "one node" in (tmp_path / "summary.md").read_text()


@pytest.mark.parametrize("kind", ["gitea", "gitlab"])
def test_a_refused_token_in_the_repository_itself_fails_the_job(kind, tmp_path):
    with serve() as forge:
        forge.read_only = True
        with golden.raises(CommandError, "403"):
            post_comment("prod", lambda _: "one node", forge.environment(kind, tmp_path))


def test_a_gitlab_job_without_a_token_succeeds_and_names_the_variable(tmp_path):
    with serve() as forge:
        job = forge.environment("gitlab", tmp_path, fork=True)
        del job["GITLAB_TOKEN"]
        golden.check(post_comment("prod", lambda _: "one node", job), "GITLAB_TOKEN")
        assert not forge.tokens


def test_a_gitlab_note_goes_to_the_project_of_the_merge_request(tmp_path):
    with serve() as forge:
        post_comment("prod", lambda _: "one node", forge.environment("gitlab", tmp_path, fork=True))
        assert forge.comments == {1: f"{MARK}one node"}


def test_a_forge_with_a_private_ca_is_trusted_through_ssl_cert_file(tmp_path, monkeypatch):
    with serve(tls=tmp_path) as forge:
        job = forge.environment("forgejo", tmp_path)
        with pytest.raises(CommandError, match="CA_CERTIFICATES"):
            post_comment("prod", lambda _: "one node", job)
        monkeypatch.setenv("SSL_CERT_FILE", str(forge.certificate))
        post_comment("prod", lambda _: "one node", job)
        assert forge.comments == {1: f"{MARK}one node"}


def test_the_token_does_not_follow_a_redirect(tmp_path):
    with serve() as forge:
        forge.moved = True
        with golden.raises(CommandError, "301"):
            post_comment("prod", lambda _: "one node", forge.environment("gitlab", tmp_path))


def test_the_error_outside_a_pull_request_names_the_comment_option():
    with golden.raises(CommandError, "--comment"):
        post_comment("prod", lambda _: "", {})
