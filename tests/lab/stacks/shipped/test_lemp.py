"""`make up` deploys the LEMP stacks, serves them on every node, and leaks no stack or cluster secret."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.lab.leaks import Watch, leaks
from tests.lab.support import ROOT, LabShell, assert_healthy, stack_file, until

STACKS = ("storage: db, dump running", "core: php-fpm running", "edge: gateway running")


@pytest.fixture(scope="module")
def lemp(site: LabShell) -> LabShell:
    return site.with_stacks()


@pytest.fixture(scope="module")
def recorder() -> UpRecorder:
    return UpRecorder()


class UpRecorder:
    """Records the output of `make up`, and the command lines of all processes while it runs."""

    def __init__(self) -> None:
        self.output = ""
        self.seen: set[bytes] = set()

    def up(self, lemp: LabShell) -> str:
        watch = Watch()
        watch.start()
        try:
            done = lemp.make("up")
        finally:
            watch.done.set()
            watch.join()
        self.seen |= watch.seen
        self.output += done.stdout + done.stderr
        return done.stdout


def test_up_reports_each_stack_as_running(lemp: LabShell, recorder: UpRecorder) -> None:
    shown = recorder.up(lemp)
    assert [text for text in STACKS if text in shown] == list(STACKS), shown
    assert "services 4 of 4 " in shown
    assert_healthy(lemp)


def test_every_node_serves_a_php_page_with_a_row_from_the_database(lemp: LabShell) -> None:
    client = "MYSQL_PWD=$(cat /run/secrets/lemp_db_root_password) mariadb lemp"
    row = "INSERT INTO posts (title) VALUES ('a row of this test')"
    lemp.ssh("192.168.4.40", f"echo \"{row}\" | docker exec -i $(docker ps -qf name=storage_db) bash -c '{client}'")
    for node in lemp.outputs()["ingressAddresses"]:
        page = lemp.exec("curl", "-fsS", "-m", "10", f"http://{node}/").stdout
        assert "<li>a row of this test" in page
        assert "Answered by php-fpm-" in page


def test_a_second_run_changes_nothing(lemp: LabShell, recorder: UpRecorder) -> None:
    lemp.pulumi("refresh", "--yes", "--stack", "lab", "--expect-no-changes")
    assert "no change" in recorder.up(lemp)
    assert lemp.steps() == {}


def _without_foreign_tokens(digest: str, found: list[bytes]) -> list[bytes]:
    """Filter out the join tokens of other labs' swarms, which concurrent tests pass on command lines."""
    token = b"SWMTKN-1-"
    return [leak for leak in found if not leak.startswith(token) or leak.startswith(token + digest.encode())]


def test_no_secret_appears_in_plaintext(lemp: LabShell, recorder: UpRecorder) -> None:
    """No join token or private key is in the state, its history and backups, logs, or command lines during `up`."""
    site = lemp
    assert len(recorder.seen) > 50
    digest = site.outputs()["caDigest"][:20]
    found = {
        line[:80]: leak
        for line in recorder.seen
        if (leak := _without_foreign_tokens(digest, leaks(line.replace(b"\0", b" "))))
    }
    assert not found, "on a command line"
    assert not leaks(recorder.output.encode())
    password = site.ssh(
        "192.168.4.40", "docker exec $(docker ps -qf name=storage_db) cat /run/secrets/lemp_db_password"
    ).encode()
    assert len(password) == 32
    assert not [line for line in recorder.seen if password in line], "a stack's secret on a command line"

    state = site.state()
    assert "SWMTKN" not in json.dumps(state)
    secret = [r for r in state["resources"] if r["type"].endswith("FirstBoot")]
    assert len(secret) == 7
    assert all(r["outputs"]["host_private_key"]["ciphertext"] for r in secret)  # present and encrypted

    # Skip the lab's own secrets, its Proxmox VE storages (disks, snippets) and the images.
    # Search all other files that Pulumi or proxmox-swarm writes.
    excluded = ("secrets/", "storage/", "images/", "registry/", "run/vm", "run/machines")
    searched = 0
    for file in [*site.folder.rglob("*"), *ROOT.glob("Pulumi*.yaml")]:
        inside = str(file.relative_to(site.folder)) if file.is_relative_to(site.folder) else file.name
        if not file.is_file() or file.is_symlink() or inside.startswith(excluded) or "plugins" in inside:
            continue
        searched += 1
        assert not leaks(file.read_bytes(), password), file
    assert any(site.folder.glob("state/.pulumi/history/**/*.json"))
    assert any(site.folder.glob("log/*"))
    assert searched > 10


def test_secret_files_are_accessible_only_to_their_owner(lemp: LabShell) -> None:
    assert lemp.folder.stat().st_mode & 0o077 == 0
    for file in (file for file in (lemp.folder / "secrets").iterdir() if file.suffix != ".pub"):
        assert file.stat().st_mode & 0o077 == 0, file


def test_the_database_survives_a_rebuild_of_its_node(lemp: LabShell, tmp_path: Path) -> None:
    """Docker's volumes are on the data disk, which a rebuild leaves alone."""
    former = lemp.nodes()["docker-infra-1"]["ID"]
    change = {"nodes": {"docker-infra-1": {"generation": 2}}}
    rebuilt = stack_file(change, tmp_path / "rebuilt.yaml", workloads=True)
    lemp.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", "--config-file", str(rebuilt))
    assert_healthy(lemp)
    assert lemp.nodes()["docker-infra-1"]["ID"] != former
    page = ("curl", "-sS", "-m", "10", "http://192.168.4.50/")
    # The new VM has no images. Pulling three and starting the database takes over a minute while other labs run.
    until(lambda: "<li>a row of this test" in lemp.exec(*page, check=False).stdout, 300, "the row is back")
