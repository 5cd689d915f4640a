"""Find the place on a node to which a backup is restored."""

from __future__ import annotations

import shlex
from dataclasses import replace

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
from proxmox_swarm.swarm.transfer.move import data_checks
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import DataPath


def of(cluster: Cluster, key: str, host: Target) -> DataPath:
    """Return where a node stores, or would store, the data, also on a volume's block device. Raises OperationError."""
    if mounts.kind_of(key) == "volume":
        name, engine = cluster.mount(key, host.node).source, cluster.access.engine(host)
        volume = none_if_missing(lambda: engine.volume(name))
        if volume is None:
            _refuse_declared_device(cluster, key, name, host)
        elif _is_on_device(mount := mounts.of_volume(volume)):
            options = dict(mount.options)
            device = ("--types", options.get("type", "auto"), "--options", options.get("o") or "defaults")
            return replace(scratch(cluster, host, name), device=(*device, "--source", options.get("device", "")))
    return data_checks.locate(cluster, key, host)[0]


def scratch(cluster: Cluster, host: Target, name: str = "proxmox-swarm-verify") -> DataPath:
    """Return the folder that dockerd has for a volume with this name. Raises OperationError."""
    return DataPath(host, f"{cluster.access.engine(host).info().root}/volumes/{name}/_data", name)


def _is_on_device(mount: Mount) -> bool:
    return mount.driver == "local" and bool(mount.options) and not mount.path and mount.place().may_be_local


def _refuse_declared_device(cluster: Cluster, key: str, name: str, host: Target) -> None:
    # A plain volume with this name would hide the device from the service, and the same device name may be another disk.
    for mount in (mount for service in cluster.before.services for mount in mounts.data_of(service.spec)):
        if _is_on_device(mount) and volume_names.may_expand_to(mount.key, key):
            create = shlex.join(["docker", "volume", "create", *(f"--opt={k}={v}" for k, v in mount.options), name])
            raise SwarmError(
                f"restoring {key}",
                target=host.node,
                cause=f"it belongs on the device {dict(mount.options).get('device')}, and this node has no such volume",
                hint=f"Attach and format the device there, run `{create}` on that node, then run this command again.",
            )
