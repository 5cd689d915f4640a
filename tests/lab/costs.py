"""Report the duration, created clusters and CPU time of the slowest test modules."""

from __future__ import annotations

import resource
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.control import Client, NotRunningError
from proxmox_swarm.lab.machines.cgroups import Cgroups, hierarchies

#: The cost of one test phase, by metric. It is attached to pytest's reports, so it also arrives from workers.
Cost = dict[str, float]
ROWS = 15
TICKS = 100  # per second, in /proc/PID/stat


class Costs:
    """A pytest plugin. With ``--numprocesses``, each process has an instance, and the controller's prints the table."""

    def __init__(self) -> None:
        self._labs: Cost = defaultdict(float)
        self._modules: dict[str, Cost] = defaultdict(lambda: defaultdict(float))

    def count(self, lab: Lab) -> None:
        """Add the cost of a lab to the module that is finishing."""
        with suppress(OSError, ValueError):  # a truncated line must not prevent the lab's teardown
            self._labs["clusters"] += clusters(lab.record())
        if lab.running():
            self._labs["cpu"] += processor_time(lab)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Iterator[None]:
        """Attach the usage of child processes and labs since the previous report to this report."""
        report: Any = yield
        used = resource.getrusage(resource.RUSAGE_CHILDREN)
        now = used.ru_utime + used.ru_stime
        before, self._children = getattr(self, "_children", 0.0), now
        report.cost = {**self._labs, "seconds": call.duration}
        report.cost["cpu"] = report.cost.get("cpu", 0.0) + now - before
        self._labs.clear()
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Add a report from any process to its module's total."""
        module = self._modules[report.nodeid.partition("::")[0]]
        for name, value in getattr(report, "cost", {}).items():
            module[name] += value

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print the cost table."""
        if not self._modules:
            return
        terminalreporter.section("what each module costs")
        terminalreporter.write_line(f"{'seconds':>7}  {'CPU s':>5}  {'clusters':>8}  module")
        ranked = sorted(self._modules.items(), key=lambda entry: entry[1]["seconds"])
        total: Cost = {key: sum(cost[key] for _, cost in ranked) for key in ("seconds", "cpu", "clusters")}
        for name, cost in [*ranked[-ROWS:], ("all", total)]:
            terminalreporter.write_line(f"{cost['seconds']:7.0f}  {cost['cpu']:5.0f}  {cost['clusters']:8.0f}  {name}")


def clusters(record: list[dict[str, Any]]) -> int:
    """Count how often a VM was created in a lab that had none."""
    existing: set[str] = set()
    count = 0
    for entry in record:
        if entry.get("event") != "task-end" or entry.get("exitstatus") != "OK":
            continue
        if entry["type"] == "qmcreate":
            count += not existing
            existing.add(entry["id"])
        elif entry["type"] == "qmdestroy":
            existing.discard(entry["id"])
    return count


def processor_time(lab: Lab) -> float:
    """Return the CPU seconds used by a running lab's machines and daemon."""
    total = 0.0
    with suppress(OSError, ValueError, NotRunningError):
        name = Cgroups(lab.paths.run)._name
        for hierarchy in hierarchies():
            if (usage := hierarchy.path / name / "cpuacct.usage").exists():
                total += int(usage.read_text()) / 1e9
                break
            if hierarchy.unified and (stat := hierarchy.path / name / "cpu.stat").exists():
                total += int(stat.read_text().split()[1]) / 1e6
                break
        fields = Path(f"/proc/{Client(lab.paths.control).pid()}/stat").read_text().rpartition(")")[2].split()
        total += sum(map(int, fields[11:13])) / TICKS
    return total
