"""The state of the emulated cluster: VMs, volumes, pools and HA. It is saved to one JSON file after each change."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, TypedDict

from proxmox_swarm.lab.paths import write
from proxmox_swarm.lab.pve.errors import PveError

Value = str | int
#: The three hosts. As in a Proxmox VE cluster, each host serves API requests for all of them.
HOSTS = ("pve01", "pve02", "pve03")


@dataclass
class Vm:
    """A VM with its configuration and the changes pending until the next power cycle. A pending None is a deletion."""

    vmid: int
    node: str
    config: dict[str, Value] = field(default_factory=dict)
    pending: dict[str, Value | None] = field(default_factory=dict)
    #: The configuration of each snapshot, by name.
    snapshots: dict[str, dict[str, Value]] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The VM's name; Proxmox VE shows ``VM <id>`` where none is set."""
        return str(self.config.get("name", f"VM {self.vmid}"))

    @property
    def lock(self) -> str | None:
        """The lock in the configuration, such as ``create``."""
        return str(self.config["lock"]) if "lock" in self.config else None

    def check_lock(self) -> None:
        """Raise PveError if the VM is locked."""
        if self.lock:
            raise PveError(f"VM is locked ({self.lock})")

    def wanted(self) -> dict[str, Value]:
        """Return the configuration with the pending changes applied."""
        merged: dict[str, Value] = {k: v for k, v in self.config.items() if self.pending.get(k, "") is not None}
        merged.update({k: v for k, v in self.pending.items() if v is not None})
        return merged

    def apply_pending(self) -> list[Value]:
        """Apply the pending changes, as a power cycle does, and return the values that were replaced or deleted."""
        old_values = [self.config[key] for key in self.pending if key in self.config]
        self.config = self.wanted()
        self.pending = {}
        return old_values

    def digest(self) -> str:
        """Return the SHA-1 digest of the configuration, which clients use to prevent lost updates."""
        text = json.dumps([self.config, self.pending], sort_keys=True)
        return hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest()


class Saved(TypedDict):
    """A copy of a volume's data, in a snapshot or a backup."""

    name: str
    size: int
    image: str | None


@dataclass
class Volume:
    """A disk image on a storage. ``node`` is empty if the storage is shared.

    ``image`` is the file that a boot volume was imported from.
    """

    node: str
    storage: str
    name: str
    vmid: int
    size: int
    ctime: int
    image: str | None = None
    #: The saved copy of each snapshot, by name and oldest first. A snapshot can outlive the VM that took it.
    snapshots: dict[str, Saved] = field(default_factory=dict)
    #: The replication jobs that have a base snapshot on this volume.
    replicated_by: list[str] = field(default_factory=list)

    @property
    def volid(self) -> str:
        """The volume id, in the form ``storage:name``."""
        return f"{self.storage}:{self.name}"

    @property
    def format(self) -> str:
        """The disk format: the file extension on a file-based storage, otherwise ``raw``."""
        return self.name.rpartition(".")[2] if "/" in self.name else "raw"

    def is_on(self, node: str) -> bool:
        """Return whether the host ``node`` can access the volume."""
        return self.node in (node, "")


@dataclass
class State:
    """The persistent state of the emulated cluster."""

    path: Path | None = None
    vms: dict[int, Vm] = field(default_factory=dict)
    volumes: list[Volume] = field(default_factory=list)
    pools: dict[str, dict[str, Any]] = field(default_factory=dict)
    ha_resources: dict[str, dict[str, Any]] = field(default_factory=dict)
    ha_rules: dict[str, dict[str, Any]] = field(default_factory=dict)
    dns: dict[str, dict[str, str]] = field(default_factory=dict)
    #: Users, roles and ACL entries (:mod:`proxmox_swarm.lab.pve.rights.access`).
    access: dict[str, Any] = field(default_factory=dict)
    #: The content types of each storage whose default was changed.
    contents: dict[str, list[str]] = field(default_factory=dict)
    #: The storages that were added through the API.
    storages: list[dict[str, Any]] = field(default_factory=list)
    #: Firewall options, rules and IP sets, by VM id or ``cluster``.
    firewalls: dict[str, dict[str, Any]] = field(default_factory=dict)
    #: The entries of each resource mapping, by kind (``pci`` or ``usb``) and name.
    mappings: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    #: The VM ids of each backup job.
    backup_jobs: dict[str, list[int]] = field(default_factory=dict)
    replication_jobs: dict[str, dict[str, Any]] = field(default_factory=dict)
    #: Returns the name server lists that faults inject for a host. This field is not saved.
    name_servers: Callable[[str], list[str]] = field(default=lambda _: [], compare=False)

    @classmethod
    def load(cls, path: Path) -> State:
        """Load the state from ``path``, or return an empty state if the file does not exist."""
        state = cls(path)
        if not path.exists():
            return state
        raw = json.loads(path.read_text())
        state.vms = {int(v["vmid"]): Vm(**v) for v in raw["vms"]}
        state.volumes = [Volume(**v) for v in raw["volumes"]]
        for name in ("pools", "ha_resources", "ha_rules", "dns"):
            setattr(state, name, raw[name])
        state.access, state.contents = raw.get("access", {}), raw.get("contents", {})
        state.storages = raw.get("storages", [])
        for name in ("firewalls", "mappings", "backup_jobs", "replication_jobs"):
            setattr(state, name, raw.get(name, {}))
        return state

    def save(self) -> None:
        """Write the state file atomically, so that a kill leaves either the old or the new file."""
        if self.path is None:
            return
        raw = {
            "vms": [asdict(v) for v in self.vms.values()],
            "volumes": [asdict(v) for v in self.volumes],
            "pools": self.pools,
            "ha_resources": self.ha_resources,
            "ha_rules": self.ha_rules,
            "dns": self.dns,
            "access": self.access,
            "contents": self.contents,
            "storages": self.storages,
            "firewalls": self.firewalls,
            "mappings": self.mappings,
            "backup_jobs": self.backup_jobs,
            "replication_jobs": self.replication_jobs,
        }
        write(self.path, json.dumps(raw))

    def resolver(self, host: str) -> dict[str, str]:
        """Return the host's search domain and name servers, in the format of ``nodes/{node}/dns``."""
        configured = self.dns.get(host, {})
        if not (replaced := self.name_servers(host)):
            return dict(configured)
        servers = {f"dns{number}": server for number, server in enumerate(replaced[-1].split(), 1)}
        return {"search": configured.get("search", ""), **servers}

    def vm(self, node: str, vmid: int) -> Vm:
        """Return the VM ``vmid`` on the host ``node``. Raises PveError if the host has no such VM."""
        vm = self.vms.get(vmid)
        if vm is None or vm.node != node:
            raise PveError(f"Configuration file 'nodes/{node}/qemu-server/{vmid}.conf' does not exist")
        return vm

    def volume(self, node: str, volid: str) -> Volume | None:
        """Return the volume ``volid`` on the host ``node``, or None if it does not exist."""
        return next((v for v in self.volumes if v.is_on(node) and v.volid == volid), None)

    def pool_of(self, vmid: int) -> str | None:
        """Return the name of the VM's resource pool, or None if the VM is in no pool."""
        return next((name for name, pool in self.pools.items() if vmid in pool["vms"]), None)
