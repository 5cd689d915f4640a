"""The results of a translation that a Compose file for the Docker CLI cannot express."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from proxmox_swarm.compose.build.recipe import Recipe
from proxmox_swarm.compose.document import Node, Place
from proxmox_swarm.compose.report import Report
from proxmox_swarm.compose.sources import Sources
from proxmox_swarm.compose.unsupported_keys import NEEDS_COMPOSE
from proxmox_swarm.swarm.engine.api import Json


@dataclass(frozen=True)
class Exposure:
    """A restriction of a service's network access that a swarm cannot enforce. ``service`` is the full name."""

    service: str
    place: Place
    consequence: str
    fix: str
    #: The published port, the container's port and the protocol of each affected port.
    ports: frozenset[tuple[int, int, str]] = frozenset()


@dataclass(frozen=True)
class Folder:
    """A service's writable mount of a relative folder. It is the ``volume`` if it ``is_data``, and otherwise copied."""

    service: str
    place: Place
    #: The path from the stack's folder, such as ``./data``, and the path in the container.
    path: str
    target: str
    #: The volume's key, without the stack's name.
    volume: str
    has_files: bool
    #: Whether the stack's ``dataFolders`` lists it.
    is_listed: bool

    @property
    def is_data(self) -> bool:
        """Whether the folder is stored on a node."""
        return self.is_listed or not self.has_files


@dataclass
class EngineOptions:
    """Options of a service that the engine supports, but that the Docker CLI does not send."""

    groups: list[str] = field(default_factory=list)
    dns_options: list[str] = field(default_factory=list)
    no_new_privileges: bool = False
    #: The file mode of each tmpfs, by target.
    tmpfs_modes: dict[str, int] = field(default_factory=dict)
    #: For each list that merged files repeat entries in, the positions of its entries among the distinct ones.
    repeated: dict[str, list[int]] = field(default_factory=dict)

    def add_to(self, spec: Json) -> None:
        """Add the options to the CLI's spec, in place."""
        container = spec["TaskTemplate"]["ContainerSpec"]
        dns = container.get("DNSConfig") or {}
        lists = {"dns": dns.get("Nameservers"), "dns_search": dns.get("Search"), "extra_hosts": container.get("Hosts")}
        for key, positions in self.repeated.items():
            if (sent := lists.get(key)) and len(sent) == len(set(positions)):
                sent[:] = [sent[position] for position in positions]
        if self.groups:
            container["Groups"] = self.groups
        if self.dns_options:
            container.setdefault("DNSConfig", {})["Options"] = self.dns_options
        if self.no_new_privileges:
            container.setdefault("Privileges", {})["NoNewPrivileges"] = True
        for mount in container.get("Mounts") or ():
            if mode := self.tmpfs_modes.get(mount.get("Target")):
                mount.setdefault("TmpfsOptions", {})["Mode"] = mode


@dataclass
class Translation:
    """The translation of one stack."""

    sources: Sources
    report: Report
    exposures: list[Exposure] = field(default_factory=list)
    folders: list[Folder] = field(default_factory=list)
    #: The recipe of each image that is built.
    builds: dict[str, Recipe] = field(default_factory=dict)
    #: The full names of the migrations that ask for no retries.
    run_once: set[str] = field(default_factory=set)
    #: By the service's key in the file.
    options: dict[str, EngineOptions] = field(default_factory=lambda: defaultdict(EngineOptions))

    def may_translate(self, key: str, value: Node) -> bool:
        """Return whether a key that ``docker stack deploy`` ignores takes effect, which restarts a running service."""
        if not self.sources.as_compose:
            instead = NEEDS_COMPOSE.get(key)
            self.report.warn(
                value.place,
                f"{key} is ignored, as by docker stack deploy. To apply it, set stacks.{self.report.stack}.readAs to "
                "compose" + (f", or use {instead}" if instead else ""),
            )
        return self.sources.as_compose
