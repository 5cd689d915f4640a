"""A protected node is removed only when it is no longer declared and the user names it."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.operations import preview as previews
from proxmox_swarm.runner.operations import up
from proxmox_swarm.runner.scope import exclusions, protection
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.state import Resource, State
from proxmox_swarm.state.resource import Json
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import PREFIX, node_resources

REMOVED, DECLARED = "docker-infra-9", "docker-infra-1"


@pytest.fixture
def pulumi(tmp_path, monkeypatch) -> FakePulumi:
    fake = FakePulumi(tmp_path)
    resources = [*node_resources(REMOVED, "pve01"), *node_resources(DECLARED, "pve01")]
    for resource in resources:
        resource["protect"] = resource["custom"]
    fake.state = {"resources": resources}
    monkeypatch.setattr(exclusions, "find", lambda *_, **__: exclusions.Exclusions())
    return fake


def protected_nodes(state: Json) -> set[str | None]:
    """The nodes that have a protected resource."""
    return {Resource(r).node for r in state["resources"] if r.get("protect")}


@pytest.mark.parametrize(("named", "typed"), [((REMOVED,), None), ((), REMOVED)])
def test_a_removed_node_is_unprotected_when_it_is_named(named, typed, pulumi: FakePulumi) -> None:
    asked: list[str] = []
    ask = (lambda question: asked.append(question) or typed) if typed else None
    settings = read_settings(pulumi.project, "prod")
    with protection.unprotected(pulumi.stack, settings, State(pulumi.state), named, ask):
        pass
    assert protected_nodes(pulumi.state) == {DECLARED}
    assert len(asked) == (typed is not None)
    if asked:
        golden.check(asked, REMOVED)


@pytest.mark.parametrize("typed", [None, "", "yes", DECLARED])
def test_a_removed_node_stays_protected_unless_it_is_named(typed, pulumi: FakePulumi) -> None:
    ask = (lambda _: typed) if typed is not None else None
    settings = read_settings(pulumi.project, "prod")
    with (
        golden.raises(CommandError, *([f"--remove {REMOVED}"] if ask is None else [])),
        protection.unprotected(pulumi.stack, settings, State(pulumi.state), (), ask),
    ):
        raise AssertionError("begun all the same")
    assert protected_nodes(pulumi.state) == {REMOVED, DECLARED}


def test_declining_the_preview_restores_protection(pulumi: FakePulumi) -> None:
    def decline(_: str) -> None:
        raise CommandError("not confirmed")

    with golden.raises(CommandError):
        up.up(pulumi.stack, print, confirm=decline, ask=lambda _: REMOVED)
    assert protected_nodes(pulumi.state) == {REMOVED, DECLARED}
    assert not pulumi.command_lines("up")


def test_a_node_that_is_declared_is_not_removed(pulumi: FakePulumi) -> None:
    settings = read_settings(pulumi.project, "prod")
    with (
        golden.raises(CommandError, "`nodes`"),
        protection.unprotected(pulumi.stack, settings, State(pulumi.state), [DECLARED], None),
    ):
        raise AssertionError("begun all the same")


@pytest.mark.parametrize("named", ["docker-app-1-data", "docker-app-1", None])
def test_only_the_removed_data_disk_is_unprotected_when_it_is_named(named, pulumi):
    pulumi.state = {"resources": [{**r, "protect": True} for r in node_resources("docker-app-1", "pve01", data=True)]}
    lifted = protection.unprotected(
        pulumi.stack, read_settings(pulumi.project, "prod"), State(pulumi.state), [named], None
    )
    with nullcontext() if named else pytest.raises(CommandError, match="--remove docker-app-1-data"), lifted:
        pass
    free = [r["urn"].rpartition("::")[2] for r in pulumi.state["resources"] if not r.get("protect")]
    assert free == (["docker-app-1-data"] if named else [])


def test_preview_unprotects_a_copy_of_the_state_and_mentions_remove(pulumi: FakePulumi) -> None:
    messages: list[str] = []
    assert previews.preview(pulumi.stack, messages.append) == 0
    assert [REMOVED in line and "--remove" in line for line in messages] == [True]
    (call,) = [call for call in pulumi.calls if call["words"][0] == "preview"]
    assert protected_nodes(call["state"]["deployment"]) == {DECLARED}
    assert protected_nodes(pulumi.state) == {REMOVED, DECLARED}


def test_the_option_of_the_program_is_never_lifted(pulumi: FakePulumi) -> None:
    cluster = {"urn": f"{PREFIX}::prod", "type": "swarm:index:SwarmCluster", "protect": True}
    pulumi.state = before = {"resources": [cluster, *pulumi.state["resources"]]}
    settings = read_settings(pulumi.project, "prod")
    with (
        golden.raises(CommandError, "protect=True", REMOVED),
        protection.unprotected(pulumi.stack, settings, State(pulumi.state), [REMOVED], None),
    ):
        raise AssertionError("begun all the same")
    assert pulumi.state == before
