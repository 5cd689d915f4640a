"""Write the nodes' pinned host keys to the known-hosts file of ``ssh`` and ``docker``."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import known_hosts_name
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.outputs import StackOutputs

VARIABLE = "PROXMOX_SWARM_KNOWN_HOSTS"


class NotWritable(CommandError):
    """The known-hosts file cannot be written, for example because it links to a read-only file."""


def known_hosts_file() -> Path:
    """Return the known-hosts file: the one in ``VARIABLE`` if set, the lab's inside the lab, otherwise the user's."""
    if configured := os.environ.get(VARIABLE):
        return Path(configured)
    return (
        Path(os.environ[hints.LAB_VARIABLE]) / "known_hosts" if hints.in_lab() else Path.home() / ".ssh" / "known_hosts"
    )


def write_known_hosts(stack: Stack) -> Path:
    """Put the stack's host keys into the known-hosts file, replacing lines of the same addresses. Returns the file."""
    entries = StackOutputs(stack.outputs()).known_hosts
    if not entries:
        raise CommandError(
            f"stack {stack.name} has no host keys to pin, because its last `up` did not finish. "
            f"Run `{hints.up(stack.name)}` again"
        )
    return pin(entries)


def pin(entries: Sequence[str]) -> Path:
    """Add lines to the known-hosts file, replacing those of the same addresses. Returns the file."""
    addresses = {entry.split()[0] for entry in entries}
    file = known_hosts_file()
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    kept = [line for line in _lines(file) if line.split()[0] not in addresses]
    _write(file, [*kept, *entries])
    return file


def undeclared_lines(settings: Settings, state: State) -> list[str]:
    """Return the known-hosts lines of recorded nodes whose address is no longer declared."""
    declared = {known_hosts_name(node.address, node.port) for node in settings.nodes.values()}
    return [line for line in state.known_hosts if line.split()[0] not in declared]


@contextmanager
def unpin_removed_nodes(stack: Stack, leaving: Collection[str]) -> Iterator[None]:
    """On exit, even after a failure, remove the ``leaving`` lines of nodes that are no longer in the state."""
    try:
        yield
    finally:
        if leaving:
            with suppress(CommandError, OSError):  # a stale line must not fail the run or hide another error
                obsolete, file = {*leaving} - {*stack.state().known_hosts}, known_hosts_file()
                if obsolete & {*(lines := _lines(file))}:
                    _write(file, [line for line in lines if line not in obsolete])


def _lines(file: Path) -> list[str]:
    return [line for line in map(os.fsdecode, file.read_bytes().splitlines()) if line.strip()] if file.exists() else []


def _write(file: Path, lines: Sequence[str]) -> None:
    try:
        atomic.write(file, os.fsencode("".join(f"{line}\n" for line in lines)))
    except OSError as error:
        raise NotWritable(
            f"could not write the nodes' host keys to {file}: {error.strerror}. Set {VARIABLE} to a writable file, "
            "and add that file to UserKnownHostsFile in ~/.ssh/config"
        ) from None
