"""Run ``selftest``: check Proxmox VE, ask for confirmation, run the steps, clean up, and write the report."""

from __future__ import annotations

import signal
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError, open_client
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.run import Say
from proxmox_swarm.selftest import facts, leftovers, report
from proxmox_swarm.selftest.plan import Options, Plan, choose, describe, require_vms
from proxmox_swarm.selftest.project import Interrupted, Project
from proxmox_swarm.selftest.steps import STEPS, Cluster, Skipped, require
from proxmox_swarm.settings import Settings

PASSED, FAILED, SKIPPED, NOT_RUN, INTERRUPTED = "passed", "FAILED", "skipped", "not run", "interrupted"
EXPECTED = (CommandError, ProxmoxError, OperationError)


@dataclass(frozen=True)
class Outcome:
    """The result of a step. ``detail`` is what the step observed, or why it failed or was skipped."""

    step: str
    result: str
    seconds: float = 0
    detail: str = ""


class Selftest:
    """The self-test of one stack's Proxmox VE hosts."""

    def __init__(self, folder: Path, stack: str, say: Say) -> None:
        self._folder, self._stack, self._say = folder, stack, say
        self._project = Project(folder, stack)
        self._report = report.Report("selftest", folder, stack)
        self._report.names.add_secrets([self._project.passphrase])
        self.outcomes: list[Outcome] = []
        self._planned: tuple[Plan, Client] | None = None

    def run(self, options: Options, confirm: Callable[[str], None] | None, *, keep: bool, file: Path | None) -> str:
        """Run the test and return its result. ``keep`` stops at the first failure and keeps the VMs. Raises CommandError."""
        settings = last_settings(self._folder, self._stack)
        require_vms(settings)
        self._report.add_settings(self._folder, settings)
        self._report.add_hosts(settings)
        with self._project.locked():
            if self._project.kept.exists():
                raise CommandError(
                    f"the cluster of the last selftest was kept. Remove it first with `{self._clean_hint}`"
                )
            if (earlier_plan := self._project.plan()) and not self._step(
                "earlier test", partial(self._remove, earlier_plan)
            ):
                self._say(
                    f"If you removed that cluster manually, or its host is permanently lost, delete {self._project.folder}"
                )
                return self._finish(file)
            if self._step("checks", partial(self._check, settings, options)) and self._planned:
                plan, client = self._planned
                self._say(
                    "\n".join(
                        ["The test creates these resources and removes them at the end:", *describe(plan.settings())]
                    )
                )
                if confirm is not None:
                    confirm("These addresses must be outside every DHCP range. Start the test?")
                self._run_steps(plan, client, keep=keep)
            return self._finish(file)

    def clean(self) -> None:
        """Remove the cluster that an earlier test left. Raises CommandError, ProxmoxError."""
        with self._project.locked():
            plan = self._project.plan()
            self._say(self._remove(plan) if plan else f"stack {self._stack} has no selftest resources to remove")

    @property
    def _clean_hint(self) -> str:
        return hints.command(self._stack, "selftest", "--clean")

    def _check(self, settings: Settings, options: Options) -> str:
        try:
            client = open_client(settings.proxmox)
        except ProxmoxError:
            self._run_preflight(settings)  # reports the cause for each endpoint
            raise
        plan = choose(self._folder, settings, client.read, options)
        count = self._run_preflight(plan.settings())
        # Proxmox VE would treat such a disk as the new VM's, and could delete it with the VM.
        if disks := [volume for _, volume in leftovers.disks(client, plan.settings())]:
            raise CommandError(
                f"disks already exist for the chosen VM ids: {', '.join(disks)}. Run the test again to get other ids"
            )
        self._planned = plan, client
        return f"{counted(count, 'check')} of the API, SSH, privileges, storages and networks"

    def _run_preflight(self, settings: Settings) -> int:
        found = list(preflight.checks(settings))
        self._report.sections["checks"] = report.checks(found)
        for finding in found:
            if finding.problem and not finding.blocks:
                self._say(f"warning  {finding.what}: {finding.problem} → {finding.fix}")
        return require(found)

    def _run_steps(self, plan: Plan, client: Client, *, keep: bool) -> None:
        """Run the steps, and always clean up."""
        try:
            self._project.create(plan)
            cluster = Cluster(self._project, plan, client, lambda line: self._say(f"    {line}"))
            for step in STEPS:
                self._say(f"{step.name} …")
                passed = self._step(step.name, partial(step.run, cluster))
                if step is STEPS[0] or not passed:
                    self._collect(plan, client)
                if self.outcomes[-1].result == INTERRUPTED or (not passed and (step.needed or keep)):
                    break
        except KeyboardInterrupt:
            self.outcomes.append(Outcome("between steps", INTERRUPTED))
        finally:
            with _termination_ignored():
                if keep and self._result() != PASSED:
                    self._keep(plan)
                elif not self._step("clean-up", partial(self._remove, plan)):
                    self._say(f"Remove the remaining resources with `{self._clean_hint}`")

    def _step(self, name: str, action: Callable[[], str]) -> bool:
        """Run one step, record and print its outcome, and return whether it passed or was skipped."""
        started = time.monotonic()
        try:
            result, detail = PASSED, action()
        except Skipped as reason:
            result, detail = SKIPPED, str(reason)
        except EXPECTED as error:
            result, detail = FAILED, str(error)
        except (KeyboardInterrupt, Interrupted):
            result, detail = INTERRUPTED, ""
        except Exception as error:  # noqa: BLE001 - the report has to be written for a bug too
            result, detail = FAILED, f"unexpected {type(error).__name__}: {error}"
        seconds = time.monotonic() - started
        self.outcomes.append(Outcome(name, result, seconds, detail))
        first, _, rest = detail.partition("\n")
        self._say(f"{result:<8} {name:<13}{seconds:>5.0f} s  {first}\n{textwrap.indent(rest, '    ')}".rstrip())
        return result in (PASSED, SKIPPED)

    def _collect(self, plan: Plan, client: Client) -> None:
        """Add the facts that can be read only while the VMs exist to the report."""
        if self.outcomes[-1].result == INTERRUPTED:
            return
        settings, sections = plan.settings(), self._report.sections
        with suppress(*EXPECTED):
            sections["failed tasks"] = facts.failed_tasks(settings, client.read)
            sections.setdefault("api shapes", {}).update(facts.shapes(settings, client.read))
            nodes = facts.nodes(settings, self._project.targets(plan), client.read)
            sections[f"nodes after {self.outcomes[-1].step}"] = nodes

    def _remove(self, plan: Plan) -> str:
        self._project.stop(plan.name)
        settings = plan.settings()
        leftovers.remove(open_client(settings.proxmox), settings)
        self._project.remove(plan.name)
        return f"removed all resources of {plan.name}"

    def _keep(self, plan: Plan) -> None:
        self._project.stop(plan.name)
        self._project.kept.touch()
        targets = self._project.targets(plan).values()
        self._project.known_hosts.write_text("".join(f"{target.address} {target.host_key}\n" for target in targets))
        self._say(f"{plan.name} was kept. Remove it with `{self._clean_hint}`")
        for target in targets:
            login = f"ssh -o UserKnownHostsFile={self._project.known_hosts} {target.user}@{target.address}"
            self._say(f"  {target.node}: {login}")

    def _result(self) -> str:
        results = {outcome.result for outcome in self.outcomes}
        return next((result for result in (INTERRUPTED, FAILED) if result in results), PASSED)

    def _finish(self, file: Path | None) -> str:
        result, tried = self._result(), {outcome.step for outcome in self.outcomes}
        outcomes = [*self.outcomes, *(Outcome(step.name, NOT_RUN) for step in STEPS if step.name not in tried)]
        steps = [
            {"step": o.step, "result": o.result.lower(), "seconds": round(o.seconds), "detail": o.detail}
            for o in outcomes
        ]
        head = {"command": "selftest", "result": result.lower(), "steps": steps}
        self._report.sections = {**head, **self._report.sections, **head}
        others = {
            kind: ", ".join(outcome.step for outcome in outcomes if outcome.result == kind)
            for kind in (FAILED, SKIPPED, NOT_RUN)
        }
        detail = "".join(f"; {kind.lower()}: {names}" for kind, names in others.items() if names)
        self._say(f"selftest {result}{detail}")
        self._say(f"report: {self._report.write(file)} (read it before you share it)")
        return result


@contextmanager
def _termination_ignored() -> Iterator[None]:
    """Ignore SIGTERM and SIGHUP, which ``timeout`` and closing terminals send twice. Ctrl-C still stops a cleanup."""
    before = {number: signal.signal(number, signal.SIG_IGN) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
