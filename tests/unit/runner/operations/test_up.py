from __future__ import annotations

import json
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.runner import engine, machines
from proxmox_swarm.runner.node_health import report_unreachable, unhealthy_nodes
from proxmox_swarm.runner.operations import apply
from proxmox_swarm.runner.operations import up as module
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.run import Run
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.state import Kind, State
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import VM, find, node_resources, references
from tests.unit.state.records import record

ROOT = Path(__file__).parents[4]
MEMBER = "pulumi-python:dynamic/swarm:Member"
NO_EXCLUSIONS = Exclusions()


@pytest.fixture(scope="module")
def settings() -> Settings:
    file = ROOT / "Pulumi.prod.yaml"
    return load(read_stack_file(file, "swarm"), project="swarm", stack="prod", base=ROOT)


# -- which nodes come first --------------------------------------------------------------------------------------------


def member(node: str, **outputs: str) -> dict[str, Any]:
    return {"type": MEMBER, "urn": f"urn::{MEMBER}::{node}", "outputs": {"node": node, **outputs}}


def test_members_whose_recorded_verdict_is_not_ok_come_first() -> None:
    resources = [
        member("app-1", verdict="ok"),
        member("app-2", verdict="unreachable"),
        {"type": "swarm:index:SwarmCluster", "urn": "urn"},
        member("app-3", verdict="left"),
        member("app-4"),
        {"type": MEMBER, "urn": "being made"},
    ]
    assert unhealthy_nodes(State({"resources": resources})) == ["app-2", "app-3"]
    assert unhealthy_nodes(State()) == []


def test_drifted_members_come_after_failed_members() -> None:
    """A run that ended between draining a manager and demoting it leaves it drifted: removing it first would be refused."""
    resources = [member("app-1", verdict="drifted"), member("app-2", verdict="left"), member("app-3", verdict="ok")]
    assert unhealthy_nodes(State({"resources": resources})) == ["app-2", "app-1"]


def test_a_state_without_a_swarm_is_not_established(tmp_path: Path) -> None:
    machine = {"type": "proxmoxve:index/vmLegacy:VmLegacy", "urn": "urn"}
    swarm = record(Kind.CLUSTER, "managers")
    stack = Stack("prod", tmp_path, {"PROXMOX_SWARM_FIRST": "app-9"})
    assert module._run_options(stack, State(), Exclusions()).established is False
    assert module._run_options(stack, State({"resources": [machine]}), Exclusions()).established is False
    found = module._run_options(
        stack, State({"resources": [machine, swarm, member("app-1", verdict="left")]}), Exclusions()
    )
    assert (found.established, found.first) == (None, ("app-9", "app-1"))


# -- following the CLI -------------------------------------------------------------------------------------------------

#: Writes the event log in pieces, with a pause for the reader after each, then exits with the given code.
CLI = """
import json, os, sys, time
_, pieces, code, *words = sys.argv
log = words[words.index("--event-log") + 1]
with open(log, "ab", buffering=0) as out:
    for piece in eval(pieces):
        out.write(piece)
        time.sleep(0.05)
print("first:", *json.loads(os.environ["PROXMOX_SWARM_RUN"])["first"], "debug:", os.environ["PULUMI_DEBUG_COMMANDS"])
if int(code) < 0:
    os.kill(os.getpid(), -int(code))
sys.exit(int(code))
"""


class Scripted(Stack):
    """A stack whose CLI writes these pieces of an event log and ends with this code."""

    def __init__(self, folder: Path, pieces: list[bytes], code: int = 0) -> None:
        super().__init__("lab", folder, {})
        self._pieces, self._code = pieces, code

    def command(self, *words: str) -> list[str]:
        return [sys.executable, "-c", CLI, repr(self._pieces), str(self._code), *words]


def up(
    stack: Stack, settings: Settings, folder: Path, first: list[str] | None = None, excluded: Exclusions = NO_EXCLUSIONS
) -> tuple[Progress, list[str]]:
    messages: list[str] = []
    progress = Progress(settings, messages.append)
    environment = RunOptions(first=tuple(first or [])).added_to(stack.environment)
    stack.environment = environment
    apply._pulumi_up(Run(stack, folder / "session", State(), messages.append), progress, excluded, [])
    return progress, messages


def error(text: str, node: str, operation: str = "create") -> bytes:
    urn = f"urn:pulumi:lab::swarm::{MEMBER}::{node}"
    events = [
        {"diagnosticEvent": {"severity": "error", "message": text, "urn": urn}},
        {"resOpFailedEvent": {"metadata": {"op": operation, "urn": urn, "type": MEMBER}}},
    ]
    return "".join(json.dumps(event, ensure_ascii=False) + "\n" for event in events).encode()


def test_events_split_across_writes_are_reassembled(
    settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine, "POLL_INTERVAL", 0.01)
    data = error("2377/tcp app-2 → app-1: closed", "docker-app-2")
    arrow = data.index("→".encode()) + 1
    pieces = [data[:10], data[10:arrow], data[arrow : arrow + 30], data[arrow + 30 :]]
    progress, messages = up(Scripted(tmp_path, pieces), settings, tmp_path)
    assert messages == ["error: docker-app-2: 2377/tcp app-2 → app-1: closed"]
    assert len(progress.failed) == 1


def test_a_failed_up_names_the_failed_nodes(settings: Settings, tmp_path: Path) -> None:
    stack = Scripted(tmp_path, [error("cannot", "docker-app-2"), error("no", "docker-app-1")], code=255)
    with pytest.raises(CommandError) as failed:
        up(stack, settings, tmp_path)
    assert "`make up`" in str(failed.value)
    golden.check(failed.value, "docker-app-1, docker-app-2")


def test_a_failed_update_of_an_existing_node_suggests_excluding_it(settings: Settings, tmp_path: Path) -> None:
    stack = Scripted(tmp_path, [error("no", "docker-app-2"), error("No route", "docker-app-1", "update")], code=255)
    with pytest.raises(CommandError, match='`make up EXCLUDE="docker-infra-2 docker-app-1"`'):
        up(stack, settings, tmp_path, excluded=Exclusions(requested=("docker-infra-2",)))


def test_the_cli_output_is_reported_if_there_is_no_error_event(settings: Settings, tmp_path: Path) -> None:
    with pytest.raises(CommandError) as failed:
        up(Scripted(tmp_path, [], code=1), settings, tmp_path, first=["app-2", "app-3"])
    golden.check(failed.value, "pulumi up")
    assert failed.value.detail == "first: app-2 app-3 debug: 1"


def test_a_killed_cli_is_reported_with_its_signal(settings: Settings, tmp_path: Path) -> None:
    with golden.raises(CommandError, "9", "make up"):
        up(Scripted(tmp_path, [], code=-9), settings, tmp_path)


def test_no_child_process_outlives_a_run(settings: Settings, tmp_path: Path) -> None:
    class Forking(Scripted):
        """Leaves a child behind, as a killed CLI leaves its plugins."""

        def command(self, *words: str) -> list[str]:
            return ["sh", "-c", f"sleep 60 & echo $! >{tmp_path}/child"]

    up(Forking(tmp_path, []), settings, tmp_path)
    child = (tmp_path / "child").read_text().strip()
    stat = Path(f"/proc/{child}/stat")
    assert not stat.exists() or stat.read_text().rpartition(")")[2].split()[0] == "Z"
    assert not (tmp_path / "session").exists()


# -- a complete `up` of a production stack -----------------------------------------------------------------------------


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    """The deployed stack prod, with all hosts online."""
    fake = FakePulumi(tmp_path)
    resources = [
        *node_resources("docker-app-1", "pve01"),
        *node_resources("docker-app-2", "pve02", after="docker-app-1"),
    ]
    for name, vm_id in (("docker-app-1", 4100), ("docker-app-2", 4101)):
        find({"resources": resources}, VM, name)["inputs"]["vmId"] = vm_id
    fake.state = {"resources": resources}
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {})
    monkeypatch.setattr(exclusions, "require_excludable", lambda *_: None)
    return fake


def test_state_is_refreshed_first_and_keys_are_pinned_and_nodes_printed_last(
    pulumi: FakePulumi, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    messages: list[str] = []
    module.up(pulumi.stack, messages.append, options=["--target", "this"], report=lambda *_: print("the table"))
    refreshed, changed = pulumi.command_lines()
    assert refreshed.startswith("refresh --yes --skip-preview --clear-pending-creates")
    assert changed.startswith("up --yes --skip-preview") and "--target this" in changed
    assert [line.split()[0] for line in messages] == ["refresh", "up"]
    golden.check(messages[1])
    assert "192.168.4.30" in (tmp_path / ".ssh" / "known_hosts").read_text()
    assert capsys.readouterr().out == "the table\n"
    assert not list(tmp_path.glob("**/session")), "the next run has no process to stop"


def test_host_keys_of_booted_nodes_are_pinned_after_a_failure(pulumi: FakePulumi, tmp_path: Path) -> None:
    inputs = {"node": "docker-app-1", "address": "192.168.4.30", "user": "ops", "host_key": "ssh-ed25519 NEW"}
    booted = {"type": "pulumi-python:dynamic/swarm:HostState", "urn": "urn:x::docker-app-1", "inputs": inputs}
    pulumi.state = {"resources": [booted]}
    pulumi.codes = {"up": 255}
    with golden.raises(CommandError, "pulumi up"):
        module.up(pulumi.stack, print)
    assert (tmp_path / ".ssh" / "known_hosts").read_text() == "192.168.4.30 ssh-ed25519 NEW\n"


def test_an_unreachable_backend_does_not_hide_the_original_error(
    pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch
) -> None:
    def backend_down(*_: object) -> None:
        raise CommandError("the backend does not answer")

    def fail(*_: object) -> None:
        monkeypatch.setattr(Stack, "deployment", backend_down)
        raise CommandError("pulumi up failed at docker-app-1")

    monkeypatch.setattr(apply, "_pulumi_up", fail)
    with pytest.raises(CommandError, match="pulumi up failed at docker-app-1"):
        module.up(pulumi.stack, print)


def test_a_holder_vm_started_by_a_backup_is_excluded_from_the_refresh(
    pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A holder VM is normally stopped. If recorded as running, `up` would stop it, which the backup lock refuses."""
    nodes = [("docker-infra-1", "pve01"), ("docker-infra-2", "pve02")]
    pulumi.state = {"resources": [resource for node in nodes for resource in node_resources(*node, data=True)]}
    holders = [
        Guest(vm_id, "", "pve01", "qemu", "running", (), lock=lock)
        for vm_id, lock in ((4700, "backup"), (4701, ""), (4100, "backup"))
    ]
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=lambda: holders))
    messages: list[str] = []
    module.up(pulumi.stack, messages.append)
    refreshed, changed = pulumi.command_lines("refresh", "up")
    assert refreshed.count("--exclude") == 1 and "**::docker-infra-1-data" in refreshed
    assert "--exclude" not in changed
    golden.check(messages[0], "docker-infra-1-data")


def test_a_missing_stack_is_created_in_the_project_folder(pulumi: FakePulumi) -> None:
    pulumi._file.unlink()
    module.up(pulumi.stack, print)
    (init_call,) = [call for call in pulumi.calls if call["words"][:2] == ["stack", "init"]]
    assert init_call["cwd"] == str(pulumi.project), "the salt is written to the stack's file"
    assert [line.split()[0] for line in pulumi.command_lines()] == ["up"]


def test_the_preview_runs_before_the_prompt_and_any_change(pulumi: FakePulumi) -> None:
    def refuse(question: str) -> None:
        assert "prod" in question
        assert [line.split()[0] for line in pulumi.command_lines()] == ["refresh", "preview"]
        raise CommandError("no")

    with pytest.raises(CommandError, match="no"):
        module.up(pulumi.stack, print, options=["--yes", "--target", "this"], confirm=refuse)
    [preview] = pulumi.command_lines("preview")
    assert "--target this" in preview and "--yes" not in preview
    assert not pulumi.command_lines("up")


def test_a_failed_preview_stops_up(pulumi: FakePulumi) -> None:
    pulumi.codes = {"preview": 255}
    with golden.raises(CommandError):
        module.up(pulumi.stack, print, confirm=lambda _: pytest.fail("asked"))


def test_a_lock_taken_after_the_lock_check_is_reported_with_its_holder(pulumi: FakePulumi) -> None:
    pulumi.codes = {"up": 255}
    pulumi.stderr = {"up": "error: locked\n  s3://a/b.json: created by anna@desk (pid 4711) at 2026-12-23T01:03:24Z"}
    with golden.raises(CommandError, "anna", "desk", "4711"):
        module.up(pulumi.stack, print)


def test_nodes_of_an_offline_host_are_excluded_and_lose_their_ordering_dependencies(
    pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {"pve02": "is offline"})
    messages: list[str] = []
    module.up(pulumi.stack, messages.append)
    golden.check(messages[0], "pve02", "docker-app-2")
    assert "`proxmox-swarm up --stack prod`" in messages[-1] and "forget-host" in messages[-1]
    for line in pulumi.command_lines("refresh", "up"):
        assert "--exclude **swarm:index:SwarmCluster$**::docker-app-2" in line
    assert not [urn for urn in references(find(pulumi.state, VM, "docker-app-2")) if "docker-app-1" in urn]


def test_an_unreachable_node_is_reported_before_up_waits_for_it(pulumi: FakePulumi) -> None:
    unreachable = member("docker-app-2", verdict="unreachable")
    pulumi.state = {"resources": [*(r for r in pulumi.state["resources"] if r["type"] != MEMBER), unreachable]}
    messages: list[str] = []
    module.up(pulumi.stack, messages.append)
    exclude_hint = "`proxmox-swarm up --stack prod --exclude docker-app-2`"
    golden.check(messages[1], "docker-app-2", exclude_hint)
    module.up(pulumi.stack, messages.append, exclude=["docker-app-2"])
    assert len([line for line in messages if exclude_hint in line]) == 1


def test_leaderless_workers_are_not_reported_as_unreachable_and_the_only_manager_cannot_be_excluded(pulumi):
    manager = member("docker-app-1", verdict="unreachable")
    worker = member("docker-infra-1", verdict="unreachable")
    manager["outputs"] |= {"role": "manager"}
    worker["outputs"] |= {"role": "worker", "leaderless": True}
    pulumi.state = {"resources": [*(r for r in pulumi.state["resources"] if r["type"] != MEMBER), manager, worker]}
    messages = []
    module.up(pulumi.stack, messages.append)
    golden.check(messages[1], "docker-app-1", without=["docker-infra-1", "--exclude"])


def test_a_run_that_deletes_a_vm_does_not_start_if_its_preview_fails(pulumi):
    pulumi.state = {"resources": node_resources("docker-infra-9", "pve01")}
    pulumi.codes = {"preview": 255}
    with pytest.raises(CommandError):
        module.up(pulumi.stack, print)
    assert [line.split()[0] for line in pulumi.command_lines()] == ["refresh", "preview"]


def waiting_lines(pulumi, settings, verdicts, stopped=()):
    resources = [member(name, role="manager", **outputs) for name, outputs in verdicts.items()]
    resources += [{"type": VM, "urn": f"urn::{VM}::{name}", "outputs": {"started": False}} for name in stopped]
    messages = []
    report_unreachable(settings, State({"resources": resources}), pulumi.stack, NO_EXCLUSIONS, messages.append)
    return "\n".join(messages)


OK, UNREACHABLE = {"verdict": "ok"}, {"verdict": "unreachable"}


def test_after_recover_one_of_three_declared_managers_has_the_quorum(pulumi, settings):
    messages = waiting_lines(pulumi, settings, {"m-1": OK, "m-2": UNREACHABLE, "m-3": UNREACHABLE})
    golden.check(messages, "--exclude m-2 --exclude m-3", without=["quorum"])


def test_after_recover_the_quorum_is_lost_with_the_only_raft_member(pulumi, settings):
    leaderless = {**UNREACHABLE, "leaderless": True}
    messages = waiting_lines(
        pulumi, settings, {"m-1": UNREACHABLE, "m-2": leaderless, "m-3": leaderless}, stopped=["m-1"]
    )
    golden.check(messages, "m-1", "quorum", without=["--exclude"])


def test_a_locked_manager_counts_toward_the_quorum(pulumi, settings):
    locked = {"verdict": "locked"}
    assert "quorum" not in waiting_lines(pulumi, settings, {"m-1": locked, "m-2": locked, "m-3": UNREACHABLE})
    assert "quorum" in waiting_lines(pulumi, settings, {"m-1": locked, "m-2": UNREACHABLE, "m-3": UNREACHABLE})


def test_a_vm_that_up_starts_is_not_waited_for(pulumi, settings):
    messages = waiting_lines(pulumi, settings, {"m-1": OK, "m-2": UNREACHABLE, "m-3": UNREACHABLE}, stopped=["m-2"])
    golden.check(messages, "--exclude m-3", without=["m-2"])


def test_a_known_hosts_file_that_cannot_be_written_is_only_a_warning(pulumi, tmp_path, monkeypatch):
    link = tmp_path / ".ssh" / "known_hosts"
    link.parent.mkdir()
    link.symlink_to(tmp_path / "unmounted" / "known_hosts")
    messages = []
    module.up(pulumi.stack, messages.append, report=lambda *_: messages.append("the table"))
    assert link.is_symlink() and messages[-1] == "the table"
    assert messages[-2].startswith("warning: ") and "PROXMOX_SWARM_KNOWN_HOSTS" in messages[-2]
    monkeypatch.setenv("PROXMOX_SWARM_KNOWN_HOSTS", str(tmp_path / "writable"))
    module.up(pulumi.stack, print)
    assert "192.168.4.30" in (tmp_path / "writable").read_text()
