"""The model of a mount, and of the place where its data is stored.

A declaration can show that data is shared, temporary or part of the system. Everything else is unknown until
:mod:`locations` has asked the node, and unknown data counts as stored on the node.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property, lru_cache
from typing import Literal, NamedTuple

from proxmox_swarm.swarm.data import templates
from proxmox_swarm.swarm.engine.object_views import Container, Volume
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec
from proxmox_swarm.swarm.engine.template_view import TaskTemplate
from proxmox_swarm.swarm.engine.view import View

#: ``image`` is a path that the image declares with ``VOLUME``, and that the service does not mount.
Kind = Literal["named", "anonymous", "image", "bind", "tmpfs"]

#: The name that the engine generates for an anonymous volume.
_ANONYMOUS = re.compile("[0-9a-f]{64}")
#: Files and folders that every node has for itself. Other paths below them may contain an application's data.
_SYSTEM_PATHS = {
    *("/", "/etc", "/var/log", "/var/log/journal", "/var/lib/docker", "/var/lib/docker/volumes"),
    *(f"/etc/{name}" for name in ("localtime", "timezone", "hostname", "hosts", "resolv.conf", "machine-id")),
    *(f"/etc/{name}" for name in ("os-release", "passwd", "group", "ssl/certs")),
}
_SYSTEM_TREES = ("/run", "/var/run", "/dev", "/proc", "/sys", "/lib/modules", "/var/lib/docker/containers")
#: The ``device`` of an export: ``:/path`` or ``server:/path`` for NFS and Ceph, ``//server/share`` for SMB.
_EXPORT = re.compile(r"//(?P<smb>[^/]+)(?=/)|(?P<server>[^/]*):(?=/)")
_IP_ADDRESS = re.compile(r"[0-9.]+|\[?[0-9a-f]*:[0-9a-f:]+\]?")
#: udisks mounts disks here.
_MEDIA = "/run/media"
#: The Docker stack `backup` mounts this volume in place of an NFS export, because a Compose file has no optional mounts.
_BACKUP_VOLUME = "backup_repository_none"
_REMOTE_REPOSITORY = re.compile(r"RESTIC_REPOSITORY=(?!local:)\w+:")
_NETWORK_FILE_SYSTEMS = {
    *("nfs", "nfs4", "cifs", "smb3", "ceph", "ceph-fuse", "glusterfs", "gfs2", "ocfs2", "lustre", "beegfs", "davfs"),
    *("sshfs", "rclone", "s3fs", "juicefs", "seaweedfs", "mfs", "moosefs"),
}


class Place(StrEnum):
    """The place where data is stored. Every local disk other than the managed data disk counts as the boot disk."""

    BOOT_DISK = "boot-disk"
    DATA_DISK = "data-disk"
    SHARED = "shared"
    TEMPORARY = "temporary"
    SYSTEM = "system"
    UNKNOWN = "unknown"

    @property
    def may_be_local(self) -> bool:
        """Whether a task on another node may lack this data."""
        return self in (Place.BOOT_DISK, Place.DATA_DISK, Place.UNKNOWN)

    @staticmethod
    def of_file_system(name: str) -> Place:
        """Return the place that a file system's type implies. A disk's file system implies none."""
        if name in ("tmpfs", "ramfs"):
            return Place.TEMPORARY
        return Place.SHARED if name.removeprefix("fuse.") in _NETWORK_FILE_SYSTEMS else Place.UNKNOWN


class Folder(NamedTuple):
    """One way to name the data of a mount. ``server`` is an export's IP address, or "" if it has none or a host name."""

    kind: Literal["path", "volume", "export", "device"]
    parts: tuple[str, ...]
    server: str = ""

    def is_within(self, other: Folder) -> bool:
        """Return whether this folder may be the other one, or be below it. A host name may stand for any server."""
        is_same_server = self.server == other.server or not (self.server and other.server)
        is_deep_enough = self.kind == other.kind and len(self.parts) >= len(other.parts)
        return is_same_server and is_deep_enough and all(map(templates.may_be_equal, self.parts, other.parts))


@dataclass(frozen=True)
class Mount:
    """A mount of a service or container, or a volume on a node. ``source`` is a volume's name or a path on the node."""

    kind: Kind
    source: str
    target: str = ""
    read_only: bool = False
    driver: str = "local"
    options: tuple[tuple[str, str], ...] = ()
    #: Whether the volume's driver serves the whole swarm.
    swarm_scope: bool = False
    #: The folder of the volume that is mounted, or "" for the whole volume.
    subpath: str = field(default="", compare=False)

    @staticmethod
    @lru_cache(maxsize=4096)
    def of_key(key: str) -> Mount:
        """Return a plain mount of the data with this :attr:`key`."""
        return Mount("bind" if kind_of(key) == "path" else "named", key)

    def __post_init__(self) -> None:
        # Without a type or a device, the local driver mounts nothing and uses an ordinary folder.
        if self.driver == "local" and not any(value for key, value in self.options if key in ("type", "device")):
            object.__setattr__(self, "options", ())

    @property
    def path(self) -> str:
        """The path on the node of a bind mount, or of a volume that binds a folder. Otherwise ""."""
        options = dict(self.options)
        binds = self.driver == "local" and not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(","))
        path = self.source if self.kind == "bind" else options.get("device", "") if binds else ""
        return path and posixpath.normpath(f"/{path.lstrip('/')}")

    @property
    def key(self) -> str:
        """The name of the data: an absolute path, or a volume's name. Mounts of the same data have the same key."""
        return self.path or self.source

    @cached_property
    def folders(self) -> tuple[Folder, ...]:
        """The names of the data: its volume, and the path, export or device behind it. A tmpfs has none."""

        def parts(path: str) -> tuple[str, ...]:
            return tuple(filter(None, posixpath.normpath(f"/{path}/{self.subpath}").split("/")))

        options = dict(self.options)
        device = options.get("device", "")
        named = (Folder("volume", parts(self.source)),) if self.source and self.kind not in ("bind", "tmpfs") else ()
        if self.path:
            return (*named, Folder("path", parts(self.path)))
        if export := _EXPORT.match(device):
            flags = dict(flag.partition("=")[::2] for flag in options.get("o", "").split(","))
            server = flags.get("addr") or export["smb"] or export["server"]
            return (
                *named,
                Folder("export", parts(device[export.end() :]), server * bool(_IP_ADDRESS.fullmatch(server))),
            )
        return (*named, Folder("device", parts(device))) if device.startswith("/") else named

    def is_within(self, other: Mount) -> bool:
        """Return whether this mount's data may be that of the other mount, or a part of it."""
        return any(own.is_within(folder) for own in self.folders for folder in other.folders)

    def overlaps(self, other: Mount) -> bool:
        """Return whether two mounts on one node may have data in common. This is the definition of "the same data"."""
        return self.is_within(other) or other.is_within(self)

    @property
    def per_task(self) -> bool:
        """Whether each new task gets a new, empty volume."""
        return self.kind in ("anonymous", "image") or ".Task.ID" in self.source or ".Task.Name" in self.source

    def place(self, shared: Iterable[str] = ()) -> Place:
        """Return the place that the declaration implies. ``shared`` lists the mount points of network file systems."""
        if self.kind == "tmpfs":
            return Place.TEMPORARY
        if self.swarm_scope:
            return Place.SHARED
        if path := self.path:
            if any(is_within(path, folder) for folder in shared):
                return Place.SHARED
            in_tree = any(is_within(path, tree) for tree in _SYSTEM_TREES) and not is_within(path, _MEDIA)
            return Place.SYSTEM if in_tree or path in _SYSTEM_PATHS else Place.UNKNOWN
        return Place.of_file_system(dict(self.options).get("type", "")) if self.driver == "local" else Place.UNKNOWN

    def __str__(self) -> str:
        if self.kind in ("anonymous", "image") and self.target:
            return f"the {'anonymous' if self.kind == 'anonymous' else 'image'} volume at {self.target}"
        return describe(self.key)


class MountEntry(View):
    """A mount as a service's spec declares it, with its templates unexpanded."""

    @property
    def type(self) -> str:
        """The engine's mount type: bind, volume, cluster, tmpfs and so on."""
        return self._text("Type") or "bind"

    @property
    def is_known(self) -> bool:
        """Whether the source is known. In a service that is declared in Python, it may be a Pulumi output."""
        return isinstance(self._at("Source") or "", str)

    @property
    def source(self) -> str:
        """The volume's name or the path on the node, or "" if there is none or it is unknown."""
        return self._text("Source") if self.is_known else ""

    @property
    def target(self) -> str:
        """The path in the container."""
        return self._at("Target") or ""

    @property
    def read_only(self) -> bool:
        """Whether the container cannot write to the mount."""
        return self._flag("ReadOnly")

    @property
    def subpath(self) -> str:
        """The folder of the volume that is mounted, or "" for the whole volume."""
        return self._text("VolumeOptions", "Subpath")

    @property
    def driver(self) -> str:
        """The driver with which a node creates the volume."""
        return self._at("VolumeOptions", "DriverConfig", "Name") or "local"

    @property
    def options(self) -> Mapping[str, str]:
        """The driver's options."""
        return self._object("VolumeOptions", "DriverConfig", "Options")

    @property
    def stack(self) -> str:
        """The Docker stack for which a node creates the volume, or ""."""
        return self._text("VolumeOptions", "Labels", STACK)

    @property
    def is_named_volume(self) -> bool:
        """Whether the entry mounts a volume by a known name."""
        return self.type == "volume" and bool(self.source)

    @property
    def defines_volume(self) -> bool:
        """Whether the entry mounts a named volume that is not external. An external one has no driver and no labels."""
        return self.is_named_volume and any(self._flag("VolumeOptions", key) for key in ("DriverConfig", "Labels"))

    def for_service(self, name: str) -> Mount:
        """Return the mount, with the service's name expanded in its source."""
        source = expand(self.source, ".Service.Name", name)
        kinds: dict[str, Kind] = {"bind": "bind", "volume": "named" if source else "anonymous", "cluster": "named"}
        kind, options = kinds.get(self.type, "tmpfs"), tuple(sorted(self.options.items()))
        subpath, is_cluster = expand(self.subpath, ".Service.Name", name), self.type == "cluster"
        return Mount(kind, source, self.target, self.read_only, self.driver, options, is_cluster, subpath)


def kind_of(key: str) -> Literal["path", "volume"]:
    """Return the noun for the data with this key."""
    return "path" if key.startswith("/") else "volume"


def describe(key: str) -> str:
    """Return a key with its noun, such as ``volume shop_data``."""
    return f"{kind_of(key)} {key}"


def is_within(path: str, folder: str) -> bool:
    """Return whether a path is the folder or is below it. A volume's name is only within itself."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def overlap(key: str, other: str) -> bool:
    """Return :meth:`Mount.overlaps` for the data with these keys."""
    return Mount.of_key(key).overlaps(Mount.of_key(other))


def entries(template: TaskTemplate) -> list[MountEntry]:
    """Return the mounts of a task template as they are declared."""
    return [MountEntry(entry) for entry in template.mount_entries]


def of_template(template: TaskTemplate, service: str = "") -> list[Mount]:
    """Return the mounts of a task template whose sources are known. ``service`` is the name to expand in them."""
    return [entry.for_service(service) for entry in entries(template) if entry.is_known]


def of_service(spec: ServiceSpec) -> list[Mount]:
    """Return the mounts that a service declares, with its name expanded in templates."""
    return of_template(spec.template, spec.name)


def data_of(spec: ServiceSpec, shared: Iterable[str] = ()) -> list[Mount]:
    """Return a service's writable mounts whose data may be stored on one node. For ``shared``, see ``Mount.place``."""
    folders = list(shared)
    return [mount for mount in of_service(spec) if not mount.read_only and mount.place(folders).may_be_local]


def placeholders(specs: Iterable[ServiceSpec]) -> set[str]:
    """Return the keys of the volumes that these services mount, but never write to."""
    users = [spec for spec in specs if any(mount.key == _BACKUP_VOLUME for mount in of_service(spec))]
    is_unused = users and all(any(map(_REMOTE_REPOSITORY.match, spec.template.env)) for spec in users)
    return {_BACKUP_VOLUME} if is_unused else set()


def of_volume(volume: Volume) -> Mount:
    """Return the mount for a volume that a node lists."""
    return Mount(
        "anonymous" if _ANONYMOUS.fullmatch(volume.name) else "named",
        volume.name,
        driver=volume.driver,
        options=tuple(sorted(volume.options.items())),
        swarm_scope=volume.is_swarm_scoped,
    )


def of_container(container: Container, volumes: Iterable[Volume], spec: ServiceSpec | None = None) -> list[Mount]:
    """Return a listed container's mounts. Only its service's ``spec`` tells image volumes from anonymous volumes."""
    by_name = {volume.name: volume for volume in volumes}
    declared = {posixpath.normpath(mount.target) for mount in of_service(spec)} if spec else set()
    found = []
    for entry in container.mounts:
        if volume := entry.volume:
            mount = of_volume(by_name.get(volume.name, volume))
        else:
            mount = Mount("bind" if entry.is_bind else "tmpfs", entry.source)
        if mount.kind == "anonymous" and spec and entry.target not in declared:
            mount = replace(mount, kind="image")
        found.append(replace(mount, target=entry.target, read_only=entry.read_only))
    return sorted(found, key=lambda mount: mount.target)


def expand(source: str, expression: str, value: str) -> str:
    """Replace one template expression, such as ``.Task.Slot``, in a mount's source. An empty value changes nothing."""
    return re.sub(rf"\{{\{{[- ]*{re.escape(expression)}[- ]*\}}\}}", lambda found: value or found[0], source)
