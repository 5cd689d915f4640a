"""Decide whether a mount with a relative path is data on a node, or files of the project.

Docker Compose creates a missing folder such as ``./data``. Here it becomes a named volume, which gets a home like any other.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from proxmox_swarm.compose import project_folders
from proxmox_swarm.compose.document import Items, Node, Scalar, Table, listed
from proxmox_swarm.compose.project_files import PROJECT_ROOT
from proxmox_swarm.compose.resolve.long_form import ProjectPath
from proxmox_swarm.compose.translate.translation import Folder, Translation

#: The end of a file's name. Docker Compose would create a folder for a missing file, which is never what was meant.
_FILE_NAME = re.compile(
    r"(?:[^/]\.(?:cfg|cnf|conf|config|crt|css|db|html|ini|js|json|key|log|pem|php|properties|py|sh|sock|sql|sqlite3?|"
    r"toml|txt|xml|ya?ml)|\.env|htaccess|passwd|/[A-Z]\w+file|/id_(?:rsa|ecdsa|ed25519))$"
)


def translate(tree: Table, work: Translation) -> Table:
    """Return the file with volumes for data folders, and with the project's other paths below ``PROJECT_ROOT``."""
    work.folders += _folders(tree, work)
    base, report = work.sources.base, work.report
    data = {Path(os.path.normpath(base / folder.path)): folder for folder in work.folders if folder.is_data}
    for path, folder in data.items():
        report.note(
            folder.place, f"{folder.path} becomes the volume {report.stack}_{folder.volume}, stored on one node"
        )
        for outer in (data[parent] for parent in path.parents if parent in data):
            report.warn(
                folder.place,
                f"{folder.path} and {outer.path} become separate volumes, so {outer.target} in {outer.service} does not "
                "contain the inner folder. If it must, use absolute paths on a node for both",
            )
    volumes = {folder.volume: Table({}, folder.place) for folder in data.values()}
    tree = tree.with_tables("volumes", volumes | tree.table("volumes").entries)
    around = {parent: folder for path, folder in data.items() for parent in path.parents}
    _check_declarations(tree, data, work)

    def convert(mount: Node) -> Node:
        if not isinstance(mount, Table) or not isinstance(source := mount.entries.get("source"), ProjectPath):
            return mount
        if folder := data.get(Path(source.text)):
            return mount.without("bind").updated(Table.of(source.place, type="volume", source=folder.volume).entries)
        outer = (data[parent] for parent in Path(source.text).parents if parent in data)
        if folder := next(outer, around.get(Path(source.text))):
            report.warn(
                source.place,
                f"{mount.text('target')} is copied from the project, so it lacks what {folder.service} writes to "
                f"{folder.path}. To share that data, mount {folder.path} itself",
            )
        return mount.updated({"source": Scalar(f"{PROJECT_ROOT}{source.text}", source.place)})

    def with_mounts(service: Table) -> Table:
        if not isinstance(mounts := service.entries.get("volumes"), Items):
            return service
        return service.updated({"volumes": Items([convert(mount) for mount in mounts.items], mounts.place)})

    return tree.map_tables("services", with_mounts)


def _check_declarations(tree: Table, data: Mapping[Path, Folder], work: Translation) -> None:
    report, setting = work.report, f"stacks.{work.report.stack}.dataFolders"
    for written in work.sources.data_folders:
        path = Path(os.path.normpath(work.sources.base / written))
        if path not in data:
            report.warn(tree.place, f"no service mounts {written}; correct or remove it in {setting}")
        elif os.path.isfile(path):  # noqa: PTH113 - never raises
            hint = f"Remove it from {setting}. If the service writes to it, mount its folder instead."
            report.refuse(data[path].place, f"{written} is a file, so it cannot be a data folder", hint)
    for _, volume in tree.tables("volumes") if work.sources.as_compose else ():
        options = volume.table("driver_opts")
        if "bind" in options.text("o") and options.text("device")[:1] not in ("", "/"):
            hint = "Use an absolute path on a node, or remove driver_opts to get an ordinary volume."
            report.refuse(options.entries["device"].place, "the volume's device is a relative path", hint)


def _folders(tree: Table, work: Translation) -> Iterator[Folder]:
    sources = work.sources
    declared = {os.path.normpath(sources.base / folder) for folder in sources.data_folders}
    for name, service in tree.tables("services"):
        for mount in listed(service.entries.get("volumes")):
            if not isinstance(mount, Table) or not isinstance(source := mount.entries.get("source"), ProjectPath):
                continue
            is_listed, target = source.text in declared, mount.text("target")
            has_files = project_folders.has_files(Path(source.text), [".gitignore"] if sources.as_compose else [])
            is_folder = os.path.isdir(source.text) or (  # noqa: PTH112 - never raises
                not has_files
                and mount.table("bind").flag("create_host_path", default=True)
                and not (_FILE_NAME.search(source.text) or _FILE_NAME.search(target))
            )
            if is_listed or (is_folder and not mount.flag("read_only") and (has_files or sources.read_as != "stack")):
                path = os.path.relpath(source.text, sources.base)
                shown = path if path.partition("/")[0] in (".", "..") else f"./{path}"
                service_name = f"{work.report.stack}_{name}"
                yield Folder(service_name, mount.place, shown, target, _volume(path), has_files, is_listed)


def _volume(path: str) -> str:
    """Return the volume's key, which differs for each path. Changing this rule would separate services from their data."""
    words = re.findall(r"[A-Za-z0-9_-]+", path)
    if tuple(words) != PurePosixPath(path).parts or len(path) > 100:
        words = [*re.findall(r"[A-Za-z0-9_-]+", path[-100:]), hashlib.sha256(os.fsencode(path)).hexdigest()[:8]]
    return ".".join(["dir", *words])
