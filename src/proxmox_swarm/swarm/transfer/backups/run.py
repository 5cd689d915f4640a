"""Make backups now, and prove that they restore."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.data import homes, locations, volume_names
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.transfer.backups.agents import SCRIPT, Agent, Agents
from proxmox_swarm.swarm.transfer.backups.staging import Staging, lack_of_space
from proxmox_swarm.swarm.transfer.move import data_checks
from proxmox_swarm.swarm.transfer.move.request import START_TIMEOUT, Cluster
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA


def back_up(cluster: Cluster, agents: Agents, keys: Sequence[str]) -> list[OperationError]:
    """Back up this data, or all data, on all nodes at once. Return the failures. Raises SwarmError."""
    agents.require()
    named = {node: _on_node(cluster, agent, keys) for node, agent in agents.by_node.items()} if keys else {}

    def run(agent: Agent) -> OperationError | None:
        node = agent.host.node
        try:
            agent.run(
                [*SCRIPT, "now", *named.get(node, ())],
                "backing up",
                lambda line: cluster.say(f"{node}: {printable(line)}"),
            )
        except OperationError as error:
            return error
        return None

    failures = [
        *filter(
            None, map_parallel(run, [agent for node, agent in agents.by_node.items() if named.get(node) or not keys])
        )
    ]
    needed = {home for service in cluster.before.services for home in homes.holding(service.spec, cluster.homes)}
    for home in cluster.homes:
        if home.node not in agents.by_node and (home.key in keys if keys else home in needed):
            cause = f"the backup service does not run on its home, {home.node}"
            failures.append(SwarmError(f"backing up {home.key}", cause=cause, hint="`proxmox-swarm status` shows why."))
    if keys and not any(named.values()) and not failures:
        hint = "`proxmox-swarm volumes` lists the volumes and paths."
        raise SwarmError(f"backing up {', '.join(keys)}", cause="no node has such data on its disks", hint=hint)
    return failures


def _on_node(cluster: Cluster, agent: Agent, keys: Sequence[str]) -> list[str]:
    """Return the names that the data has on a node, without the copies that are not at their home."""
    host, homed = agent.host, {home.key for home in cluster.homes}
    found = [
        cluster.mount(home.key, host.node).key for home in cluster.homes if home.key in keys and home.node == host.node
    ]
    if (others := [key for key in keys if key not in homed]) and cluster.responding(host.node):
        listed = locations.volumes_on(host) | locations.locate(host, map(Mount.of_key, others))
        present = {mount.key for mount, location in listed.items() if location.exists and location.place.may_be_local}
        found += [name for name in present if any(volume_names.may_expand_to(key, name) for key in others)]
    return sorted(name for name in found if not volume_names.is_template(name))


def verify(cluster: Cluster, agents: Agents, keys: Sequence[str]) -> list[OperationError]:
    """Restore the last backup of each copy into scratch space on its node. Return the failures. Raises OperationError."""
    failures: list[OperationError] = []
    latest = {(backup.key, backup.node): backup for backup in agents.backups() if backup.node in agents.by_node}
    saved = sorted({key for key, _ in latest})
    wanted = [
        latest[key, node]
        for node, agent in agents.by_node.items()
        for key in _on_node(cluster, agent, keys or saved)
        if (key, node) in latest
    ]
    if not wanted:
        raise SwarmError("verifying the backups", cause="the repository has no backup of this data")
    for backup in wanted:
        agent = agents.by_node[backup.node]
        path = data_checks.locate(cluster, backup.key, agent.host)[0]
        staging = Staging(cluster, agent, backup, path, SSH_DATA)
        try:
            if lack := lack_of_space([(staging, staging.disk())]):
                raise SwarmError(f"verifying the backup of {backup.key}", cause=lack, hint="Free up space.")
            staging.run(START_TIMEOUT, verify=True)
            cluster.say(f"{backup.key}: verified {backup}")
        except OperationError as error:
            failures.append(error)
        finally:
            staging.clear()
    return failures
