"""Which engines another ``docker.version`` replaces. No node is asked anything unless the settings have a new one."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import target
from proxmox_swarm.settings.model import Settings

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade

HOST_STATE = "pulumi-python:dynamic/swarm:HostState"
FIRST_BOOT = "pulumi-python:dynamic/swarm:FirstBoot"
CLUSTER = "pulumi-python:dynamic/swarm:Cluster"


async def find(settings: Settings) -> Upgrade | None:
    """The upgrade that is to be made, by what the last ``up`` recorded and what the nodes say; None for none.

    What else there is to know, such as an engine that stays as it is, becomes a warning. Raises RunError where the version
    cannot be had, or is older than what is there.
    """
    version = settings.docker.version
    if version is None:
        return None
    resources = await _recorded()
    hosts = {entry["node"]: entry for entry in _of(HOST_STATE, resources)}
    cluster_id = next((entry.get("cluster_id") for entry in _of(CLUSTER, resources)), None)
    # A node that is rebuilt gets its engine with its new machine, an older one too.
    generations = {entry["node"]: entry["generation"] for entry in _of(FIRST_BOOT, resources)}
    staying = [node.name for node in settings.nodes.values() if generations.get(node.name, 1) == node.generation]
    asked = [target(hosts[name]) for name in staying if name in hosts and hosts[name].get("docker") != version]
    if not asked or not cluster_id:
        return None
    # Most runs can do without it, and start sooner.
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.membership.engine_upgrade import plan

    managers = [target(hosts[node.name]) for node in settings.managers if node.name in hosts]
    try:
        upgrade = await asyncio.to_thread(plan, Swarm(managers, str(cluster_id)), asked, version)
    except OperationError as error:
        raise pulumi.RunError(str(error).partition("\n")[0]) from None
    for words in upgrade.warnings:
        pulumi.log.warn(words)
    return upgrade


async def _recorded() -> Mapping[str, Any]:
    """Type and outputs of all resources that the last ``up`` left, by URN."""
    name = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    found = await pulumi.runtime.invoke_async("pulumi:pulumi:readStackResourceOutputs", {"stackName": name})
    return found.get("outputs") or {}


def _of(kind: str, resources: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    return [entry["outputs"] for entry in resources.values() if entry["type"] == kind]
