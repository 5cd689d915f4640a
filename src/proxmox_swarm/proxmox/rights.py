"""The rights that the program needs on Proxmox VE: which roles, and on which paths."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from proxmox_swarm.settings.model import Settings

#: Each role of docs/install.md, and what it lets us do.
ROLES: Mapping[str, tuple[str, ...]] = {
    "SwarmMachines": (
        *("VM.Allocate", "VM.Audit", "VM.PowerMgmt", "VM.Config.CPU", "VM.Config.Memory", "VM.Config.Disk"),
        *("VM.Config.CDROM", "VM.Config.Cloudinit", "VM.Config.Network", "VM.Config.HWType", "VM.Config.Options"),
        "VM.GuestAgent.Audit",
    ),
    "SwarmDisks": ("Datastore.AllocateSpace", "Datastore.Audit"),
    "SwarmFiles": ("Datastore.Allocate", "Datastore.AllocateTemplate", "Datastore.Audit"),
    "SwarmDownload": ("Sys.AccessNetwork",),
    "SwarmNetwork": ("SDN.Use",),
    "SwarmPool": ("Pool.Allocate", "Pool.Audit"),
    "SwarmModels": ("Mapping.Use",),
    "SwarmDevices": ("Mapping.Use",),
    "SwarmHA": ("Sys.Audit", "Sys.Console"),
    "SwarmStartup": ("Sys.Modify",),
}
#: Where a role is for the path itself: below `/` they would open the hosts' consoles and network settings.
ITSELF = frozenset({"/"})
_MAPPED_MODELS = (9, 2)
#: For a role's privilege: the version that first needs it, and the privilege that older versions need.
_NEW = {
    ("SwarmMachines", "VM.GuestAgent.Audit"): ((9, 0), "VM.Monitor"),
    ("SwarmModels", "Mapping.Use"): (_MAPPED_MODELS, "Sys.Audit"),
}
#: What the names of CPU types begin with that people have defined themselves.
_OWN_MODEL = "custom-"


def privileges(role: str, version: str) -> list[str]:
    """What a role has to hold, as this version of Proxmox VE calls it."""
    older = {name: before for (of, name), (since, before) in _NEW.items() if of == role and release(version) < since}
    return [older.get(name, name) for name in ROLES[role]]


def release(version: str) -> tuple[int, ...]:
    """The major and minor number of a version."""
    return tuple(int(part) for part in re.findall(r"\d+", version)[:2])


def wanted(settings: Settings, version: str) -> Mapping[str, list[str]]:
    """By path, the roles that our credentials need there."""
    found: dict[str, list[str]] = {"/vms": ["SwarmMachines"], "/nodes": ["SwarmDownload"]}

    def add(path: str, role: str) -> None:
        if role not in found.setdefault(path, []):
            found[path].append(role)

    if any(node.ha for node in settings.vms.values()):
        add("/", "SwarmHA")
    if orders_start(settings):
        add("/", "SwarmStartup")
    if settings.proxmox.resource_pool:
        add(f"/pool/{settings.proxmox.resource_pool}", "SwarmPool")
    for host in settings.proxmox.hosts.values():
        for name in (host.images, host.snippets):
            add(f"/storage/{name}", "SwarmFiles")
    for node in settings.vms.values():
        if node.cpu_type.startswith(_OWN_MODEL):
            model = f"/mapping/cpu/{node.cpu_type.removeprefix(_OWN_MODEL)}"
            add(model if release(version) >= _MAPPED_MODELS else "/nodes", "SwarmModels")
        for kind, names in node.devices.items():
            for name in names:
                add(f"/mapping/{kind}/{name}", "SwarmDevices")
        for name in _datastores(settings, node.name):
            add(f"/storage/{name}", "SwarmDisks")
        for nic in node.nics:
            add(f"/sdn/zones/localnetwork/{nic.bridge}", "SwarmNetwork")
    return found


def orders_start(settings: Settings) -> bool:
    """Whether we give any machine a start order."""
    return any(node.startup and not node.adopted for node in settings.vms.values())


def _datastores(settings: Settings, node: str) -> Iterator[str]:
    declared = settings.vms[node]
    yield str(declared.datastore)
    if declared.data:
        yield declared.data.datastore
