"""``update``: update system packages and reboot if needed, one node at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from proxmox_swarm.common import cluster_time, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host import presence, system_update
from proxmox_swarm.host.features import glusterfs
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.membership import maintenance
from proxmox_swarm.swarm.quorum import leadership

#: The number of packages that are listed by name. The rest are only counted.
MAX_LISTED_PACKAGES = 5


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

    Outside the update window, no further node is updated unless ``now`` is set. Raises CommandError, OperationError.
    """
    nodes = read_inventory(stack, project)
    window = None if now or dry_run else nodes.settings.os.update_window
    targets = _update_order(nodes, names)
    if offline := presence.offline(targets):
        say(f"offline, skipped: {', '.join(offline)}")
        targets = [target for target in targets if target.node not in offline]
    for index, target in enumerate(targets):
        if window and not window.is_open(cluster_time.utc()):
            closed = f"the update window ({window.written}) is closed"
            if index == 0:  # this is not an error, because a timer may run the command every hour
                say(f"{closed}: nothing was updated. To update anyway, add --now")
                return
            rest = hints.command(
                stack, "update", *(other.node for other in targets[index:]), *["--security"] * security
            )
            raise CommandError(f"{closed} now. Update the remaining nodes in the next window, or run `{rest} --now`")
        if not dry_run:
            _wait_for_gluster(nodes, target, say)  # a package update can restart the node's GlusterFS server
        with connect(target, system_update.CONNECT_TIMEOUT) as conn:
            found = system_update.update(conn, install=not dry_run, security=security)
        listed = [f"{name} {new}" for name, (_, new) in found.packages.items()]
        more = f" and {len(listed) - MAX_LISTED_PACKAGES} more" if len(listed) > MAX_LISTED_PACKAGES else ""
        done = (
            f"{'would update' if dry_run else 'updated'} {', '.join(listed[:MAX_LISTED_PACKAGES])}{more}"
            if listed
            else "up to date"
        )
        if found.reboot:
            done += "; needs a reboot"
            done += ", which also stops its containers outside the swarm" if target.node in nodes.settings.hosts else ""
        say(f"{target.node}: {done}")
        if found.reboot and not dry_run:
            _wait_for_gluster(nodes, target, say)
            _reboot(nodes, target, say)
            say(f"{target.node}: rebooted, ready")


def _update_order(nodes: Inventory, names: Sequence[str]) -> list[Target]:
    """Return the nodes in update order: workers, then managers, with the leader last to avoid extra elections."""
    chosen = [nodes.target(nodes.declared(name).name) for name in names or nodes.settings.nodes]
    managers = {manager.node for manager in nodes.managers}
    leader = leadership.address_of_leader(nodes.swarm)
    return sorted(chosen, key=lambda target: (target.node in managers, target.address == leader))


def _wait_for_gluster(nodes: Inventory, target: Target, say: Callable[[str], None]) -> None:
    """Wait until the two other GlusterFS servers have all files."""
    if target.node in nodes.settings.file_servers:
        limit = nodes.settings.deadlines.drain
        glusterfs.wait_for_healing(target, limit, lambda reason: say(f"{target.node} waits: {reason}"))


def _reboot(nodes: Inventory, target: Target, say: Callable[[str], None]) -> None:
    limits = nodes.settings.deadlines
    maintenance.restart_engine(
        target,
        nodes.managers,
        lambda: system_update.reboot(target, limits.boot),
        drain_timeout=limits.drain,
        back_timeout=limits.boot,
        report=lambda affected: say(str(affected)),
    )
