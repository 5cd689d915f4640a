"""The rounds of `make chaos` are deterministic and have valid settings, and a quorum loss is detected."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.settings import load, read_stack_file
from tests.chaos import quorum, rounds
from tests.chaos.__main__ import run
from tests.chaos.declaration import BASE, ROOT
from tests.chaos.rounds import Outcome, Round
from tests.lab.lab import test_chaos
from tests.lab.support import stack_file
from tests.lab.watch import Observation

THREE = frozenset({"a", "b", "c"})


@pytest.fixture(scope="module")
def included(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The settings file that the lab generates, with a dummy image and key."""
    file = tmp_path_factory.mktemp("lab") / "settings.yaml"
    image = {"url": "http://192.168.2.4/image.raw", "sha512": "0" * 128, "size": 3}
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA me@desk"
    file.write_text(yaml.safe_dump({"proxmox": {"image": image}, "access": {"keys": [key]}}))
    return file


def test_the_seed_determines_the_rounds() -> None:
    def summary(seed: str, count: int) -> list[tuple[str, object]]:
        return [(str(round_), round_.change.declared.settings()) for round_ in rounds.plan(seed, count)]

    assert summary("4711", 40) == summary("4711", 40)
    assert summary("4711", 10) == summary("4711", 40)[:10]
    assert summary("4711", 10) != summary("4712", 10)


def test_every_kind_of_change_and_fault_is_drawn() -> None:
    drawn = list(rounds.plan("all", 400))
    faults = Counter(round_.fault.kind for round_ in drawn)
    assert set(faults) == {"cli", "group", "terminal", "machine", "dockerd", "link", "api", "all-apis"}
    words = Counter(round_.change.description.split()[0] for round_ in drawn)
    assert {"label", "drain", "pause", "active", "promote", "rebuild", "add", "remove", "cluster", "by"} <= set(words)
    assert any(round_.moment.step is None for round_ in drawn) and any(round_.moment.step for round_ in drawn)


def test_the_short_run_has_three_hard_changes_with_different_faults() -> None:
    """The run must include a rebuild and a change of managers. If the generator changes, find another seed."""
    drawn = list(rounds.plan(test_chaos.SEED, test_chaos.ROUNDS))
    assert {round_.change.description.split()[0] for round_ in drawn} == {"promote", "rebuild", "memory"}
    assert len({round_.fault.kind for round_ in drawn}) == test_chaos.ROUNDS


def test_every_generated_declaration_loads_as_valid_settings(
    tmp_path: Path, included: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(included.parent))
    for round_ in rounds.plan("settings", 25):
        declared = round_.change.declared
        file = stack_file(declared.settings(), tmp_path / "Pulumi.lab.yaml")
        settings = load(read_stack_file(file, "swarm"), project="swarm", stack="lab", base=tmp_path)
        assert {name: node.role for name, node in settings.nodes.items()} == {
            name: node.role for name, node in declared.nodes.items()
        }
        for name, node in settings.nodes.items():
            wanted = declared.nodes[name]
            assert (node.address, node.vm_id, node.availability) == (wanted.address, wanted.id, wanted.availability)
            assert (dict(node.labels), node.generation) == (dict(wanted.labels), wanted.generation)


def test_the_base_is_the_stack_of_the_repository() -> None:
    written = yaml.safe_load((ROOT / "Pulumi.lab.yaml").read_text())["config"]["swarm:nodes"]
    generated = BASE.settings()["nodes"]
    for key in ("host", "id", "ip"):
        assert {name: node[key] for name, node in generated.items()} == {
            name: node[key] for name, node in written.items()
        }
    assert (len(BASE.managers), len(BASE.workers)) == (3, 4) and BASE.has_valid_managers()


def moment(at: float, reachable: str, in_raft: int | None) -> Observation:
    return Observation(at, frozenset(reachable), in_raft, leader_known=in_raft is not None)


@pytest.mark.parametrize(
    ("seen", "victim", "expected"),
    [
        ([moment(0, "abc", 3), moment(1, "ab", 3), moment(9, "abc", 3)], "", ""),
        ([moment(0, "abc", 3), moment(30, "a", 3)], "", "1 of 3 managers reachable, 2 needed"),
        # two were offline, one of them because of the fault: the fault removed the majority
        ([moment(0, "abc", 3), moment(4, "ab", 3), moment(6, "a", 3)], "b", ""),
        ([moment(0, "abc", 3), moment(4, "ab", 2), moment(6, "a", 2)], "b", ""),
        # all were online at the time of the fault, and another one went offline much later
        ([moment(4, "abc", 3), moment(6, "ac", 3), moment(40, "ac", 3), moment(41, "a", 3)], "b", "1 of 3"),
        # or immediately, before the fault could be detected
        ([moment(4, "abc", 3), moment(6, "ac", 3), moment(7, "a", 3)], "b", ""),
        # an election is not a loss, unless it does not end
        ([moment(0, "abc", 3), moment(6, "bc", None), moment(30, "bc", 3)], "a", ""),
        ([moment(0, "abc", 3), moment(6, "bc", None), moment(70, "bc", None)], "a", "no leader for 64 s"),
    ],
)
def test_a_lost_quorum_counts_unless_the_fault_took_the_majority(
    seen: list[Observation], victim: str, expected: str
) -> None:
    summary = quorum.describe_loss(seen, victim, injected_at=5.0 if victim else 0.0)
    assert summary.startswith(expected) if expected else summary == ""


class FakeRunner:
    """A runner in which the given rounds fail."""

    def __init__(self, *failing: int) -> None:
        self.failing = failing
        self.played: list[int] = []

    def play(self, round_: Round) -> Outcome:
        self.played.append(round_.number)
        return Outcome(
            ["b is not in the swarm"] if round_.number in self.failing else [], ["a note"], 10.0 + round_.number, 1
        )


def test_a_run_reports_each_failure_with_the_command_to_repeat_it(capsys: pytest.CaptureFixture[str]) -> None:
    runner = FakeRunner(2)
    assert run(runner, "4711", 3) is False
    output = capsys.readouterr().out
    assert runner.played == [1, 2, 3]
    second = list(rounds.plan("4711", 2))[1]
    assert str(second.change.description) in output and str(second.fault) in output and str(second.moment) in output
    assert "FAILED, 12 s, 1 `up`; a note\n           - b is not in the swarm\n" in output
    assert "again: make chaos SEED=4711 ROUND=2" in output
    assert "seed 4711: 3 rounds, failed: 2; worst time to converge 13 s" in output


def test_a_single_round_can_run_alone_and_reports_success(capsys: pytest.CaptureFixture[str]) -> None:
    runner = FakeRunner()
    assert run(runner, "4711", 30, only=7) is True
    assert runner.played == [7]
    assert "1 rounds, all passed" in capsys.readouterr().out
