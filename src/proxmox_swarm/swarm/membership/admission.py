"""Whether an existing host may become a node of this swarm. Nothing here changes the host."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from proxmox_swarm.host import claim
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.local import local_swarm


def admit(
    conn: Connection, daemon: Mapping[str, object], swarms: Collection[str], stack: str, access: Access = SSH
) -> list[str]:
    """Check a new host, and return what to tell the user about its join. Raises HostRefused, HostError.

    ``daemon`` are the declared keys of daemon.json. ``swarms`` are the ids of the swarms that the host may be in already.
    ``stack`` is the stack's marker.
    """
    found = claim.inspect(conn)
    claim.require_usable(conn, found, stack)
    local = local_swarm(found.info)
    if local.state != "inactive":
        theirs = local.cluster_id or access.cluster_on_disk(conn.target, local.root)
        if theirs not in swarms:
            at = f", whose managers are at {', '.join(local.managers)}" if local.managers else ""
            fix = "Take it out of that swarm first, with `docker swarm leave` there"
            if theirs and not swarms:
                fix += f". To manage that swarm, declare its managers and set `adopt: {theirs}` under swarm:cluster"
            raise claim.refused(conn, f"it belongs to another swarm, {theirs or 'whose id is unknown'}{at}", fix)
    return _check_daemon(conn, found, daemon)


def check_daemon(conn: Connection, daemon: Mapping[str, object]) -> list[str]:
    """As :func:`admit`, for other keys of daemon.json on a member. Its engine may be stopped: they may be the fix."""
    return _check_daemon(conn, claim.inspect(conn), daemon)


def _check_daemon(conn: Connection, found: claim.Found, daemon: Mapping[str, object]) -> list[str]:
    claim.require_same_storage(conn, found, daemon)
    if found.containers and (keys := found.restart_keys(daemon)):
        return [
            f"{conn.target.node}: docker.daemon's {', '.join(keys)} will take effect at the next restart of dockerd. `up` "
            f"does not restart it, because the host has its own containers: {', '.join(found.containers)}"
        ]
    return []
