"""Convert files that a Compose file mounts by a relative path to configs.

``docker stack deploy`` alone would send only the path, so every node would need a copy of the folder. A config is available
read-only on any node, and changing the file updates the service.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path, PurePosixPath

from proxmox_swarm.compose import project_folders
from proxmox_swarm.compose.project_folders import TOO_LARGE, ProjectMount
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import STACK

#: The size in bytes at which the engine starts to reject a config (swarmkit manager/controlapi/config.go).
MAX_SIZE = 1000 * 1024
#: The maximum length of a config's name without its version suffix.
MAX_NAME = 51
#: The prefix that marks a path of the project on its way through the Docker CLI, as opposed to a path on the nodes.
PROJECT_ROOT = Path("/.proxmox-swarm-project")


@dataclass(frozen=True)
class Content:
    """The content of a stack's secret or config, with its labels."""

    data: bytes = field(repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    templating: str | None = None


def _raise(_target: str, error: StackUnreadable) -> None:
    raise error


def convert_mounts(
    stack: str,
    service: str,
    spec: Json,
    *,
    root: Path = PROJECT_ROOT,
    base: Path,
    project: Path | None = None,
    warn: Callable[[str, str], object] = lambda *_: None,
    refuse: Callable[[str, StackUnreadable], None] = _raise,
) -> dict[str, Content]:
    """Replace a service's bind mounts below ``root`` with configs, in place. Return the configs by name.

    ``root`` replaces ``/`` in paths that are relative in the Compose file, and ``base`` is the file's folder. Symbolic links
    may point into ``base`` and ``project``. ``warn`` receives the target and each difference from a bind mount.
    ``refuse`` receives
    the target and the error of each mount that cannot be copied; by default it raises the error.
    """
    container = spec["TaskTemplate"]["ContainerSpec"]
    kept, mounted = [], []
    for mount in mounts.entries(ServiceSpec(spec).template):
        source = Path(mount.source)
        if mount.type == "bind" and source.is_relative_to(root):
            mounted.append(_mounted(service, mount, Path("/") / source.relative_to(root), base, project or base))
        else:
            kept.append(mount)
    if not mounted:
        return {}
    try:
        choice = project_folders.choice_of(service, ServiceSpec(spec))
    except StackUnreadable as error:
        refuse("", error)
        choice = None
    configs, contents = list(container.get("Configs") or ()), dict[str, Content]()
    # A config or mount with its own target takes precedence over a mounted folder's file at the same path.
    placed = {PurePosixPath("/", config["File"]["Name"]) for config in configs if config.get("File")}
    placed |= {entry.target for entry in mounted}
    for entry in mounted:
        try:
            files = entry.files(partial(warn, str(entry.target)))
            exact = choice == "exact" and entry.real.is_dir()
            hiding = placed | {PurePosixPath(mount.target) for mount in kept} if exact else placed
            for file, target in files:
                within = {target, *(target.parents if exact else ())} - {entry.target, *entry.target.parents}
                if not hiding.isdisjoint(within):
                    continue
                name = _name(stack, os.path.relpath(file, base))
                contents[name] = _content(stack, entry, file)
                mode = 0o555 if os.access(file, os.X_OK) and file.stat().st_mode & 0o100 else 0o444
                file_target = {"Name": str(target), "UID": "0", "GID": "0", "Mode": mode}
                configs.append({"ConfigName": name, "File": file_target})
        except StackUnreadable as error:
            refuse(str(entry.target), error)
            continue
        if exact and str(entry.target) not in {mount.target for mount in kept}:
            kept.append(mounts.MountEntry(project_folders.hiding_mount(entry)))
        for difference in project_folders.differences(entry, choice):
            warn(str(entry.target), difference)
    container["Configs"] = configs
    container["Mounts"] = [mount.raw for mount in kept]
    return contents


def _mounted(service: str, mount: mounts.MountEntry, real: Path, base: Path, project: Path) -> ProjectMount:
    written = os.path.relpath(real, base)
    return ProjectMount(
        service,
        real,
        written if written.startswith(".") else f"./{written}",
        PurePosixPath(mount.target),
        read_only=mount.read_only,
        project=(base, base.resolve(), project.absolute(), project.resolve()),
    )


def _content(stack: str, mounted: ProjectMount, file: Path) -> Content:
    try:
        if (size := file.stat().st_size) >= MAX_SIZE:
            raise mounted.refused(file, f"the file has {size} bytes, but a config must be below {MAX_SIZE}", TOO_LARGE)
        data = file.read_bytes()
    except OSError as error:
        raise mounted.refused(file, error.strerror or str(error), "Make the file readable, then run again.") from error
    if not data:  # The engine rejects an empty config, but accepts a template that renders as empty.
        return Content(b'{{""}}', {STACK: stack}, "golang")
    return Content(data, {STACK: stack})


def _name(stack: str, relative: str) -> str:
    """Return a readable config name that is unique for each path."""
    name = f"{stack}_{re.sub(r'[^A-Za-z0-9_.-]+', '-', relative).strip('-.')}"
    exact = name == f"{stack}_{relative}"
    if exact and len(name) <= MAX_NAME:
        return name
    return f"{name[: MAX_NAME - 7]}-{hashlib.sha256(relative.encode()).hexdigest()[:6]}"
