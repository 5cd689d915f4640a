"""``recover`` and ``restore``: confirmation, the managers that they check, and backup files."""

from __future__ import annotations

import sys
import threading
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import typer

from proxmox_swarm.cli import options
from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.operations.recovery import backup as backup_command
from proxmox_swarm.operations.recovery import recover as module
from proxmox_swarm.operations.recovery.recover import Choices
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine import lock
from proxmox_swarm.swarm.engine.errors import NoManager, RecoveryRefused, SwarmError
from proxmox_swarm.swarm.recovery import backup_file
from proxmox_swarm.swarm.recovery.backup_file import read_backup
from proxmox_swarm.swarm.services import homing
from tests import golden
from tests.unit.operations.recovery.lost_stack import FIRST, MANAGERS, ROOT, SECOND, THIRD, VM_ID, Lost, lost_stack


@pytest.fixture
def lost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lost:
    return lost_stack(tmp_path, monkeypatch)


# Confirmation


def test_a_restore_names_data_that_may_have_moved_since_the_backup(lost: Lost, monkeypatch) -> None:
    monkeypatch.setattr(homing, "other_copies", lambda *_: {Home("shop_data", "old-home"): ["new-home"]})
    lost.back_up_and_rebuild()
    lost.restore(yes=True)
    assert golden.mentions(lost.text, "old-home", "new-home", "volumes move shop_data", "--existing")


def test_recover_proceeds_after_confirmation(lost: Lost) -> None:
    lost.recover()
    golden.check(lost.prompts, lost.answer)
    assert lost.raft == [THIRD]
    assert [line.split()[0] for line in lost.messages[:3]] == [*MANAGERS]
    golden.check(lost.messages[3:], THIRD)
    golden.check(lost.messages[0], FIRST, "192.168.4.30", "no answer", "stopped")
    assert read_backup(lost.file).swarm == f"state of {THIRD}".encode()


@pytest.mark.parametrize("answer", ["", "no", "yes", "abc"])
def test_recover_changes_nothing_after_a_wrong_confirmation(lost: Lost, answer: str) -> None:
    lost.answer = answer
    with golden.raises(CommandError):
        lost.recover()
    assert lost.disks.log == [] and not lost.file.exists()
    assert len(lost.raft) == 3


def test_recover_with_yes_prints_the_report_without_a_prompt(lost: Lost) -> None:
    lost.recover(yes=True)
    assert lost.prompts == []
    assert lost.raft == [THIRD]
    golden.check(lost.messages, THIRD)
    assert lost.messages[0].startswith(FIRST)


def test_recover_without_a_terminal_prints_the_report_and_changes_nothing(
    lost: Lost, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "stdin", open("/dev/null"))  # noqa: SIM115, PTH123
    with golden.raises(CommandError, "--yes"):
        module.recover("prod", ROOT, lost.file, Choices(), lost.messages.append, options.ask)
    golden.check(lost.text, THIRD)
    assert lost.disks.log == []


def test_ask_prompts_at_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True, raising=False)
    monkeypatch.setattr(typer, "prompt", lambda question: f"answer to {question}")
    assert options.ask("this") == "answer to this"


def test_the_cluster_lock_is_not_held_during_the_prompt(lost: Lost) -> None:
    taken: list[str] = []

    def take_lock() -> None:
        with lock.cluster_lock(lost.swarm.id, "another operation", timeout=0):
            taken.append("free")

    def lock_in_thread() -> None:
        thread = threading.Thread(target=take_lock)
        thread.start()
        thread.join()

    lost.during_prompt = lock_in_thread
    lost.recover()
    assert taken == ["free"]


def test_recover_is_refused_if_managers_return_during_the_prompt(lost: Lost) -> None:
    def start_managers() -> None:
        lost.world[FIRST].online = lost.world[SECOND].online = True

    lost.during_prompt = start_managers
    with golden.raises(RecoveryRefused, "docker-app-1", "192.168.4.30"):
        lost.recover()
    assert lost.disks.log == []


def test_recover_is_refused_if_the_survivor_changes_during_the_prompt(lost: Lost) -> None:
    lost.world[SECOND].online, lost.world[SECOND].engine_up = True, False
    lost.world.quorate = lambda _: False
    lost.disks.positions = {THIRD: (60, 2, 60)}

    def advance_second_manager() -> None:
        lost.disks.positions[SECOND] = (90, 3, 90)

    lost.during_prompt = advance_second_manager
    with golden.raises(CommandError, SECOND):
        lost.recover()
    assert lost.disks.log == []


def test_an_interrupted_recovery_is_finished_without_a_prompt(lost: Lost) -> None:
    lost.disks.fail_at = "finish"
    with pytest.raises(HostError):
        lost.recover()
    lost.disks.fail_at = ""
    lost.prompts.clear()
    lost.recover()
    assert lost.prompts == []
    assert not lost.disks.recovering
    golden.check(lost.text, "docker-app-1", "192.168.4.30", "docker-app-2")


# Managers that are checked


@pytest.mark.parametrize("engine_up", [True, False])
@pytest.mark.parametrize("edit", ["taken out", "demoted"])
def test_running_managers_that_are_no_longer_declared_block_recovery(lost: Lost, edit: str, engine_up: bool) -> None:
    """They are unreachable but have their own quorum, so forcing a new cluster would split the swarm."""
    for name in (FIRST, SECOND):
        lost.declare(name, **({} if edit == "taken out" else {"role": "worker"}))
        lost.power[VM_ID[name]] = "running"
    lost.world[THIRD].engine_up = engine_up
    with golden.raises(RecoveryRefused, FIRST, SECOND, "running"):
        lost.recover(yes=True)
    assert lost.disks.log == []


def test_stopped_managers_that_are_no_longer_declared_do_not_block_recovery(lost: Lost) -> None:
    lost.declare(FIRST)
    lost.declare(SECOND, role="worker")
    lost.recover(yes=True)
    assert lost.raft == [THIRD]


def test_recover_uses_a_survivor_that_is_no_longer_declared(lost: Lost) -> None:
    lost.declare(THIRD)
    lost.recover(yes=True)
    assert lost.raft == [THIRD]


def test_the_survivor_must_be_declared_if_the_swarm_has_a_data_path_network(lost: Lost) -> None:
    lost.settings = replace(lost.settings, cluster=lost.settings.cluster.model_copy(update={"data_path": "storage"}))
    lost.declare(THIRD)
    with golden.raises(CommandError, THIRD, "Pulumi.prod.yaml"):
        lost.recover()
    assert lost.disks.log == [] and lost.prompts == []


def test_recover_checks_both_the_old_and_the_new_vm_id(lost: Lost) -> None:
    lost.declare(FIRST, vm_id=9100)
    lost.power[4100] = "running"
    with golden.raises(RecoveryRefused, FIRST, "running"):
        lost.recover(yes=True)
    lost.power[4100], lost.power[9100] = "stopped", "running"
    with golden.raises(RecoveryRefused, FIRST, "running"):
        lost.recover(yes=True)
    lost.power[9100] = "absent"
    lost.recover(yes=True)
    assert lost.raft == [THIRD]


def test_recover_checks_both_the_old_and_the_new_address_of_a_manager(lost: Lost) -> None:
    nic = lost.settings.nodes[FIRST].nics[0]
    lost.declare(FIRST, nics=(replace(nic, address="192.168.4.99"),))
    lost.declare(THIRD, nics=(replace(nic, address="192.168.4.98"),))
    lost.power[VM_ID[FIRST]] = lost.power[VM_ID[THIRD]] = "running"
    with pytest.raises(RecoveryRefused) as refused:
        lost.recover(yes=True)
    assert f"{FIRST} (192.168.4.99)" in str(refused.value) and f"{FIRST} (192.168.4.30)" in str(refused.value)
    assert f"{THIRD} (" not in str(refused.value), "it responds at its original address"
    lost.world[FIRST].online = True
    with golden.raises(RecoveryRefused, "docker-app-1", "192.168.4.30"):
        lost.recover(yes=True)
    assert lost.disks.log == []


def test_a_running_manager_that_is_declared_but_not_recorded_blocks_recovery(lost: Lost) -> None:
    """An `up` that was killed may have joined it."""
    lost.declare("docker-infra-2", role="manager")
    del lost.keys["docker-infra-2"]
    lost.power[4201] = "running"
    with golden.raises(RecoveryRefused, "docker-infra-2", "running"):
        lost.recover(yes=True)
    lost.power[4201] = "absent"
    lost.recover(yes=True)
    assert lost.raft == [THIRD]


# Backup files


def test_a_recovery_run_again_keeps_the_first_backup_and_names_the_second(lost: Lost) -> None:
    lost.disks.fail_at = "force"
    with pytest.raises(SwarmError):
        lost.recover(yes=True)
    first = lost.file.read_bytes()
    lost.disks.fail_at = ""
    lost.disks.recovering = {THIRD}
    lost.recover(yes=True)
    assert lost.file.read_bytes() == first
    golden.check(lost.text, f"{lost.file}.2", THIRD)
    assert read_backup(Path(f"{lost.file}.2")).manifest.node == THIRD


@pytest.mark.parametrize("typed", ["right", "mistyped"])
def test_the_backup_of_the_survivor_opens_with_the_stack_passphrase(
    lost: Lost, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    def run(*_: str) -> str:
        if typed != "right":
            raise CommandError("incorrect passphrase")
        return "{}"

    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", typed)
    monkeypatch.setattr(backup_file, "SCRYPT_COST", 16)
    monkeypatch.setattr(module, "open_stack", lambda *_: SimpleNamespace(run=run))
    lost.recover(yes=True)
    assert read_backup(lost.file, "right").swarm == f"state of {THIRD}".encode()
    assert backup_file.read_manifest(lost.file)[1] == (typed == "right")


def test_backup_refuses_an_existing_file_before_anything_is_stopped(lost: Lost) -> None:
    lost.file.write_text("the only one")
    with golden.raises(CommandError, f"{lost.file}"):
        backup_command.take_backup("prod", ROOT, lost.file, "", say=lost.messages.append)
    assert lost.file.read_text() == "the only one" and lost.disks.log == []


# Restoring


@pytest.fixture
def backed_up(lost: Lost) -> Lost:
    lost.back_up_and_rebuild()
    return lost


def test_restore_proceeds_after_confirmation(backed_up: Lost) -> None:
    backed_up.restore()
    assert len(backed_up.prompts) == 1
    assert backed_up.disks.log == [("put", THIRD), ("force", THIRD), ("finish", THIRD)]
    assert backed_up.text.count("2026-01-01") == 1
    golden.check(backed_up.text, THIRD)


def test_restore_changes_nothing_without_confirmation(backed_up: Lost) -> None:
    backed_up.answer = "no"
    with golden.raises(CommandError):
        backed_up.restore()
    assert backed_up.disks.log == []


def test_running_managers_that_are_no_longer_declared_block_restore(backed_up: Lost) -> None:
    backed_up.declare(FIRST)
    backed_up.power[VM_ID[FIRST]] = "running"
    with golden.raises(RecoveryRefused, FIRST):
        backed_up.restore(yes=True)
    assert backed_up.disks.log == []


def test_recover_suggests_restore_when_no_manager_has_raft_state(backed_up: Lost) -> None:
    with golden.raises(NoManager, "proxmox-swarm restore"):
        backed_up.recover(yes=True)
