from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.lab import down as module
from proxmox_swarm.operations.lab.down import down
from tests import golden


class Lab:
    """A fake lab with VMs."""

    def __init__(self, folder: Path, *machines: tuple[int, str, str | None]) -> None:
        self.paths = SimpleNamespace(state=folder / "state")
        self.paths.state.mkdir()
        self.machines = [{"vmid": i, "name": name, "tags": tags} for i, name, tags in machines]
        self.actions: list[str] = []

    def up(self, _: Any) -> None:
        self.actions.append("up")

    def status(self) -> dict[str, Any]:
        return {"machines": self.machines}

    def down(self) -> None:
        self.actions.append("down")


class Run:
    def __init__(self) -> None:
        self.calls: list[tuple[list[str], Path]] = []
        self.code = 0

    def __call__(self, _: Lab, words: list[str], project: Path) -> int:
        self.calls.append((words, project))
        return self.code


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Run:
    fake = Run()
    monkeypatch.setattr(module, "run_inside", fake)
    return fake


def run_down(lab: Lab, stack: str = "lab") -> list[str]:
    messages: list[str] = []
    down(lab, stack, Path("/project"), messages.append)  # type: ignore[arg-type]
    return messages


def test_down_destroys_the_lab_stack_and_then_stops_the_lab(tmp_path: Path, run: Run) -> None:
    lab = Lab(tmp_path, (4100, "docker-app-1", "swarm-lab"), (4700, "docker-infra-1-data", "swarm-lab"))
    golden.check(run_down(lab))
    words = ["proxmox-swarm", "destroy", "--stack", "lab", "--confirm", "lab", "--for-down"]
    assert run.calls == [(words, Path("/project"))], "whichever stack is selected"
    assert lab.actions == ["up", "down"]


@pytest.mark.parametrize("stack", ["prod", "second", "lab2", ""])
def test_any_other_stack_is_refused_before_anything_is_done(tmp_path: Path, run: Run, stack: str) -> None:
    lab = Lab(tmp_path)
    with golden.raises(CommandError, "lab", stack):
        run_down(lab, stack)
    assert (lab.actions, run.calls) == ([], [])


def test_down_is_refused_while_other_stacks_have_vms_in_the_lab(tmp_path: Path, run: Run) -> None:
    lab = Lab(tmp_path, (4100, "a", "swarm-lab"), (5100, "b", "swarm-second"), (5200, "c", "swarm-third;swarm-second"))
    with pytest.raises(CommandError) as refused:
        run_down(lab)
    golden.check(refused.value, "swarm-second, swarm-third", "lab exec -- proxmox-swarm destroy --stack second")
    assert run.calls == []
    assert "down" not in lab.actions


@pytest.mark.parametrize("tags", [None, "", ";"])
def test_down_is_refused_for_vms_that_belong_to_no_stack(tmp_path: Path, run: Run, tags: str | None) -> None:
    lab = Lab(tmp_path, (4100, "a", "swarm-lab"), (777, "by-hand", tags))
    with golden.raises(CommandError, "777", "by-hand", "--purge"):
        run_down(lab)
    assert run.calls == []
    assert "down" not in lab.actions


def test_a_failed_destroy_leaves_the_lab_running(tmp_path: Path, run: Run) -> None:
    run.code = 1
    lab = Lab(tmp_path, (4100, "a", "swarm-lab"))
    with golden.raises(CommandError):
        run_down(lab)
    assert lab.actions == ["up"]


def test_without_a_lab_there_is_nothing_to_do(tmp_path: Path, run: Run) -> None:
    lab = Lab(tmp_path)
    lab.paths.state.rmdir()
    golden.check(run_down(lab))
    assert (lab.actions, run.calls) == ([], [])


@pytest.mark.parametrize(("code", "status"), [(130, 130), (-15, 143)])
def test_an_interrupted_destroy_sets_the_exit_status_and_leaves_the_lab_running(tmp_path, run, code, status):
    lab, run.code = Lab(tmp_path), code
    with pytest.raises(SystemExit) as ended:
        run_down(lab)
    assert (ended.value.code, lab.actions) == (status, ["up"])
