"""Plan the upgrade of Docker Engine. Nodes are contacted only when ``docker.version`` has changed."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pulumi

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base.inputs import target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade


def find(settings: Settings, state: State) -> Upgrade | None:
    """Return the upgrade that this run performs, or None. Warn about engines that cannot be upgraded.

    Raises RunError if the version is not available, or is older than the installed version.
    """
    version = settings.docker.version
    if version is None:
        return None
    hosts, cluster_id = state.hosts, state.swarm_id
    # A rebuilt node gets the declared engine with its new VM, even if that version is older.
    generations = {name: boot.generation for name, boot in state.first_boots.items()}
    # An existing host keeps its own engine.
    staying = [node.name for node in settings.vms.values() if generations.get(node.name, 1) == node.generation]
    outdated = [
        target(hosts[name].outputs) for name in staying if name in hosts and hosts[name].docker_version != version
    ]
    if not outdated or not cluster_id:
        return None
    # Most runs do not need these imports, and start faster without them.
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.membership.engine_upgrade import plan

    managers = [target(hosts[node.name].outputs) for node in settings.managers if node.name in hosts]
    try:
        upgrade = plan(Swarm(managers, cluster_id), outdated, version)
    except OperationError as error:
        raise pulumi.RunError(str(error).partition("\n")[0]) from None
    for warning in upgrade.warnings:
        pulumi.log.warn(warning)
    return upgrade
