"""`make chaos [ROUNDS=30] [SEED=…] [ROUND=n] [KEEP=1]`: inject faults during changes and check that the swarm converges.

Runs in a temporary lab. The same seed gives the same rounds; ROUND=n runs only that round, starting from the preceding
declaration. A failed round is reported with its change, fault and moment, and the exit status is 1.
KEEP=1 stops at the first failed round and keeps its lab for inspection.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from random import SystemRandom

from proxmox_swarm.lab import Lab
from tests.chaos import checks, rounds
from tests.chaos.declaration import Declaration
from tests.chaos.rounds import Outcome, Round
from tests.lab.probe import DISKS, Probe
from tests.lab.project import Project


class RoundRunner:
    """Runs rounds in one lab and project folder. Recreates the swarm after a failed round."""

    def __init__(self, project: Project, logs: Path) -> None:
        self.project = project
        self.logs = logs
        self._probe: Probe | None = None

    def play(self, round_: Round) -> Outcome:
        """Run one round, starting from the preceding declaration.

        If Docker gave two machines the same node ID, a failure is not the product's, so the round is retried once.
        """
        outcome = self._play(round_)
        if outcome.problems and outcome.duplicate_node_ids:
            first = outcome
            outcome = self._play(round_)
            summary = "; ".join(first.problems)
            outcome.notes.append(
                f"in the first attempt two engines shared a node id, {first.duplicate_node_ids}: {summary}"
            )
        return outcome

    def _play(self, round_: Round) -> Outcome:
        try:
            probe = self._probe or self.begin(round_.before)
            outcome = rounds.play(self.project, probe, round_, self.logs)
        except Exception as error:  # an error in the harness also fails the round
            outcome = Outcome([f"{type(error).__name__}: {error}"])
        if outcome.problems:
            self.end()
            with suppress(Exception):  # the nodes may be unreachable
                checks.write_diagnostics(
                    self.project, round_.change.declared, self.logs / f"{round_.number}-evidence.txt"
                )
        return outcome

    def begin(self, declared: Declaration) -> Probe:
        """Create the declared swarm, with the probe on all data disks."""
        Lab(self.project.folder).down(purge=True)
        with_active_nodes = declared
        for name in DISKS:
            with_active_nodes = with_active_nodes.node(name, availability="active")
        self.project.declare(**with_active_nodes.settings())
        self.project.make("up")
        self._probe = Probe(self.project, manager=declared.managers[0])
        self._probe.__enter__()
        if with_active_nodes != declared:
            self.project.declare(**declared.settings())
            self.project.make("up")
        return self._probe

    def end(self) -> None:
        """Stop the probe's writes and abandon the swarm."""
        if self._probe is not None:
            self._probe.stop()
            self._probe = None


def run(runner: RoundRunner, seed: str, count: int, only: int | None = None, *, keep: bool = False) -> bool:
    """Run and report the rounds, and return whether all passed. With ``keep``, stop at the first failure."""
    print(f"seed {seed}: {f'round {only}' if only else f'{count} rounds'}", flush=True)
    failed: list[int] = []
    worst = gap = 0.0
    for round_ in rounds.plan(seed, only or count):
        if only and round_.number != only:
            continue
        print(f"round {round_.number:>3}  {round_}", flush=True)
        outcome = runner.play(round_)
        worst, gap = max(worst, outcome.seconds), max(gap, outcome.gap)
        summary = "FAILED" if outcome.problems else "ok"
        print(
            f"           {summary}, {outcome.seconds:.0f} s, {outcome.runs} `up`; {'; '.join(outcome.notes)}",
            flush=True,
        )
        if outcome.problems:
            failed.append(round_.number)
            print("".join(f"           - {problem}\n" for problem in outcome.problems), end="")
            print(f"           again: make chaos SEED={seed} ROUND={round_.number}", flush=True)
            if keep:
                break
    result = f"failed: {', '.join(map(str, failed))}" if failed else "all passed"
    print(
        f"seed {seed}: {1 if only else count} rounds, {result}; worst time to converge {worst:.0f} s, "
        f"longest time without a write {gap:.0f} s",
        flush=True,
    )
    return not failed


def main() -> None:
    """Parse the arguments and run the rounds."""
    parser = argparse.ArgumentParser(prog="make chaos", description=__doc__)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--seed", default="", help="any text; drawn where there is none")
    parser.add_argument("--only", type=int, help="play this round alone")
    parser.add_argument("--keep", action="store_true", help="end with the first failure, and leave its lab")
    args = parser.parse_args()
    seed = args.seed or str(SystemRandom().randrange(10**6))
    work = Path(tempfile.mkdtemp(prefix="proxmox-swarm-chaos-", dir="/var/tmp"))
    (work / "logs").mkdir()
    passed: bool | None = None
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    runner = RoundRunner(Project(work / "lab", work / "project"), work / "logs")
    try:
        passed = run(runner, seed, args.rounds, args.only, keep=args.keep)
    finally:
        runner.end()
        _clean_up(work, passed, keep=args.keep)
    sys.exit(0 if passed else 1)


def _clean_up(work: Path, passed: bool | None, *, keep: bool) -> None:
    """Delete everything except the logs of a failed run, unless the lab is kept for inspection."""
    if not passed:
        print(f"output of each `up`: {work / 'logs'}", flush=True)
    if keep and passed is False:
        print(f"the lab was kept: cd {work / 'project'}; export PROXMOX_SWARM_LAB={work / 'lab'}", flush=True)
        return
    Lab(work / "lab").down()
    for folder in (work / "lab", work / "project", *([work] if passed else [])):
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
