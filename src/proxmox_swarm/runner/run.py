"""The common start of every run: lock the stack, clean up after a killed run, and refresh."""

from __future__ import annotations

import hashlib
import os
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.common import hints, interrupts
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.file_lock import try_lock
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.common.steps import BOARD, progress_line
from proxmox_swarm.runner import engine, killed_run, machines, sessions, state_updates, temp_folder
from proxmox_swarm.runner.backend_errors import BackendError
from proxmox_swarm.runner.lock import Locked
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State

Say = Callable[[str], None]
#: Asks the user for confirmation after the preview. Raises CommandError if the user declines.
Confirm = Callable[[str], None]
#: Seconds for which a run repeats a read of the state while the backend is unreachable.
READ_RETRY_TIMEOUT = 45.0


@dataclass(frozen=True)
class Run:
    """A run that holds the stack's lock. ``record`` is the file that names its session, for cleanup after a kill."""

    stack: Stack
    record: Path
    state: State
    say: Say
    #: the warnings that were printed
    warned: set[str] = field(default_factory=set)


@contextmanager
def lock_stack(
    stack: Stack, say: Say, *, create: bool = False, cancelled: bool = False, pulumi_first: bool = False
) -> Iterator[Run | None]:
    """Lock the stack and stop processes left by a killed run. Yields None if the stack does not exist.

    ``create`` creates a missing stack. ``cancelled`` means that the user has confirmed that no other run is in progress.
    ``pulumi_first`` means that the caller changes and asks nothing before it runs Pulumi, which then checks the lock of a
    remote backend. Raises CommandError.
    """
    folder = run_folder(stack)
    with local_lock(folder, stack), _unlocked_after_failure(stack):
        record = folder / "session"
        if record.exists():  # a killed run's Pulumi may be writing the state even now
            stack.reading.ahead, pulumi_first = None, False
        sessions.end_session(record)
        temp_folder.remove(record)
        stack.reading.retry_timeout, stack.reading.say = READ_RETRY_TIMEOUT, say
        is_remote = stack.state_folder() is None
        if (is_remote and not pulumi_first) or (not is_remote and stack.exists()):
            stack.reading.ahead = None
            _release_lock(stack, say)
        if (found := stack.find()) is None:
            if not create:
                yield None
                return
            stack.create()
        state = found.state() if found else State()
        if create and not state.resources:
            stack.require_never_deployed()
        if state.pending:  # These steps are cleaned up next, so their run must be dead.
            _release_lock(stack, say)
            if not cancelled:
                _require_dead(stack)
            stack.require_unchanged(fresh=0)
        _end_orphans(stack, say)
        yield Run(stack, record, state, say)


def require_free(stack: Stack) -> None:
    """Raise Locked if a run that may be alive has the stack."""
    with local_lock(run_folder(stack), stack):
        pass
    stack.stale_locks()


def _release_lock(stack: Stack, say: Say) -> None:
    if killed_run.release_lock(stack):
        say(progress_line("lock", "released the stale lock of a killed run", 0))


def run_folder(stack: Stack) -> Path:
    """Return the private directory for the session record. It is in the lab's directory for a stack in the lab."""
    if lab := os.environ.get(hints.LAB_VARIABLE) if stack.name == hints.LAB or hints.in_lab() else None:
        return Path(lab) / "run" / ("" if stack.name == hints.LAB else stack.name)
    # Another checkout may have a stack of the same name, for another cluster.
    project = hashlib.sha256(str(stack.project.resolve()).encode()).hexdigest()[:8]
    return state_home() / "run" / f"{stack.name}-{project}"


def state_home() -> Path:
    """Return the user's directory for files that are kept between runs."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "proxmox-swarm"


def refresh_state(
    run: Run, settings: Settings, excluded: Exclusions, options: Sequence[str] = (), *, shown: bool = False
) -> int:
    """Clean up after a killed run, then refresh everything that is not excluded.

    With ``shown``, Pulumi writes to the terminal and its exit status is returned. Otherwise a failure raises CommandError.
    """
    started = time.monotonic()
    clear_killed_run(run, settings, excluded)
    state_updates.update(run.stack, settings, run.state)
    if locked := [name for name in machines.locked_disk_holders(settings, run.state) if name not in excluded.names]:
        run.say(f"refresh   skipping {', '.join(locked)}: locked by a backup or another Proxmox VE task")
    exclude_options = [*excluded.options, *exclusions.options_for(locked)]
    args = ("refresh", "--yes", "--skip-preview", "--clear-pending-creates", *exclude_options, *options)
    if shown:
        with sessions.session(
            run.record, run.stack.command(*args), run.stack.project, run.stack.environment
        ) as process:
            return process.wait()
    with BOARD.phase("refresh", "reading nodes and services"):
        result = engine.run(run.stack, run.record, args, ResourceSteps(run.say))
    if result.code != 0:
        raise run.stack.failed("refresh", result.output)
    run.say(refreshed_line(run.state, started, excluded.all_nodes))
    return 0


def refreshed_line(state: State, started: float, excluded: Collection[str] = ()) -> str:
    """Return the progress line for a finished refresh of ``state``."""
    nodes = {node for resource in state.resources if (node := resource.node)} - {*excluded}
    return progress_line("refresh", f"refreshed {counted(nodes, 'node')}", time.monotonic() - started)


def clear_killed_run(run: Run, settings: Settings, excluded: Exclusions) -> None:
    """Wait for the tasks that a killed run started in Proxmox VE, and remove the VMs that it did not finish."""
    started = time.monotonic()
    if pending := run.state.pending:
        exclusions.require_clearable(run.stack.name, run.state, excluded)
        with BOARD.phase("repair", "cleaning up after an interrupted run"):
            machines.wait_for_tasks(run.state, settings, excluded.hosts)
            removed = machines.remove_unfinished(run.state, settings)
        detail = f"the last run left {counted(pending, 'step')} unfinished"
        detail += f"; removed incomplete {form(removed, 'VM')} {', '.join(removed)}" if removed else ""
        run.say(progress_line("repair", detail, time.monotonic() - started))


def say_excluded(excluded: Exclusions, say: Say) -> None:
    """Print the excluded nodes, if any."""
    if excluded:
        say(f"excluded  {excluded}")


@contextmanager
def local_lock(folder: Path, stack: Stack) -> Iterator[None]:
    """Allow one run at a time on this machine. A second run would kill the first run's processes as leftovers."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    with (folder / "up.lock").open("a+") as lock:
        if not try_lock(lock):
            lock.seek(0)
            holder = f" (process {pid})" if (pid := lock.read().strip()).isdigit() else ""
            raise Locked(
                f"another run on stack {stack.name} is in progress on this machine{holder}", "Wait for it, or stop it"
            )
        with suppress(OSError):  # a full disk must not prevent the run
            os.ftruncate(lock.fileno(), 0)
            os.write(lock.fileno(), b"%d" % os.getpid())
        yield


@contextmanager
def _unlocked_after_failure(stack: Stack) -> Iterator[None]:
    """Release the lock that our Pulumi left after SIGTERM or a failure of the backend. Another machine could not."""
    try:
        yield
    except (interrupts.Terminated, BackendError) as error:
        if not isinstance(error, BackendError) or error.in_run:
            stack.reading.retry_timeout = 0
            with suppress(CommandError):
                killed_run.release_lock(stack)
        raise


def _require_dead(stack: Stack) -> None:
    """Raise Locked if the unfinished run may still be in progress. Pulumi Cloud does not show locks."""
    if stack.shows_locks():
        return
    raise Locked(
        f"an earlier run on stack {stack.name} has not finished, and Pulumi Cloud does not show whether it is still in "
        "progress",
        "Make sure that it is not running on any machine, then run "
        f"`{hints.pulumi(stack.name, 'cancel', '--yes')}` and `{hints.command(stack.name, 'repair', '--cancelled')}`",
    )


def _end_orphans(stack: Stack, say: Say) -> None:
    started = time.monotonic()
    if pids := sessions.end_orphans(stack.project):
        detail = f"stopped {form(pids, 'process', 'processes')} {', '.join(map(str, pids))} of a killed run"
        say(progress_line("cleanup", detail, time.monotonic() - started))
