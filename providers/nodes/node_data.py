"""Report the data of a node from a provider's ``diff``.

The program examines the changes that it can predict, before any node is touched (``planning/checks/node_events.py``).
Only a provider learns of a drain, of what a preview's refresh finds, and of ``pulumi up --replace``.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import live_swarm, provider_run
from proxmox_swarm.providers.base.inputs import Props, announce, target
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.settings.model import Settings
    from proxmox_swarm.swarm.data.node_loss import Event, NodeData

VM_DELETED, REINSTALLED = "its VM was deleted", "the machine was reinstalled"


def login_of(props: Props) -> Target | None:
    """Return a node's SSH target, or None if its engine does not respond."""
    from proxmox_swarm.swarm.cluster import quick_look

    return host if has_key(os.environ) and quick_look.local_state(host := target(props)) else None


def data_disk_of(host: Props) -> str:
    """Return the mount point of the disk that has a recorded host's volumes, or "" if they are on its boot disk."""
    disk = plain(host.get("disk")) or {}
    return str(disk["mount"]) if isinstance(disk, dict) and disk.get("volumes") else ""


def guard_input(settings: Settings, *, examined: bool) -> dict[str, Any] | None:
    """Return what these functions need to know from the program. ``examined`` means that it has checked the node."""
    values = {
        "examined": examined,
        "volumes": not settings.guards.volume_loss,
        "shared": [m.path for m in settings.mounts],
    }
    return {name: value for name, value in values.items() if value} or None


def announce_drain(props: Props) -> None:
    """Announce the data that the node's tasks lose when they are replaced."""
    from proxmox_swarm.swarm.data.node_loss import Event

    _announce(props, Event())


def announce_member_change(olds: Props, news: Props) -> None:
    """Announce the data that a member loses in a drain, or has lost in a reinstallation that kept its host key."""
    from proxmox_swarm.swarm.data.node_loss import BOOT_DISK, Event

    if olds.get("machine") != news.get("machine") or (news.get("shared") and olds["host_key"] != news["host_key"]):
        return  # The program or HostState reports a new machine.
    is_drained = news["availability"] == "drain" != olds["availability"]
    if olds.get("verdict") == "rebuilt":
        _announce(olds, Event(REINSTALLED, missing=BOOT_DISK))
    elif is_drained or plain(olds.get("hardware")) != plain(news.get("hardware")):
        announce_drain(olds)


def check_rebuild(host: Props) -> None:
    """Announce the data that is lost with a VM, unless the program has. Raises OperationError without permission."""
    from proxmox_swarm.common.run_options import RunOptions
    from proxmox_swarm.swarm.data.node_loss import BOOT_DISK, Event, rebuild_refusal

    node, run = host["node"], RunOptions.of(os.environ)
    # With --target, Pulumi does not pass the settings on, so all data is guarded.
    guard = provider_run.current.declared.data_guards.get(node, {"volumes": True})
    if guard.get("examined"):
        return
    event = Event(VM_DELETED, missing=BOOT_DISK) if host.get("deleted") else Event("the node is rebuilt", BOOT_DISK)
    guarded = _announce(host, event).guarded(event, volumes=bool(guard.get("volumes")))
    if guarded and run.rules_refuse and node not in run.allow_data_loss:
        raise OperationError("replacing the VM", target=node, cause=rebuild_refusal({node: guarded}))


def _announce(props: Props, event: Event) -> NodeData:
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.data.node_loss import NodeData

    survey = live_swarm.survey(props["managers"], [props], with_unnamed=True) or Survey()
    shared = provider_run.current.declared.data_guards.get(props["node"], {}).get("shared", ())
    data = NodeData(props["node"], survey, shared=shared, data_disk=data_disk_of(props))
    for effect in data.read(None if props.get("deleted") else login_of(props)).effects(event):
        announce(effect)
    return data
