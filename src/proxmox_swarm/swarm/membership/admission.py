"""Check whether an existing host can become a node of this swarm. The checks do not change the host.

``hosts add``, ``doctor``, the program and the provider of ``HostClaim`` all use them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from proxmox_swarm.common import manual
from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.host import claim, engine_faults
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm


def examine(
    conn: Connection, daemon: Mapping[str, object], swarms: Collection[str] | None, stack: str
) -> list[Finding]:
    """Return the findings of :func:`admit`, including its refusal. Raises HostError if the host cannot be inspected."""
    try:
        return admit(conn, daemon, swarms, stack)
    except claim.HostRefused as error:
        return [error.finding]


def examine_member(conn: Connection, daemon: Mapping[str, object]) -> list[Finding]:
    """Return the findings of :func:`check_daemon`, including its refusal. Raises HostError."""
    try:
        return [Finding.of(effect) for effect in check_daemon(conn, daemon)]
    except claim.HostRefused as error:
        return [error.finding]


def admit(
    conn: Connection, daemon: Mapping[str, object], swarms: Collection[str] | None, stack: str, access: Access = SSH
) -> list[Finding]:
    """Check a new existing host, and return the findings that do not prevent its join. Raises HostRefused, HostError.

    ``daemon`` contains the declared daemon.json keys. ``swarms`` are the ids of the swarms that the host is allowed to
    be in already, or None if they are unknown. ``stack`` is the ownership marker of the Pulumi stack.
    """
    found = claim.inspect(conn)
    claim.require_usable(conn, found, stack)
    local = local_swarm(found.info)
    subject = f"Docker on {conn.target.node}"
    notes = [Finding(f"{subject}: not installed; `up` installs it")] if found.engine == "none" else []
    notes += engine_faults.examine(conn.target.node, local.version, limits_memory=local.limits_memory)
    if local.state != "inactive":
        if swarms is None:
            fix = f"if that is not this stack's swarm, `up` rejects the host: {manual.page('hosts')}"
            notes.append(Finding(subject, "the engine is already in a swarm", fix, warning=True))
        else:
            _require_own_swarm(conn, local, swarms, access)
        if not found.containers and (keys := found.restart_keys(daemon)):
            claim.require_same_storage(conn, found, daemon)
            text = f"its engine and all its tasks restart, to apply docker.daemon's {', '.join(keys)}"
            return [*notes, Finding.of(Effect("node", conn.target.node, Impact.RESTART, text))]
    return [*notes, *map(Finding.of, _check_daemon(conn, found, daemon))]


def _require_own_swarm(conn: Connection, local: LocalSwarm, swarms: Collection[str], access: Access) -> None:
    actual_swarm = local.cluster_id or access.cluster_on_disk(conn.target, local.root)
    if actual_swarm not in swarms:
        at = f", whose managers are at {', '.join(local.managers)}" if local.managers else ""
        fix = "Remove the host from that swarm first: run `docker swarm leave` on the host"
        if actual_swarm and not swarms:
            fix += f". To manage that swarm, declare its managers and set `adopt: {actual_swarm}` under `cluster`"
        cause = f"the host belongs to another swarm, {actual_swarm or 'whose id is unknown'}{at}"
        raise claim.refusal_error(conn, cause, fix)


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
