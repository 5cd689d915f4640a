"""What every endpoint works with, and the table of endpoints."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from proxmox_swarm.lab.pve.errors import parameter_error
from proxmox_swarm.lab.pve.faults import Faults
from proxmox_swarm.lab.pve.record import Record
from proxmox_swarm.lab.pve.rights.access import ROOT, Access
from proxmox_swarm.lab.pve.schema.operations import RELEASE
from proxmox_swarm.lab.pve.state import State, Vm, Volume
from proxmox_swarm.lab.pve.storage.storages import Storages
from proxmox_swarm.lab.pve.tasks import Tasks
from proxmox_swarm.lab.pve.vms.ha_manager import HaManager
from proxmox_swarm.lab.pve.vms.power import Power
from proxmox_swarm.lab.pve.vms.properties import Drive, is_drive


@dataclass(frozen=True)
class Download:
    """A file that the lab serves at ``url``, with the SHA-512 of its bytes known beforehand."""

    url: str
    path: Path
    sha512: str


@dataclass(frozen=True)
class Hardware:
    """What a host has where it is not as the lab's are: interfaces as the API lists them, memory, certificates."""

    network: Sequence[Mapping[str, Any]] = ()
    #: ``total`` and ``used``, in bytes; else this machine's
    memory: Mapping[str, int] | None = None
    #: as the API lists them, besides those that all hosts have
    certificates: Sequence[Mapping[str, Any]] = ()


@dataclass
class Pve:
    """The emulated cluster."""

    state: State
    storages: Storages
    power: Power
    tasks: Tasks
    faults: Faults
    record: Record
    addresses: Mapping[str, str]
    downloads: Mapping[str, Download] = field(default_factory=dict)
    #: PEM, by the name of the file that a host keeps it in
    certificates: Mapping[str, str] = field(default_factory=dict)
    #: by host, the certificate that its API presents now; set by the server
    presented: Callable[[str], Path] | None = None
    #: by host, what is different there
    hardware: Mapping[str, Hardware] = field(default_factory=dict)
    #: what hosts last told of their machines, by id (:mod:`proxmox_swarm.lab.pve.hosts.reports`)
    reports: dict[int, dict[str, Any]] = field(default_factory=dict)
    #: set by the server, which has the credentials
    access: Access = field(init=False)
    ha: HaManager = field(init=False)

    def __post_init__(self) -> None:
        self.ha = HaManager(self.state, self.power, self.faults)
        self.storages.offline = lambda host: self.faults.values("storage-offline", host)
        self.state.name_servers = lambda host: self.faults.values("name-servers", host)

    @property
    def version(self) -> str:
        """The version of pve-manager, such as 9.2.1."""
        usual = "8.4.1" if self.power.pve_version == "8.4" else f"{RELEASE}.1"
        return [usual, *self.faults.values("version", "*")][-1]


@dataclass(frozen=True)
class Call:
    """One verified request: its parameters (those of the path included) and who sent it."""

    parameters: Mapping[str, Any]
    user: str
    host: str

    def __getitem__(self, name: str) -> Any:
        return self.parameters[name]

    def get(self, name: str, default: Any = None) -> Any:
        """A parameter, or ``default``."""
        return self.parameters.get(name, default)

    @property
    def node(self) -> str:
        """The host the request is for."""
        return str(self.parameters["node"])

    @property
    def vmid(self) -> int:
        """The VM the request is for."""
        return int(self.parameters["vmid"])


Handler = Callable[[Pve, Call], Awaitable[Any]]
#: Every endpoint the lab serves, by method and path of the schema.
ROUTES: dict[tuple[str, str], Handler] = {}


def route(method: str, path: str) -> Callable[[Handler], Handler]:
    """Register the handler of an endpoint; ``path`` is written as in the schema."""

    def register(handler: Handler) -> Handler:
        ROUTES[method, path] = handler
        return handler

    return register


def vm_of(pve: Pve, call: Call) -> Vm:
    """The VM a request names, checked to be on the host it names."""
    return pve.state.vm(call.node, call.vmid)


def is_in_use(pve: Pve, volume: Volume) -> bool:
    """Whether a machine that runs has it open."""
    return any(
        is_drive(key) and Drive.parse(str(value)).file == volume.volid
        for vm in pve.state.vms.values()
        if volume.is_on(vm.node) and pve.power.running(vm.vmid)
        for key, value in vm.config.items()
    )


def ignores_lock(call: Call) -> bool:
    """Whether a request goes past the VM's lock, which root itself may and no token. Raises PveError."""
    if call.get("skiplock") and call.user != ROOT:
        raise parameter_error({"skiplock": "Only root may use this option."})
    return bool(call.get("skiplock"))


def split_list(text: str | None) -> list[str]:
    """The items of a list parameter: separated by commas, semicolons or spaces."""
    return [part for part in re.split(r"[,;\s]+", text or "") if part]
