"""A protected node goes once it is not declared any more, and a person has named it."""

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
from tests.unit.runner.states import of_node

GONE, STAYS = "docker-infra-9", "docker-infra-1"


@pytest.fixture
def pulumi(tmp_path, monkeypatch) -> FakePulumi:
    fake = FakePulumi(tmp_path)
    resources = [*of_node(GONE, "pve01"), *of_node(STAYS, "pve01")]
    for resource in resources:
        resource["protect"] = resource["custom"]
    fake.state = {"resources": resources}
    monkeypatch.setattr(exclusions, "find", lambda *_, **__: exclusions.Exclusions())
    return fake


def guarded(state: Json) -> set[str | None]:
    """The nodes that have something protected."""
    return {Resource(r).node for r in state["resources"] if r.get("protect")}


@pytest.mark.parametrize(("named", "typed"), [((GONE,), None), ((), GONE)])
def test_it_is_unprotected_where_it_is_named(named, typed, pulumi: FakePulumi) -> None:
    asked: list[str] = []
    ask = (lambda question: asked.append(question) or typed) if typed else None
    settings = read_settings(pulumi.project, "prod")
    with protection.unprotected(pulumi.stack, settings, State(pulumi.state), named, ask):
        pass
    assert guarded(pulumi.state) == {STAYS}
    assert len(asked) == (typed is not None)
    if asked:
        golden.check(asked, GONE)


@pytest.mark.parametrize("typed", [None, "", "yes", STAYS])
def test_without_its_name_nothing_is_changed(typed, pulumi: FakePulumi) -> None:
    ask = (lambda _: typed) if typed is not None else None
    settings = read_settings(pulumi.project, "prod")
    with (
        golden.raises(CommandError, *([f"--remove {GONE}"] if ask is None else [])),
        protection.unprotected(pulumi.stack, settings, State(pulumi.state), (), ask),
    ):
        raise AssertionError("begun all the same")
    assert guarded(pulumi.state) == {GONE, STAYS}


def test_whoever_says_no_to_the_preview_has_it_protected_as_before(pulumi: FakePulumi) -> None:
    def no(_: str) -> None:
        raise CommandError("not confirmed")

    with golden.raises(CommandError):
        up.up(pulumi.stack, print, confirm=no, ask=lambda _: GONE)
    assert guarded(pulumi.state) == {GONE, STAYS}
    assert not pulumi.did("up")


def test_a_node_that_is_declared_is_not_removed(pulumi: FakePulumi) -> None:
    settings = read_settings(pulumi.project, "prod")
    with (
        golden.raises(CommandError, "swarm:nodes"),
        protection.unprotected(pulumi.stack, settings, State(pulumi.state), [STAYS], None),
    ):
        raise AssertionError("begun all the same")


@pytest.mark.parametrize("named", ["docker-app-1-data", "docker-app-1", None])
def test_a_data_disk_that_is_declared_no_more_is_unprotected_alone_when_it_is_named(named, pulumi):
    pulumi.state = {"resources": [{**r, "protect": True} for r in of_node("docker-app-1", "pve01", data=True)]}
    lifted = protection.unprotected(
        pulumi.stack, read_settings(pulumi.project, "prod"), State(pulumi.state), [named], None
    )
    with nullcontext() if named else pytest.raises(CommandError, match="--remove docker-app-1-data"), lifted:
        pass
    free = [r["urn"].rpartition("::")[2] for r in pulumi.state["resources"] if not r.get("protect")]
    assert free == (["docker-app-1-data"] if named else [])


def test_a_preview_shows_what_becomes_of_it_and_says_what_up_will_ask(pulumi: FakePulumi) -> None:
    said: list[str] = []
    assert previews.preview(pulumi.stack, said.append) == 0
    assert [GONE in line and "--remove" in line for line in said] == [True]
    (call,) = [call for call in pulumi.calls if call["words"][0] == "preview"]
    assert guarded(call["state"]["deployment"]) == {STAYS}
    assert guarded(pulumi.state) == {GONE, STAYS}
