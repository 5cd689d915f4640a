"""Endpoints of a host's storages: what is on them, getting files onto them."""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
from pathlib import Path
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, is_in_use, route
from proxmox_swarm.lab.pve.errors import PveError, TaskError, parameter_error
from proxmox_swarm.lab.pve.storage.storages import Definition
from proxmox_swarm.lab.pve.tasks import Task

_NODE = "/nodes/{node}"
_STORAGE = f"{_NODE}/storage/{{storage}}"
#: Listed whichever VM is asked for (PVE::Storage::Plugin::list_volumes).
_ANY_OWNER = ("import", "snippets")


async def activate(pve: Pve, node: str, storage: str) -> bool:
    """Whether a host can activate a storage. Finding out that it cannot takes time (NFSPlugin::check_connection)."""
    rules = [rule for rule in pve.faults.active("storage-offline", node) if rule.value == storage]
    if rules:
        await asyncio.sleep(rules[-1].seconds)
    return not rules


async def _status(pve: Pve, node: str, found: Definition) -> dict[str, Any]:
    """A storage that is not for this host is listed like one that is disabled (PVE::Storage::storage_info)."""
    enabled = node in found.nodes
    active = enabled and await activate(pve, node, found.name)
    return {
        "type": found.type, "content": ",".join(found.content), "active": int(active), "enabled": int(enabled),
        "shared": int(found.shared),
        **(pve.storages.usage(node, found.name) if active else {"total": 0, "used": 0, "avail": 0}),
    }  # fmt: skip


def may_see(pve: Pve, who: str, storage: str) -> bool:
    """Whether lists show a storage to a user."""
    return pve.access.may(who, f"/storage/{storage}", ["Datastore.Audit", "Datastore.AllocateSpace"], one=True)


@route("GET", f"{_NODE}/storage")
async def index(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All storages as a host has them, or its own that hold ``content``.

    The host tries each of them, also those that the caller may not see or did not ask for (PVE::API2::Storage::Status).
    """
    wanted = {c for c in str(call.get("content", "")).split(",") if c}
    answer = []
    for found in pve.storages.listed(call.node):
        if wanted and not (wanted & set(found.content) and call.node in found.nodes):
            continue
        line = {"storage": found.name, **await _status(pve, call.node, found)}
        if call.get("storage") in (None, found.name) and may_see(pve, call.user, found.name):
            answer.append({**line, "used_fraction": line["used"] / line["total"]} if line["total"] else line)
    return answer


@route("GET", f"{_STORAGE}/status")
async def status(pve: Pve, call: Call) -> dict[str, Any]:
    """How full a storage is, and whether it is active."""
    for found in pve.storages.listed(call.node):
        if found.name == call["storage"]:
            return await _status(pve, call.node, found)
    raise parameter_error({"storage": "No such storage."})


@route("GET", f"{_STORAGE}/content")
async def content(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """The files and images of a storage, by type or owner if asked."""
    node, name = call.node, call["storage"]
    pve.storages.definition(name, node)
    lines: list[dict[str, Any]] = [f.listing() for f in pve.storages.files(node, name)]
    lines += [
        {"volid": v.volid, "content": "images", "format": v.format, "size": v.size, "ctime": v.ctime, "vmid": v.vmid}
        for v in pve.storages.images(node, name)
    ]
    wanted, owner = call.get("content"), call.get("vmid")
    lines = [line for line in lines if owner in (None, line.get("vmid")) or line["content"] in _ANY_OWNER]
    return [line for line in lines if wanted in (None, line["content"])]


def _volid(call: Call) -> str:
    volume = str(call["volume"])
    return volume if ":" in volume else f"{call['storage']}:{volume}"


def _require_access(pve: Pve, call: Call, volid: str) -> None:
    """Who may look at a volume: a disk takes the right to see its storage and to change its owner (check_volume_access)."""
    storage, image = f"/storage/{call['storage']}", pve.state.volume(call.node, volid)
    if pve.access.may(call.user, storage, ["Datastore.Allocate"]):
        return
    if image:
        pve.access.require(call.user, storage, "Datastore.Audit")
        pve.access.require(call.user, f"/vms/{image.vmid}", "VM.Config.Disk")
    elif re.search(":(iso|vztmpl|import)/", volid):
        pve.access.require(call.user, storage, "Datastore.AllocateSpace", "Datastore.Audit", one=True)
    else:
        raise PveError(f"missing privileges to access {volid}")


@route("GET", f"{_STORAGE}/content/{{volume}}")
async def volume(pve: Pve, call: Call) -> dict[str, Any]:
    """One file or image."""
    pve.storages.definition(call["storage"], call.node)
    volid = _volid(call)
    _require_access(pve, call, volid)
    if found := pve.state.volume(call.node, volid):
        path = str(pve.storages.volume_path(found))
        return {"path": path, "format": found.format, "size": found.size, "used": found.size}
    if file := pve.storages.file(call.node, volid):
        size = file.path.stat().st_size
        return {
            "path": f"{pve.storages.definition(call['storage']).path}/{file.content}/{file.path.name}",
            "format": file.format,
            "size": size,
            "used": size,
        }
    raise PveError(f"volume '{volid}' does not exist")


@route("DELETE", f"{_STORAGE}/content/{{volume}}")
async def delete(pve: Pve, call: Call) -> str:
    """Remove a file or image. A file that is not there is only a warning (PVE::Storage::Plugin::free_image)."""
    storage = pve.storages.definition(call["storage"], call.node)
    volid = _volid(call)

    async def work(task: Task) -> None:
        if found := pve.state.volume(call.node, volid):
            if is_in_use(pve, found) and "/" not in found.name:  # a file goes all the same
                raise TaskError(f"cannot destroy '{found.storage}/{found.name}': dataset is busy")
            pve.storages.free(found)
            pve.state.save()
        elif file := pve.storages.file(call.node, volid):
            file.path.unlink()
        elif storage.of_files:
            task.log(f"disk image '{volid}' does not exist")
        else:
            raise TaskError(f"volume '{volid}' does not exist")
        task.log(f"Removed volume '{volid}'")

    image = pve.state.volume(call.node, volid)
    owner = f"{image.vmid}@" if image else ""
    return await pve.tasks.start(call.node, "imgdel", f"{owner}{call['storage']}", call.user, work)


@route("GET", f"{_NODE}/query-url-metadata")
async def url_metadata(pve: Pve, call: Call) -> dict[str, Any]:
    """Name and size of the file behind a URL. Only what the lab itself serves can be reached."""
    found = pve.downloads.get(call["url"])
    if found is None:
        raise PveError(f"invalid server response: '500 Can't connect to {call['url']} (Name or service not known)'")
    return {"filename": found.path.name, "mimetype": "application/octet-stream", "size": found.path.stat().st_size}


@route("POST", f"{_STORAGE}/download-url")
async def download(pve: Pve, call: Call) -> str:
    """Fetch a file onto a storage. The lab links the image it serves instead of copying it."""
    node, kind, name = call.node, call["content"], str(call["filename"])
    storage = pve.storages.definition(call["storage"], node)
    if not storage.of_files:
        raise PveError(f"can't upload to storage type '{storage.type}', not a file based storage!")
    if kind not in storage.content:
        raise PveError(f"storage '{storage.name}' is not configured for content-type '{kind}'")
    target = pve.storages.place(node, storage.name, kind, name)

    async def work(task: Task) -> None:
        task.log(f"downloading {call['url']} to {target.name}")
        wanted, algorithm = str(call.get("checksum", "")).lower(), str(call.get("checksum-algorithm", "sha512"))
        if target.exists():
            if not wanted:
                raise TaskError(f"refusing to override existing file '/var/lib/vz/{kind}/{target.name}'")
            if (got := await _checksum(pve, target, algorithm)) != wanted:
                raise TaskError(f"checksum mismatch: got '{got}' != expect '{wanted}', aborting")
            return
        source = pve.downloads.get(call["url"])
        if source is None:
            raise TaskError(f"download failed: unable to resolve host address of '{call['url']}'")
        if wanted and (got := await _checksum(pve, source.path, algorithm)) != wanted:
            raise TaskError(f"checksum mismatch: got '{got}' != expect '{wanted}'")
        link(source.path, target)
        task.log(f"download of '{call['url']}' to '{name}' finished")

    return await pve.tasks.start(node, "download", name, call.user, work)


async def _checksum(pve: Pve, path: Path, algorithm: str) -> str:
    """The digest of a file; of those that the lab serves it is known."""

    def compute() -> str:
        known = next((d.sha512 for d in pve.downloads.values() if d.path.resolve() == path.resolve()), None)
        if known and algorithm == "sha512":
            return known
        with path.open("rb") as stream:
            return hashlib.file_digest(stream, algorithm).hexdigest()

    return await asyncio.to_thread(compute)


def link(source: Path, target: Path) -> None:
    """Make ``target`` a name of the file ``source``, in one step."""
    temporary = target.with_name(f".{target.name}.{os.getpid()}")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(source.resolve())
    temporary.replace(target)
