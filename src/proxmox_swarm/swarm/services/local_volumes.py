"""Data that a service would leave behind: its local volumes are on the node where it runs, and it may start on another."""

from __future__ import annotations

from collections.abc import Sized

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects.volumes import declared_in, mounts_of
from proxmox_swarm.swarm.services.labels import ANYWHERE, VOLUMES
from proxmox_swarm.swarm.services.placement import placement_of
from proxmox_swarm.swarm.services.rollout.health import mode_of, replicas_of


def local_volumes(spec: Json) -> list[str]:
    """Named volumes that exist on one node only: a task that moves starts with an empty one."""

    def is_local(mount: Json) -> bool:
        driver = (mount.get("VolumeOptions") or {}).get("DriverConfig") or {}
        return (driver.get("Name") or "local") == "local" and not driver.get("Options")

    return sorted(m["Source"] for m in mounts_of(spec) if m.get("Type") == "volume" and m.get("Source") and is_local(m))


def left_behind(spec: Json, nodes: Sized) -> list[str]:
    """The volumes that are empty where the service starts on another of the ``nodes`` that it may run on.

    None where a task is on each node anyway, nor of servers that are several and one a node: those copy their data
    themselves. What a job leaves behind is its result, not what it goes on with. A volume that the Compose file calls
    external may be on NFS: only the nodes know.
    """
    service = {"Spec": spec}
    is_cluster = placement_of(spec).get("MaxReplicas") == 1 and replicas_of(service) > 1
    is_told = (spec.get("Labels") or {}).get(VOLUMES) == ANYWHERE
    if len(nodes) < 2 or mode_of(service) != "replicated" or is_cluster or is_told:
        return []
    declared = declared_in(mounts_of(spec))
    return [name for name in local_volumes(spec) if name in declared]
