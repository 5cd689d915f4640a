"""The storages of the three hosts: files on ``local``, disk images on ``tank`` (ZFS) and ``local-lvm`` (LVM-thin).

A boot volume is a directory that contains the machine's overlay on the imported image. Its declared size exists only in
the state. Every other disk image is a sparse file.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from proxmox_swarm.lab.network import NFS_SERVER
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.state import HOSTS, Saved, State, Volume
from proxmox_swarm.lab.pve.vms.properties import TIB


@dataclass(frozen=True)
class Definition:
    """The definition of a storage: its type, content types and hosts, and the space that other data uses on it."""

    name: str
    type: str
    content: tuple[str, ...]
    nodes: tuple[str, ...]
    #: The bytes that other data uses, by host.
    taken: Mapping[str, int] = field(default_factory=dict)

    @property
    def shared(self) -> bool:
        """Whether all hosts share the storage's contents."""
        return self.type in _SHARED

    @property
    def is_file_based(self) -> bool:
        """Whether the storage is file-based, with a directory on each host."""
        return self.type in _OF_FILES

    @property
    def path(self) -> str:
        """The directory of a file-based storage on a host."""
        return f"/mnt/pve/{self.name}" if self.shared else "/var/lib/vz"

    def config(self) -> dict[str, Any]:
        """Return the response for ``storage/{storage}``."""
        response: dict[str, Any] = {
            "storage": self.name, "type": self.type, "content": ",".join(self.content), "digest": "0" * 40
        }  # fmt: skip
        match self.type:
            case "dir":
                response["path"] = self.path
            case "nfs":
                response |= {"path": self.path, "server": NFS_SERVER, "export": f"/srv/{self.name}"}
            case "zfspool":
                response |= {"pool": self.name, "sparse": 1, "nodes": ",".join(self.nodes)}
            case "lvmthin":
                response |= {"vgname": "pve", "thinpool": "data"}
        return response


DEFINITIONS = (
    Definition("local", "dir", ("iso", "snippets", "import", "vztmpl"), HOSTS),
    Definition("local-lvm", "lvmthin", ("images",), HOSTS),
    Definition("tank", "zfspool", ("images",), ("pve01", "pve03")),
)
_OF_FILES = {"dir", "nfs", "cifs", "cephfs"}
#: The storage types that are shared without the ``shared`` option (PVE::Storage::Plugin).
_SHARED = {"iscsi", "nfs", "cifs", "rbd", "cephfs", "iscsidirect", "zfs", "drbd", "pbs"}
#: The subdirectory of a ``dir`` storage for each content type.
FOLDERS = {
    "iso": "template/iso",
    "vztmpl": "template/cache",
    "snippets": "snippets",
    "import": "import",
    "backup": "dump",
}
#: The allowed extensions of downloaded files, and the error for other names (PVE::API2::Storage::Status).
_EXTENSIONS = {
    "import": (r"\.(?:ova|qcow2|raw|vmdk)", "invalid filename or wrong extension"),
    "iso": (r"(?i:\.(?:iso|img))", "wrong file extension"),
    "vztmpl": (r"(?i:\.tar\.(?:gz|xz|zst|bz2)|\.tar)", "wrong file extension"),
}
_CAPACITY = 2 * TIB


@dataclass(frozen=True)
class StoredFile:
    """A file on a ``dir`` storage."""

    volid: str
    content: str
    path: Path

    @property
    def format(self) -> str:
        """The file's format, as Proxmox VE names it."""
        if self.content == "snippets":
            return "snippet"
        return {"iso": "iso", "vztmpl": "tgz"}.get(self.content, self.path.suffix.lstrip(".") or "raw")

    def listing(self) -> dict[str, Any]:
        """Return the file's entry for ``storage/{storage}/content``."""
        info, backup = self.path.stat(), re.match(r"vzdump-(qemu)-(\d+)-", self.path.name)
        return {
            "volid": self.volid, "content": self.content, "format": self.format, "size": info.st_size,
            "ctime": int(info.st_mtime), **({"subtype": backup[1], "vmid": int(backup[2])} if backup else {}),
        }  # fmt: skip


class Storages:
    """The storages' contents below one directory: ``<root>/<host>/<storage>/…``."""

    def __init__(self, root: Path, state: State, definitions: Sequence[Definition] = DEFINITIONS) -> None:
        self._root = root
        self._definitions = {definition.name: definition for definition in definitions}
        self.state = state
        #: Returns the storages that a host cannot activate.
        self.offline: Callable[[str], list[str]] = lambda _: []
        self._definitions |= {entry["name"]: Definition(**entry) for entry in state.storages}
        self._trash = root / ".trash"
        shutil.rmtree(self._trash, ignore_errors=True)
        self._trash.mkdir(parents=True, mode=0o700)
        self._remover = ThreadPoolExecutor(1, thread_name_prefix="trash")
        for definition in self._definitions.values():
            self._make_folders(definition)

    def _make_folders(self, definition: Definition) -> None:
        for host in definition.nodes if definition.is_file_based else ():
            for folder in FOLDERS.values():
                (self.path(host, definition.name) / folder).mkdir(parents=True, exist_ok=True, mode=0o700)

    def add(self, definition: Definition) -> None:
        """Add a storage. Raises PveError if its name is in use."""
        if definition.name in self._definitions:
            raise PveError(f"create storage failed: storage ID '{definition.name}' already defined")
        self._definitions[definition.name] = definition
        self.state.storages.append({k: v for k, v in asdict(definition).items() if k != "taken"})
        self._make_folders(definition)

    def _owner_host(self, node: str, storage: str) -> str:
        """Return the host that owns the storage's volumes, or an empty string for a shared storage."""
        return "" if self._definitions[storage].shared else node

    def path(self, node: str, storage: str) -> Path:
        """Return the local directory that represents a storage on a host."""
        return self._root / self._owner_host(node, storage) / storage

    def images(self, node: str, storage: str) -> list[Volume]:
        """Return the disk images of a storage that the host ``node`` can access."""
        return [volume for volume in self.state.volumes if volume.storage == storage and volume.is_on(node)]

    def definition(self, storage: str, node: str | None = None, content: str | None = None) -> Definition:
        """Return a storage's definition. Raises PveError unless it is available on ``node`` and allows ``content``."""
        found = next((d for d in self.all() if d.name == storage), None)
        if found is None:
            raise PveError(f"storage '{storage}' does not exist")
        if node is not None and node not in found.nodes:
            raise PveError(f"storage '{storage}' is not available on node '{node}'")
        if node is not None and storage in self.offline(node):
            raise PveError(not_online(storage))
        if content is not None and content not in found.content:
            raise PveError(f"storage '{storage}' does not support content-type '{content}'")
        return found

    def all(self) -> list[Definition]:
        """Return the current definitions of all storages."""
        changed = self.state.contents
        return [replace(d, content=tuple(changed.get(d.name, d.content))) for d in self._definitions.values()]

    def listed(self, node: str) -> list[Definition]:
        """Return all storages, plus an NFS storage for each unknown name in a ``storage-offline`` fault."""
        injected = dict.fromkeys(name for name in self.offline(node) if name not in self._definitions)
        return [*self.all(), *(Definition(name, "nfs", ("images", "backup"), (node,)) for name in injected)]

    def on(self, node: str) -> list[Definition]:
        """Return the storages that are enabled on a host."""
        return [d for d in self.all() if node in d.nodes]

    def used(self, node: str, storage: str) -> int:
        """Return the number of bytes allocated to the disk images and files of a storage."""
        images = sum(volume.size for volume in self.images(node, storage))
        return images + sum(f.path.stat().st_size for f in self.files(node, storage))

    def usage(self, node: str, storage: str) -> dict[str, int]:
        """Return a storage's ``total``, ``used`` and ``avail`` sizes in bytes."""
        used = self.used(node, storage) + self._definitions[storage].taken.get(node, 0)
        return {"total": _CAPACITY, "used": used, "avail": max(_CAPACITY - used, 0)}

    # -- files -------------------------------------------------------------------------------------------------------

    def files(self, node: str, storage: str) -> Iterator[StoredFile]:
        """Yield the files of a file-based storage."""
        if not self._definitions[storage].is_file_based:
            return
        for content, folder in FOLDERS.items():
            for path in sorted((self.path(node, storage) / folder).iterdir()):
                if path.is_file() and not path.name.startswith("."):
                    yield StoredFile(f"{storage}:{content}/{path.name}", content, path)

    def file(self, node: str, volid: str) -> StoredFile | None:
        """Return the file with the volume id ``volid``, or None if it does not exist."""
        storage = volid.partition(":")[0]
        if storage not in self._definitions:
            return None
        return next((f for f in self.files(node, storage) if f.volid == volid), None)

    def place(self, node: str, storage: str, content: str, name: str) -> Path:
        """Return the path for a new file, with ``name`` normalized as in Proxmox VE. Raises PveError."""
        name = re.sub(r"[^a-zA-Z0-9_.-]", "_", re.split(r"[/\\]", name)[-1])
        extension, message = _EXTENSIONS[content]
        if not re.search(rf".(?:{extension})\Z", name):
            raise parameter_error({"filename": message})
        return self.path(node, storage) / FOLDERS[content] / name

    # -- images ------------------------------------------------------------------------------------------------------

    def volume_path(self, volume: Volume) -> Path:
        """Return the sparse file of a volume, or the directory of a boot volume."""
        return self.path(volume.node, volume.storage) / volume.name

    def allocate(
        self, node: str, storage: str, vmid: int, size: int, image: Path | None = None, suffix: str | None = None
    ) -> Volume:
        """Create a volume of ``size`` bytes for ``vmid``. With ``image``, create a boot volume based on that image."""
        of_files = self.definition(storage, node, "images").is_file_based
        taken = {volume.name for volume in self.images(node, storage)}
        names = (f"vm-{vmid}-{part}" for part in ([suffix] if suffix else (f"disk-{n}" for n in range(1000))))
        if of_files:
            names = (f"{vmid}/{name}.{'qcow2' if suffix == 'cloudinit' else 'raw'}" for name in names)
        name = next(name for name in names if suffix or name not in taken)
        if self.state.volume(node, f"{storage}:{name}"):
            raise PveError(f"volume '{storage}:{name}' already exists")
        volume = Volume(
            self._owner_host(node, storage), storage, name, vmid, size, int(time.time()), str(image) if image else None
        )
        path = self.volume_path(volume)
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._remove(path)
        if image:
            path.mkdir(mode=0o700)
        else:
            with path.open("wb") as stream:
                stream.truncate(size)
            path.chmod(0o600)
        self.state.volumes.append(volume)
        return volume

    def grow(self, volume: Volume, size: int, live: bool) -> None:
        """Grow a volume. With ``live``, the VM that has the data disk attached sees the new size immediately.

        Set ``live`` if the disk is resized through that VM, and not through its holder VM.
        """
        volume.size = size
        path = self.volume_path(volume)
        if path.is_file():
            with path.open("r+b") as stream:
                stream.truncate(size)
            for device in _loop_devices(path) if live else ():
                subprocess.run(["losetup", "--set-capacity", device], check=False, capture_output=True)

    def move(self, volume: Volume, node: str) -> None:
        """Move a volume to the same storage on another host. A running VM is not affected."""
        path = self.volume_path(volume)
        if replica := self.state.volume(node, volume.volid):
            self.free(replica)
        volume.node = node
        target = self.volume_path(volume)
        target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.rename(target)

    def move_to(self, volume: Volume, node: str, storage: str, vmid: int) -> Volume:
        """Move a volume's data to a new volume that ``vmid`` owns, and return it. A running VM is not affected."""
        new = self.allocate(node, storage, vmid, volume.size, Path(volume.image) if volume.image else None)
        source, target = self.volume_path(volume), self.volume_path(new)
        self._remove(target)
        source.rename(target)
        return new

    async def save(self, volume: Volume, live: bool) -> Saved:
        """Copy a volume's data. Set ``live`` if a running machine uses the volume; that copy is not atomic."""
        saved = Saved(name=f".saved/{uuid.uuid4().hex}", size=volume.size, image=volume.image)
        if live:
            await asyncio.to_thread(os.sync)
        await asyncio.to_thread(_copy, self.volume_path(volume), self._root / saved["name"], live)
        return saved

    async def load(self, volume: Volume, saved: Saved) -> None:
        """Replace a volume's data with a saved copy."""
        self._remove(self.volume_path(volume))
        volume.size, volume.image = saved["size"], saved["image"]
        await asyncio.to_thread(_copy, self._root / saved["name"], self.volume_path(volume), False)

    def discard(self, saved: Saved) -> None:
        """Delete a saved copy."""
        self._remove(self._root / saved["name"])

    def free(self, volume: Volume) -> None:
        """Delete a volume with its data and its snapshots (LvmThinPlugin::free_image)."""
        for saved in volume.snapshots.values():
            self.discard(saved)
        self._remove(self.volume_path(volume))
        self.state.volumes.remove(volume)

    def wipe(self, node: str) -> None:
        """Delete the contents of a host's local storages."""
        for volume in [v for v in self.state.volumes if v.node == node]:
            self.free(volume)
        for found in (found for found in self.on(node) if not found.shared):
            for file in list(self.files(node, found.name)):
                file.path.unlink()

    def owned_by(self, node: str, vmid: int) -> list[Volume]:
        """Return the volumes named after a VM. Proxmox VE treats the VM as their owner, whichever VM uses them."""
        return [v for v in self.state.volumes if v.is_on(node) and v.vmid == vmid]

    def _remove(self, path: Path) -> None:
        """Remove a path. A directory can contain thousands of files, so it is renamed and deleted in the background."""
        if path.is_dir() and not path.is_symlink():
            trashed = self._trash / uuid.uuid4().hex
            path.rename(trashed)
            self._remover.submit(shutil.rmtree, trashed, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)

    def close(self) -> None:
        """Wait for the background deletions to finish."""
        self._remover.shutdown()


def not_online(storage: str) -> str:
    """Return the error message for a storage whose server is unreachable (PVE::Storage::activate_storage)."""
    return f"storage '{storage}' is not online"


def _copy(source: Path, target: Path, live: bool) -> None:
    target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    command = ["cp", "--archive", "--one-file-system", "--no-target-directory", str(source), str(target)]
    done = subprocess.run(command, check=False, capture_output=True, text=True, env={**os.environ, "LC_ALL": "C"})
    # A running machine deletes files while they are copied.
    errors = [line for line in done.stderr.splitlines() if not (live and line.endswith("No such file or directory"))]
    if errors:
        raise PveError(errors[0])


def _loop_devices(path: Path) -> list[str]:
    listed = subprocess.run(
        ["losetup", "--noheadings", "--output", "NAME", "--associated", str(path)],
        check=False, capture_output=True, text=True,
    )  # fmt: skip
    return listed.stdout.split()
