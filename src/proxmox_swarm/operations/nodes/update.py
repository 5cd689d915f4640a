"""``update``: update system packages and reboot if needed, one node at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host import presence, system_update
from proxmox_swarm.host.features import glusterfs
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.stack_nodes import StackNodes, stack_nodes
from proxmox_swarm.swarm.membership import maintenance
from proxmox_swarm.swarm.quorum import leadership

#: So many packages are named; the rest is a number.
NAMED = 5


def update(
    stack: str,
    project: Path,
    names: Sequence[str],
    say: Callable[[str], None],
    *,
    security: bool,
    dry_run: bool,
    now: bool = False,
) -> None:
    """Update the named nodes, or all. Stops at the first node that fails or does not return from its reboot.

    Outside the update window no node is begun with, unless it is to be ``now``. Raises CommandError, OperationError.
    """
    nodes = stack_nodes(stack, project)
    window = None if now or dry_run else nodes.settings.os.update_window
    turns = _update_order(nodes, names)
    if offline := presence.offline(turns):
        say(f"offline, skipped: {', '.join(offline)}")
        turns = [target for target in turns if target.node not in offline]
    for turn, target in enumerate(turns):
        if window and not window.is_open(datetime.now(UTC)):
            closed = f"the update window ({window.written}) is closed"
            if turn == 0:  # no failure: a timer may ask every hour
                say(f"{closed}: nothing was done. To update all the same, add --now")
                return
            rest = hints.command(stack, "update", *(left.node for left in turns[turn:]), *["--security"] * security)
            raise CommandError(f"{closed} by now. The other nodes wait for the next one, or for `{rest} --now`")
        if not dry_run:
            _wait_for_gluster(nodes, target, say)  # newer packages restart its server
        with connect(target, system_update.CONNECT_TIMEOUT) as conn:
            found = system_update.update(conn, install=not dry_run, security=security)
        listed = [f"{name} {new}" for name, (_, new) in found.packages.items()]
        more = f" and {len(listed) - NAMED} more" if len(listed) > NAMED else ""
        done = (
            f"{'would update' if dry_run else 'updated'} {', '.join(listed[:NAMED])}{more}" if listed else "up to date"
        )
        if found.reboot:
            done += "; waits for a reboot"
            done += ", which stops its own containers too" if target.node in nodes.settings.hosts else ""
        say(f"{target.node}: {done}")
        if found.reboot and not dry_run:
            _wait_for_gluster(nodes, target, say)
            _reboot(nodes, target)
            say(f"{target.node}: rebooted, ready")


def _update_order(nodes: StackNodes, names: Sequence[str]) -> list[Target]:
    """Workers, then managers, with the leader last to avoid extra elections."""
    chosen = [nodes.target(name) for name in names or nodes.settings.nodes]
    managers = {node.name for node in nodes.settings.managers}
    leader = leadership.address_of_leader(nodes.swarm)
    return sorted(chosen, key=lambda target: (target.node in managers, target.address == leader))


def _wait_for_gluster(nodes: StackNodes, target: Target, say: Callable[[str], None]) -> None:
    """Wait until the two other GlusterFS servers have all files."""
    if target.node in nodes.settings.file_servers:
        limit = nodes.settings.deadlines.drain
        glusterfs.await_copies(target, limit, lambda why: say(f"{target.node} waits: {why}"))


def _reboot(nodes: StackNodes, target: Target) -> None:
    limits = nodes.settings.deadlines
    maintenance.restart_engine(
        target,
        nodes.managers,
        lambda: system_update.reboot(target, limits.boot),
        drain_timeout=limits.drain,
        back_timeout=limits.boot,
    )
