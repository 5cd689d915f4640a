"""`proxmox-swarm stacks`: Pulumi targets, stack order and volume removal."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import stacks as commands
from proxmox_swarm.cli.output import services_table
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.operations.stacks import lifecycle as stacks
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.swarm.services.of_stack import StackService
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from tests import golden

ROOT = Path(__file__).parents[4]


def agree(_: str) -> None:
    """Accept the confirmation prompt."""


WORKLOADS_URN = "urn:pulumi:prod::swarm::swarm:index:Workloads"
VOLUME = {"Type": "volume", "Source": "storage_db", "Target": "/db", "VolumeOptions": {"Labels": {"a": "b"}}}
DECLARED = """
  swarm:stacks:
    edge: {after: [core]}
    core: {after: [storage]}
    storage: {}
    other: {}
"""


class FakeStack(Stack):
    """A stack whose state has four Docker stacks. Each destroy removes its targets and adds its options to ``lines``."""

    def __init__(self, project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__("prod", project, {"PATH": "/nowhere"})
        self.deployed = ["edge", "core", "storage", "other"]
        self.lines: list[list[str]] = []
        self.fails = False
        monkeypatch.setattr(stacks, "destroy", self._destroy)

    def deployment(self) -> dict[str, Any]:
        kind = "swarm:index:Stack"
        return {
            "resources": [{"type": kind, "custom": False, "urn": f"{WORKLOADS_URN}${kind}::{n}"} for n in self.deployed]
        }

    def _destroy(self, _: Stack, __: object, *, options: list[str], confirm: object) -> None:
        assert confirm is agree
        self.lines.append(options)
        if self.fails:
            raise CommandError("failed")
        gone = {target.rpartition("::")[2] for target in targets(options)}
        self.deployed = [name for name in self.deployed if name not in gone]


def targets(words: Sequence[str]) -> list[str]:
    return [target for option, target in pairwise(words) if option == "--target"]


@pytest.fixture
def stack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeStack:
    shutil.copy(ROOT / "Pulumi.yaml", tmp_path)
    text = (ROOT / "Pulumi.prod.yaml").read_text().partition("  swarm:stacks:")[0]
    (tmp_path / "Pulumi.prod.yaml").write_text(text.rstrip() + DECLARED)
    for name in ("edge", "core", "storage", "other"):
        (tmp_path / "stacks" / name).mkdir(parents=True)
        (tmp_path / "stacks" / name / "compose.yaml").touch()
    container = {"Image": "db", "Mounts": [VOLUME]}
    services = {"storage": {"storage_db": {"TaskTemplate": {"ContainerSpec": container}}}}
    nothing = frozenset[str]()
    specs = {
        name: StackSpec(name, services.get(name, {}), {}, {}, {}, nothing, nothing, nothing)
        for name in ("edge", "core", "storage", "other")
    }
    monkeypatch.setattr(stacks, "read_compose_files", lambda *_: specs)
    return FakeStack(tmp_path, monkeypatch)


@pytest.fixture
def removed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The volumes that are removed."""
    found: list[str] = []

    def remove(handle: Any, owned: Any, _kept: Any, hosts: Any) -> list[str]:
        assert hosts == ["d"]
        found.extend(owned)
        return hosts

    monkeypatch.setattr(stacks.own_volumes, "remove", remove)
    # A host that was removed from the settings keeps its data.
    nodes = SimpleNamespace(swarm=None, targets={"docker-app-1": "d", "removed": "r"})
    monkeypatch.setattr(stacks, "read_inventory", lambda *_: nodes)
    return found


def test_down_also_removes_dependent_stacks(stack: FakeStack, removed: list[str]) -> None:
    messages: list[str] = []
    stacks.down(stack, ["core"], messages.append, agree, remove_volumes=False)
    (line,) = stack.lines
    assert line[0] == "--target-dependents"
    assert [target.rpartition("::")[2] for target in targets(line)] == ["core", "edge"]
    golden.check(messages, "edge", "core, edge")
    assert removed == []


def test_a_second_down_only_removes_the_remaining_volumes(stack: FakeStack, removed: list[str]) -> None:
    messages: list[str] = []
    stack.deployed = []
    stacks.down(stack, [], messages.append, agree, remove_volumes=True)
    assert stack.lines == []
    assert removed == ["storage_db"]
    golden.check(messages[0], "storage_db")
    golden.check(messages[1], "d")


def test_down_keeps_a_volume_that_another_declared_stack_mounts(stack: FakeStack, removed: list[str]) -> None:
    specs = stacks.read_compose_files()
    specs["other"].services["other_db"] = specs["storage"].services["storage_db"]
    stacks.down(stack, ["storage"], print, agree, remove_volumes=True)
    assert removed == []


def test_volumes_are_kept_if_down_fails(stack: FakeStack, removed: list[str]) -> None:
    stack.fails = True
    with pytest.raises(CommandError, match="failed"):
        stacks.down(stack, [], print, agree, remove_volumes=True)
    assert removed == []


def test_up_deploys_the_named_stacks_and_their_dependencies(stack: FakeStack, monkeypatch: pytest.MonkeyPatch) -> None:
    runs: list[tuple[str, ...] | None] = []

    def up(used: Stack, _: object, *, confirm: object, report: object, describe: object) -> None:
        assert confirm is agree and describe is not None
        runs.append(RunOptions.of(used.environment).stacks)

    monkeypatch.setattr(stacks, "up_all", up)
    messages: list[str] = []
    stack.deployed = ["other", "gone"]
    stacks.up(stack, [], messages.append, agree)
    stacks.up(stack, ["core"], messages.append, agree)
    assert runs == [None, ("core", "other", "storage")]
    golden.check(messages, "storage")


def test_an_undeclared_stack_is_refused(stack: FakeStack) -> None:
    with golden.raises(CommandError, "nginx", "Pulumi.prod.yaml", "edge"):
        stacks.up(stack, ["nginx"], print, None)
    assert stack.lines == []


def test_restart_follows_the_stack_order_and_skips_jobs(stack: FakeStack, monkeypatch: pytest.MonkeyPatch) -> None:
    services = {
        "storage": [StackService("storage_db"), StackService("storage_migrate", is_job=True)],
        "core": [StackService("core_php")],
    }
    done: list[str] = []

    def restart(handle: Any, name: str, *, timeout: float, report: object) -> ServiceStatus:
        assert timeout == 600
        done.append(name)
        return ServiceStatus(name, name, "replicated", running=1, wanted=1, completed=0, healthy=True, reason="")

    settings = stacks.current_settings(stack)
    nodes = SimpleNamespace(swarm=None, settings=settings, targets={})
    monkeypatch.setattr(stacks.restart_loss, "prepare_restart", lambda *_: {})
    monkeypatch.setattr(stacks, "read_inventory", lambda *_: nodes)
    monkeypatch.setattr(stacks, "services_of", lambda _swarm, name: services.get(name, []))
    monkeypatch.setattr(stacks.domain, "restart", restart)
    messages: list[str] = []
    stacks.restart("prod", stack.project, ["edge", "core", "storage"], messages.append)
    assert done == ["storage_db", "core_php"]
    golden.check(messages, "storage_migrate")
    golden.check(messages[-1], "edge", "proxmox-swarm stacks up edge --stack prod")


@pytest.mark.parametrize(
    ("words", "run"),
    [
        ("restart web --stack prod", ("restart", "prod")),
        ("--stack prod restart web", ("restart", "prod")),
        ("restart web", ("restart", "lab")),
        ("--stack prod", ("status", "prod")),
        ("", ("status", "lab")),
        ("status web -s prod", ("status", "prod")),
    ],
)
def test_the_stack_option_may_precede_the_subcommand_which_defaults_to_status(
    monkeypatch: pytest.MonkeyPatch, words: str, run: tuple[str, str]
) -> None:
    runs: list[tuple[str, str]] = []
    monkeypatch.setattr("proxmox_swarm.operations.context.enter_stack", lambda _: None)
    monkeypatch.setattr(stacks, "restart", lambda stack, *_: runs.append(("restart", stack)))
    monkeypatch.setattr(services_table, "print_services", lambda stack, *_, **__: runs.append(("status", stack)) or 0)
    assert CliRunner().invoke(commands.app, ["stacks", *words.split()]).exit_code == 0
    assert runs == [run]


def test_down_asks_before_it_deletes_the_volumes_of_a_stack_that_is_down(stack: FakeStack, removed: list[str]) -> None:
    def decline(_: str) -> None:
        raise CommandError("declined")

    stack.deployed = []
    with pytest.raises(CommandError):
        stacks.down(stack, ["storage"], print, decline, remove_volumes=True)
    assert removed == []
