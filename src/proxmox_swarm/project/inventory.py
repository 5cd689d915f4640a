"""Read a stack's inventory from its settings and its state."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project import local_copy
from proxmox_swarm.runner.declared import is_in_program, last_settings
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.state.version import NewerState
from proxmox_swarm.swarm.engine.parallel import map_with_timeout

#: Seconds to wait for the state backend if a local copy exists as a fallback.
STATE_TIMEOUT = 20.0


def read_inventory(stack: str, project: Path, *, needs_settings: bool = True) -> Inventory:
    """Return the inventory of the current state, with DNS names resolved. Raises CommandError."""
    in_file = None if is_in_program(project, stack) else _settings_or_error(stack, project)
    if needs_settings and isinstance(in_file, CommandError):
        raise in_file
    state = _read_state(stack, project)
    settings = in_file or _settings_or_error(stack, project, state)
    if needs_settings and isinstance(settings, CommandError):
        raise settings
    return _inventory(stack, Deployed.of(state), settings).resolved()


def last_known_inventory(stack: str, project: Path, warn: Callable[[str], None]) -> Inventory:
    """Return the inventory even if the settings or the state are unreadable, with a warning for each fallback.

    DNS names are not resolved, so that a host that is down causes no delay. Raises CommandError if no node is known.
    """
    copy = local_copy.read(stack, project)
    settings = None if is_in_program(project, stack) else _settings_or_error(stack, project)
    settings_error = settings if isinstance(settings, CommandError) else None
    if settings_error:
        if copy is None and not (project / f"Pulumi.{stack}.yaml").exists():
            raise settings_error
        _warn_of_settings(settings_error, warn)
    try:
        state = _read_state_in_time(stack, project) if copy else _read_state(stack, project)
    except CommandError as error:
        if copy is None:
            raise error if isinstance(error, NewerState) else settings_error or error from None
        saved, written = copy
        when = f"{datetime.fromtimestamp(written, UTC):%Y-%m-%d %H:%M} UTC"
        warn(f"cannot read the Pulumi state, so the local copy from {when} is used: {brief(error)}")
        return _inventory(stack, saved, settings or error)
    local_copy.save(stack, project, deployed := Deployed.of(state))
    if settings is None:
        settings = _settings_or_error(stack, project, state)
        if isinstance(settings, CommandError):
            _warn_of_settings(settings, warn)
    return _inventory(stack, deployed, settings)


def _warn_of_settings(error: CommandError, warn: Callable[[str], None]) -> None:
    warn(f"cannot read the settings, so the swarm is compared with the last `up`: {brief(error)}")


def brief(error: Exception) -> str:
    """Return the first two lines of an error as one line. `plan` prints the complete error."""
    return " ".join(line.strip() for line in str(error).splitlines()[:2])


def _inventory(stack: str, deployed: Deployed | None, settings: Settings | CommandError) -> Inventory:
    if deployed is None:
        raise settings if isinstance(settings, CommandError) else CommandError(hints.not_up_yet(stack))
    return Inventory.of(stack, deployed, settings)


def _settings_or_error(stack: str, project: Path, state: State | None = None) -> Settings | CommandError:
    try:
        return last_settings(project, stack, state) if state else read_settings(project, stack)
    except CommandError as error:
        return error


def _read_state(stack: str, project: Path) -> State:
    try:
        return open_stack(stack, project).state()
    except (OSError, ValueError) as error:
        raise CommandError(f"the state of stack {stack} cannot be read", str(error)) from None


def _read_state_in_time(stack: str, project: Path) -> State:
    (found,) = map_with_timeout(lambda _: _read_state(stack, project), [None], STATE_TIMEOUT)
    if found is None:
        raise CommandError(f"the state backend did not respond within {STATE_TIMEOUT:.0f} s")
    return found
