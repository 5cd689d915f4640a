"""Check whether an existing host can become a node of this swarm. The checks do not change the host."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.host import claim
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.local import local_swarm


def admit(
    conn: Connection, daemon: Mapping[str, object], swarms: Collection[str], stack: str, access: Access = SSH
) -> list[Effect]:
    """Check a new existing host, and return the effects on its engine. Raises HostRefused, HostError.

    ``daemon`` contains the declared daemon.json keys. ``swarms`` are the ids of the swarms that the host is allowed to
    be in already. ``stack`` is the ownership marker of the Pulumi stack.
    """
    found = claim.inspect(conn)
    claim.require_usable(conn, found, stack)
    local = local_swarm(found.info)
    if local.state != "inactive":
        actual_swarm = local.cluster_id or access.cluster_on_disk(conn.target, local.root)
        if actual_swarm not in swarms:
            at = f", whose managers are at {', '.join(local.managers)}" if local.managers else ""
            fix = "Remove the host from that swarm first: run `docker swarm leave` on the host"
            if actual_swarm and not swarms:
                fix += (
                    f". To manage that swarm, declare its managers and set `adopt: {actual_swarm}` under swarm:cluster"
                )
            cause = f"the host belongs to another swarm, {actual_swarm or 'whose id is unknown'}{at}"
            raise claim.refusal_error(conn, cause, fix)
        if not found.containers and (keys := found.restart_keys(daemon)):
            claim.require_same_storage(conn, found, daemon)
            text = f"its engine and all its tasks restart, to apply docker.daemon's {', '.join(keys)}"
            return [Effect("node", conn.target.node, Impact.RESTART, text)]
    return _check_daemon(conn, found, daemon)


def check_daemon(conn: Connection, daemon: Mapping[str, object]) -> list[Effect]:
    """Check changed daemon.json keys for a member, as :func:`admit` does.

    The engine does not have to be running, because the change may be what fixes it.
    """
    return _check_daemon(conn, claim.inspect(conn), daemon)


def _check_daemon(conn: Connection, found: claim.Inspection, daemon: Mapping[str, object]) -> list[Effect]:
    claim.require_same_storage(conn, found, daemon)
    if found.containers and (keys := found.restart_keys(daemon)):
        text = (
            f"docker.daemon's {', '.join(keys)} will take effect at the next restart of dockerd. `up` "
            f"does not restart dockerd, because the host has its own containers: {', '.join(found.containers)}"
        )
        return [Effect("node", conn.target.node, Impact.CHANGE, text, Topic.NO_RESTART)]
    return []
