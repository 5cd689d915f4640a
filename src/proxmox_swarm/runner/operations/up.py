"""``up``: clean up after earlier runs, refresh, preview and apply.

The command must run where it can reach the nodes. For the lab, that is inside the lab's network (``lab exec``).
"""

from __future__ import annotations

import importlib
import os
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.plural import form
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import progress_line
from proxmox_swarm.runner import attempts, engine, machines, state_updates
from proxmox_swarm.runner.declared import current_settings, is_in_program
from proxmox_swarm.runner.environment import has_proxmox_credentials
from proxmox_swarm.runner.inline_refresh import Drifted, InlineRefresh
from proxmox_swarm.runner.known_hosts import NotWritable, undeclared_lines, unpin_removed_nodes, write_known_hosts
from proxmox_swarm.runner.node_health import report_unreachable, unhealthy_nodes
from proxmox_swarm.runner.operations.apply import apply
from proxmox_swarm.runner.operations.confirmation import Describe, review, run_silent_preview
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Confirm, Run, Say, lock_stack, refresh_state, refreshed_line, say_excluded
from proxmox_swarm.runner.scope import (
    exclusions,
    protection,
    rebuilds,
    renamed_host,
    renamed_nodes,
)
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.scope.protection import Ask
from proxmox_swarm.runner.secret_values import with_secret_values
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.marker import with_recorded
from proxmox_swarm.state.protection import removals

NO_PREVIEW = {"--skip-preview", "-f", "--plan"}
#: Prints the result of a successful run, while the stack is still locked.
Report = Callable[[Stack, Settings], object]


@dataclass
class _Job:
    """What the phases of one ``up`` share."""

    #: The locked stack, with the state as the last run left it.
    run: Run
    settings: Settings
    options: Sequence[str]
    #: The state after the phases so far.
    state: State
    excluded: Exclusions = field(default_factory=Exclusions)
    #: The refresh that is left to Pulumi's next run, if any.
    inline: InlineRefresh | None = None

    @property
    def prepared(self) -> Run:
        """The run with the current state, and with the program's options that follow from that state."""
        stack = self.run.stack
        return replace(
            self.run, stack=stack.with_options(_run_options(stack, self.state, self.excluded)), state=self.state
        )


def up(
    stack: Stack,
    say: Say,
    *,
    exclude: Sequence[str] = (),
    options: Sequence[str] = (),
    confirm: Confirm | None = None,
    remove: Sequence[str] = (),
    ask: Ask | None = None,
    report: Report | None = None,
    describe: Describe | None = None,
    wait: float = 0,
) -> None:
    """Bring a stack to its declared state; ``options`` go to ``pulumi up``. Raises CommandError, ProxmoxError.

    Nodes in ``exclude`` and nodes on offline hosts are left unchanged. ``confirm`` is called after the plan from
    ``describe`` is printed. A protected node that is no longer declared is deleted only if it is in ``remove``, or if
    the user types its name at the ``ask`` prompt. The run waits up to ``wait`` seconds for the lock.
    """

    def attempt(is_first: bool) -> None:
        if is_in_program(stack.project, stack.name) and not stack.exists():
            stack.create()  # The program may read other stacks of the backend.
        settings = current_settings(stack)
        pulumi_first = is_first and confirm is None
        with lock_stack(with_secret_values(stack, settings, say), say, create=True, pulumi_first=pulumi_first) as run:
            if run is None:
                raise AssertionError("lock_stack(create=True) creates the stack")
            job = _Job(run, with_recorded(settings, run.state), options, run.state)
            _record_renamed_nodes(job)
            _record_renamed_hosts(job)
            _exclude_nodes(job, exclude)
            _check_prerequisites(job)
            _refresh(job)
            try:
                _review(job, remove, ask, describe, confirm)
                _apply(job, load_clients=report is not None)
            except Drifted as drift:  # Pulumi stopped before it changed anything
                _refresh_and_repair(job, refreshed=drift.stored)
                _review(job, remove, ask, describe, confirm)
                _apply(job, load_clients=report is not None)
            _finish(job, report)

    attempts.repeat(attempt, lambda: stack, say, wait)


def _record_renamed_nodes(job: _Job) -> None:
    if renamed := renamed_nodes.pending_renames(job.settings, job.state):
        job.run.stack.edit(lambda state: renamed_nodes.record_renames(state, renamed))
        job.run.say(f"renamed   {', '.join(f'{old} to {new}' for old, new in renamed.items())} in the state")
        job.state = job.run.stack.state()


def _record_renamed_hosts(job: _Job) -> None:
    if moved := renamed_host.moved_nodes(job.settings, job.state):
        job.run.say(f"moved     {', '.join(f'{node} from {old} to {new}' for node, (old, new) in moved.items())}")
        job.run.stack.edit(lambda state: renamed_host.record_moves(state, moved))
        job.state = job.run.stack.state()


def _exclude_nodes(job: _Job, exclude: Sequence[str]) -> None:
    """Find the nodes to leave unchanged. Raises CommandError if one cannot be excluded."""
    job.excluded = exclusions.find(job.settings, job.state, exclude=exclude)
    exclusions.require_excludable(job.settings, job.state, job.excluded)
    say_excluded(job.excluded, job.run.say)


def _check_prerequisites(job: _Job) -> None:
    """Warn about missing prerequisites in Proxmox VE before the first VMs are created. The run continues."""
    if job.state.resources or hints.in_lab() or not has_proxmox_credentials(os.environ):
        return
    for problem in machines.missing_prerequisites(job.settings):
        job.run.say(progress_line("check", problem, 0))


def _refresh(job: _Job) -> None:
    """Refresh the state. A routine run leaves that to Pulumi's next run, which raises Drifted if it finds a difference."""
    if not job.state.resources:
        return
    if job.excluded or job.options or not _is_routine(job.settings, job.state):
        _refresh_and_repair(job)
    else:
        state_updates.update(job.run.stack, job.settings, job.state)
        job.inline = _inline_refresh(job.state, job.run.say)


def _refresh_and_repair(job: _Job, *, refreshed: bool = False) -> None:
    """Refresh in a separate run of Pulumi unless the state is ``refreshed``, and roll back abandoned rebuilds."""
    stack = job.run.stack
    if not refreshed:
        refresh_state(job.run, job.settings, job.excluded)
    if job.excluded:
        stack.edit(lambda state: exclusions.drop_ordering(state, job.excluded))
    job.state, job.inline = stack.state(), None
    renamed_nodes.require_no_conflict(job.settings, job.state)
    _roll_back_rebuilds(job)
    report_unreachable(job.settings, job.state, stack, job.excluded, job.run.say)


def _review(
    job: _Job, remove: Sequence[str], ask: Ask | None, describe: Describe | None, confirm: Confirm | None
) -> None:
    """Have the user confirm the removal of protected nodes, and then the plan.

    Without ``confirm``, preview only if the run would delete a VM. Otherwise a provider could reject the last node
    after the first one was already rebuilt.
    """
    run, settings = job.prepared, job.settings
    args, runner = [*job.excluded.options, *job.options], (job.inline or engine).run
    with protection.unprotected(run.stack, settings, job.state, remove, ask):
        if confirm is not None:
            review(run, run_silent_preview(run, settings, args, runner), describe, confirm)
            # The preview has refreshed. `up` refreshes again only to detect drift in secrets, which events mask.
            job.inline = _inline_refresh(job.state, run.say) if job.inline and job.inline.changes_secrets else None
        elif rebuilds.would_delete_vm(settings, job.state, job.excluded.all_nodes) and not NO_PREVIEW & {*job.options}:
            run_silent_preview(run, settings, args, runner)


def _apply(job: _Job, *, load_clients: bool) -> None:
    """Run ``pulumi up``, and unpin the host keys of the nodes that it removes."""
    if load_clients:  # the report logs in to the nodes, so load its libraries while Pulumi runs
        threading.Thread(target=_load_clients, daemon=True).start()
    with unpin_removed_nodes(job.run.stack, undeclared_lines(job.settings, job.run.state)):
        apply(job.prepared, job.settings, job.excluded, job.options, job.inline)


def _finish(job: _Job, report: Report | None) -> None:
    """Pin the nodes' host keys, clean up after killed commands, and print the result."""
    result = job.run.stack.snapshot()
    try:
        write_known_hosts(result)
    except NotWritable as error:  # only the user's own ssh and docker read that file
        job.run.say(f"warning: {error}")
    if job.run.state.cluster:
        _remove_leftovers(result.state(), job.run.say)
    if report is not None:
        report(result, job.settings)
    if job.excluded:
        _report_excluded(result, job.excluded, job.run.say)


def _remove_leftovers(state: State, say: Say) -> None:
    from proxmox_swarm.host.locate import locate_all  # these load the Docker and SSH libraries
    from proxmox_swarm.swarm.cluster import quick_look
    from proxmox_swarm.swarm.services import leftovers
    from proxmox_swarm.swarm.transfer.backups import unfinished

    with suppress(OperationError):  # the report shows an unreachable swarm
        if swarm := quick_look.find(locate_all(state.manager_targets), state.swarm_id):
            for line in chain(leftovers.remove(swarm), unfinished.remove(swarm, [*state.member_targets.values()])):
                say(progress_line("cleanup", line, 0))


def _is_routine(settings: Settings, state: State) -> bool:
    """Return whether the state needs no repair or extra check, so that the refresh can run inside Pulumi's next run."""
    return state.cluster is not None and not (
        state.pending
        or any(resource.pending_deletion or resource.pending_replacement for resource in state.resources)
        or unhealthy_nodes(state)
        or removals(settings, state)
        or renamed_nodes.conflicts(settings, state)
        or rebuilds.would_delete_vm(settings, state, ())
        or rebuilds.roll_back(settings, state.copy(), (), [])
        or machines.locked_disk_holders(settings, state)
    )


def _inline_refresh(state: State, say: Say) -> InlineRefresh:
    started = time.monotonic()
    return InlineRefresh(state, ResourceSteps(say), lambda: say(refreshed_line(state, started)))


def _roll_back_rebuilds(job: _Job) -> None:
    """Remove the leftovers of failed rebuilds that are no longer requested from the state and the Proxmox VE hosts."""
    unused: list[tuple[str, str]] = []
    if not rebuilds.roll_back(job.settings, job.state.copy(), job.excluded.all_nodes, unused):
        return
    for error in machines.delete_files(job.settings, unused):
        job.run.say(f"warning: {error}. Delete the file manually: it contains a node's private SSH host key")
    job.run.stack.edit(lambda state: rebuilds.roll_back(job.settings, state, job.excluded.all_nodes, []))
    job.run.say(progress_line("repair", "rolled back an unfinished rebuild", 0))


def _run_options(stack: Stack, state: State, excluded: Exclusions) -> RunOptions:
    """Return the program's run options: nodes to update first, excluded nodes, and whether the swarm exists.

    If the state has no swarm, the run uses the order of a first deployment, regardless of the last outputs: stopped VMs
    are started before the swarm is read. Later runs read the swarm first.
    """
    options = RunOptions.of(stack.environment)
    first = tuple(dict.fromkeys([*options.first, *unhealthy_nodes(state)]))
    options = replace(options, first=first, excluded=excluded.all_nodes, prepared=True)
    return options if state.cluster else replace(options, established=False)


def _load_clients() -> None:
    for library in ("asyncssh", "docker"):
        importlib.import_module(library)


def _report_excluded(stack: Stack, excluded: Exclusions, say: Say) -> None:
    names = [*sorted(set(excluded.nodes.values())), *excluded.requested]
    forget = hints.command(stack.name, "forget-host", "HOST")
    lost = (
        f". If a host is permanently lost, run `{forget}`; see {manual.page('disaster-recovery#proxmox-ve-host-lost')}"
        if excluded.nodes
        else ""
    )
    say(
        f"excluded: {excluded}. When {', '.join(names)} {form(names, 'is', 'are')} available again, "
        f"run `{hints.up(stack.name)}`{lost}"
    )
