"""A run waits for the lock, and starts again when its state is outdated."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from proxmox_swarm.cli import lock_timeout
from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import attempts
from proxmox_swarm.runner.backend_errors import BackendError
from proxmox_swarm.runner.environment import save_variables
from proxmox_swarm.runner.lock import Locked, StateChanged
from proxmox_swarm.runner.operations.up import up
from proxmox_swarm.runner.run import lock_stack
from proxmox_swarm.runner.stack import Stack
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.operations.test_up import pulumi
from tests.unit.runner.test_run import lock

__all__ = ["pulumi"]

OTHER = {"resources": [{"urn": "urn:pulumi:prod::swarm::a:b:C::other", "type": "a:b:C"}]}


def waited(pulumi: FakePulumi, said: list[str], wait: float, released_at: float) -> object:
    slept = [0.0]

    def sleep(seconds: float) -> None:
        slept[0] += seconds
        if slept[0] >= released_at:
            pulumi.state = OTHER
            shutil.rmtree(pulumi.backend / ".pulumi" / "locks")

    def attempt(is_first: bool) -> object:
        with lock_stack(pulumi.stack, said.append, pulumi_first=is_first) as run:
            return run and run.state.deployment

    return attempts.repeat(attempt, lambda: pulumi.stack, said.append, wait, Clock(lambda: slept[0], sleep))


def test_after_the_wait_the_state_is_read_again(pulumi: FakePulumi) -> None:
    pid, said = lock(pulumi, "elsewhere"), []
    assert waited(pulumi, said, 600, released_at=20) == OTHER
    golden.check(said, "elsewhere", volatile=rf"\b{pid}\b")


@pytest.mark.parametrize("wait", [0, 10])
def test_the_refusal_names_the_option(pulumi: FakePulumi, wait: int) -> None:
    pid = lock(pulumi, "elsewhere")
    with golden.raises(Locked, "elsewhere", "--lock-timeout", volatile=rf"\b{pid}\b"):
        waited(pulumi, [], wait, released_at=20)
    assert pulumi.command_lines() == []


def test_a_plan_is_shown_again_if_another_run_changed_the_state_at_the_prompt(pulumi: FakePulumi) -> None:
    asked = []

    def confirm(question: str) -> None:
        asked.append(question)
        pulumi.state = OTHER

    up(pulumi.stack, print, confirm=confirm)
    assert (len(asked), len(pulumi.command_lines("up"))) == (2, 1)


def test_the_lock_is_checked_before_unfinished_steps_are_taken_for_a_killed_run(pulumi, monkeypatch) -> None:
    checks = []
    monkeypatch.setattr(Stack, "state_folder", lambda _: None)
    monkeypatch.setattr(Stack, "locks", lambda _: checks.append(1) or [])
    with lock_stack(pulumi.stack, print, pulumi_first=True):
        assert ([call["words"][:2] for call in pulumi.calls], checks) == ([["stack", "export"]], [])
    pulumi.state = {"pending_operations": [{"type": "creating", "resource": OTHER["resources"][0]}]}
    monkeypatch.setattr(Stack, "locks", lambda _: setattr(pulumi, "state", OTHER) or [])  # that run has just ended
    with pytest.raises(StateChanged), lock_stack(pulumi.stack, print, pulumi_first=True):
        pass


@pytest.mark.parametrize(
    ("error", "count"),
    [
        (BackendError("prod", "s3://a", "failed to load checkpoint: connection reset", in_run=True), 3),
        (BackendError("prod", "s3://a", "failed to load checkpoint: connection reset"), 1),
        (BackendError("prod", "s3://a", "failed to save snapshot: connection reset", in_run=True), 1),
        (StateChanged("prod"), 3),
        (Locked("locked", "retry", is_stale=True), 3),
        (CommandError("a service failed"), 1),
    ],
)
def test_new_starts_are_limited(error: CommandError, count: int, tmp_path: Path) -> None:
    calls = []

    def attempt(is_first: bool) -> None:
        calls.append(is_first)
        raise error

    with pytest.raises(type(error)):
        attempts.repeat(attempt, lambda: Stack("prod", tmp_path, {}), print)
    assert calls == [True, False, False][:count]


def test_the_timeout_comes_from_the_option_the_shell_or_the_environment_file(monkeypatch: pytest.MonkeyPatch) -> None:
    assert lock_timeout.seconds("prod", None) == 0
    save_variables("prod", {lock_timeout.VARIABLE: "1h"})
    assert lock_timeout.seconds("prod", None) == 3600
    monkeypatch.setenv(lock_timeout.VARIABLE, "1m30s")
    assert [lock_timeout.seconds("prod", given) for given in (None, "10m", "0")] == [90, 600, 0]
    with golden.raises(CommandError, "--lock-timeout", "'10'"):
        lock_timeout.seconds("prod", "10")
