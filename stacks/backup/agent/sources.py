"""Find the services' data on this node. A worker cannot read services, so the containers of their tasks decide."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import variables

LABEL = "proxmox-swarm.backup"
SERVICE = "com.docker.swarm.service.name"
STACK = "com.docker.stack.namespace"
#: The data folders of the images that get a recipe without a label.
RECIPES = {
    "postgres": ("/var/lib/postgresql/data", "/var/lib/postgresql"),
    "mariadb": ("/var/lib/mysql",),
    "mysql": ("/var/lib/mysql",),
}
#: These three follow the model of proxmox-swarm, so that `volumes` and the backups mean the same data.
SYSTEM_PATHS = {
    *("/", "/etc", "/var/log", "/var/log/journal", "/var/lib/docker", "/var/lib/docker/volumes"),
    *(f"/etc/{name}" for name in ("localtime", "timezone", "hostname", "hosts", "resolv.conf", "machine-id")),
    *(f"/etc/{name}" for name in ("os-release", "passwd", "group", "ssl/certs")),
}
SYSTEM_TREES = ("/run", "/var/run", "/dev", "/proc", "/sys", "/lib/modules", "/var/lib/docker/containers")
NOT_LOCAL = {
    *("nfs", "nfs4", "cifs", "smb3", "ceph", "ceph-fuse", "glusterfs", "gfs2", "ocfs2", "lustre", "beegfs", "davfs"),
    *("sshfs", "rclone", "s3fs", "juicefs", "seaweedfs", "mfs", "moosefs", "tmpfs", "ramfs"),
}
#: Anonymous volumes, and the copies that a move or a restore prepares or sets aside.
TEMPORARY = re.compile(r"^[0-9a-f]{64}$|\.proxmox-swarm-arriving|\.before-(move|restore)-\d{8}-\d{6}$")


class Failure(Exception):
    """A step has failed. The message is the reason."""


def output(*argv: str) -> str:
    """Return the output of a command on the node. Raises Failure."""
    done = subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode:
        raise Failure(f"{' '.join(argv[:2])}: {done.stderr.strip()}")
    return done.stdout.strip()


@dataclass
class User:
    """A task's container that mounts the data at ``target``. ``method`` is copy, pause, skip, dump or a recipe."""

    id: str
    labels: dict[str, str]
    running: bool
    target: str
    method: str


@dataclass
class Source:
    """A volume or a bind-mounted path. ``key`` is its name in proxmox-swarm, and ``path`` has no symbolic links."""

    key: str
    path: Path
    stack: str = ""
    users: list[User] = field(default_factory=list)
    #: Whether it is a volume whose device is mounted at ``path`` only while a container uses it.
    on_device: bool = False
    #: The volumes that bind this path.
    aliases: set[str] = field(default_factory=set)
    #: Whether the variables or a label exclude the data.
    is_excluded: bool = False

    @property
    def running(self) -> list[User]:
        """The containers that may write to the data now."""
        return [user for user in self.users if user.running]

    def why_skipped(self) -> str:
        """Return why there is nothing to back up, or ""."""
        # The agent never mounts a device, because another node may have mounted the same one.
        if self.on_device and self.path not in file_systems():
            return "not mounted"
        return "" if (any(self.path.iterdir()) if self.path.is_dir() else self.path.stat().st_size) else "empty"

    def identity(self) -> str:
        """Return the time of creation and the inode. They change if the data is created again."""
        return output("stat", "--format=%W-%i", str(self.path))

    def foreign(self) -> set[Path]:
        """Return the mount points of file servers below the data."""
        return {point for point, kind in file_systems().items() if kind in NOT_LOCAL and self.path in point.parents}


@dataclass
class Found:
    """The data on this node, and the entries of each variable that match none of it."""

    sources: list[Source]
    unmatched: dict[str, list[str]]


def file_systems() -> dict[Path, str]:
    """Return the type of file system at each mount point."""
    rows = (line.split(" ") for line in Path("/proc/self/mounts").read_text(errors="surrogateescape").splitlines())
    return {Path(re.sub(r"\\([0-7]{3})", lambda c: chr(int(c[1], 8)), r[1])): r[2].removeprefix("fuse.") for r in rows}


def is_local(path: str) -> bool:
    """Return whether a path is on a disk. The path is not accessed, because a file server that is down would block."""
    table = file_systems()
    return next((table[one] for one in (Path(path), *Path(path).parents) if one in table), "") not in NOT_LOCAL


def find(remembered: Iterable[str]) -> Found:
    """Return the data of Docker stacks and tasks. ``remembered`` are the keys of data that a task used earlier."""
    volumes = {volume["Name"]: volume for volume in _inspect("volume")}
    found: dict[str, Source] = {}

    def add(name: str) -> Source | None:
        source = _of_volume(volumes[name]) if name in volumes else _of_path(name)
        if source is None or TEMPORARY.search(source.key):
            return None
        found.setdefault(source.key, source).aliases |= {name} & volumes.keys()
        return found[source.key]

    own, own_stack, services = set[str](), None, set[str]()
    for container in _inspect("container", "--all", f"--filter=label={SERVICE}"):
        labels = container["Config"]["Labels"]
        services.add(labels[SERVICE])
        mounts = [(mount, mount.get("Name") or mount["Source"]) for mount in container["Mounts"] if mount["RW"]]
        data = {mount["Destination"]: source for mount, name in mounts if (source := add(name))}
        if labels[SERVICE] == os.environ["SERVICE"]:  # its only data is the repository
            own, own_stack = own | {source.key for source in data.values()}, labels.get(STACK)
        for target, source in data.items():
            method = method_of(container, target, list(data))
            source.users.append(User(container["Id"], labels, container["State"]["Running"], target, method))
    # The unused volumes of the agent's own stack are former places of the repository.
    in_stacks = [name for name, one in volumes.items() if (one["Labels"] or {}).get(STACK) not in (None, own_stack)]
    for name in (*remembered, *in_stacks):
        add(name)
    # A path that no service uses is known only from the variable, and may have a comma in its name.
    written = filter(_of_path, os.environ["BACKUP_VOLUMES"].split())
    wanted = variables.entries("BACKUP_VOLUMES", [*found, *volumes, *written])
    for name in (*volumes, *wanted):
        if variables.matches([name], wanted):
            add(name)
    return _select([source for key, source in sorted(found.items()) if key not in own], wanted, services)


def _select(sources: list[Source], wanted: list[str], services: set[str]) -> Found:
    data = {name for source in sources for name in (source.key, *source.aliases)}
    unwanted = variables.entries("BACKUP_EXCLUDE", data | services)
    for source in sources:
        names, used_by = [source.key, *source.aliases], [user.labels[SERVICE] for user in source.users]
        source.is_excluded = (
            (bool(wanted) and not variables.matches(names, wanted))
            or variables.matches([*names, *used_by], [*unwanted, *variables.entries("ALWAYS_EXCLUDE")])
            or any(user.method == "skip" for user in source.running or source.users[:1])
        )
    unmatched = {
        "BACKUP_VOLUMES": [entry for entry in wanted if not variables.matches(data, [entry])],
        "BACKUP_EXCLUDE": [entry for entry in unwanted if not variables.matches(data | services, [entry])],
    }
    return Found(sources, unmatched)


def method_of(container: dict[str, Any], target: str, targets: list[str]) -> str:
    """Return how to back up one of a container's mounts. A dump replaces only the mount that has the database."""
    config = container["Config"]
    labels, image = config["Labels"], re.split("[:@]", config["Image"].partition("@")[0].rpartition("/")[2])[0]
    method: str = labels.get(LABEL) or ("dump" if f"{LABEL}.dump" in labels else image if image in RECIPES else "copy")
    if method not in (*RECIPES, "dump"):
        return method
    env = dict(entry.partition("=")[::2] for entry in config["Env"] or ())
    folder = labels.get(f"{LABEL}.path") or targets[0]
    if method in RECIPES and f"{LABEL}.path" not in labels:
        database = Path((method == "postgres" and env.get("PGDATA")) or RECIPES[method][0])
        points = [one["Destination"] for one in container["Mounts"]]
        folder = max(filter(database.is_relative_to, points), key=len, default="")
        if LABEL not in labels and folder not in (str(database), *RECIPES[method]):
            return "copy"  # The mount may have other files too.
    declared = container["HostConfig"].get("Mounts") or ()
    is_part = any(one["Target"] == target and one.get("VolumeOptions", {}).get("Subpath") for one in declared)
    return method if target == os.path.normpath(folder) and not is_part else "copy"


def _of_volume(volume: dict[str, Any]) -> Source | None:
    options = volume["Options"] or {}
    kind, device = options.get("type", ""), options.get("device", "")
    if volume["Driver"] != "local":
        return None
    if device and {"bind", "rbind"} & {*options.get("o", "").split(",")}:
        return _of_path(f"/{device}")
    if kind.removeprefix("fuse.") in NOT_LOCAL:
        return None
    stack = (volume["Labels"] or {}).get(STACK, "")
    return Source(volume["Name"], Path(volume["Mountpoint"]).resolve(), stack, on_device=bool(kind or device))


def _of_path(name: str) -> Source | None:
    path = Path(key := variables.normalized(name))
    in_tree = any(map(path.is_relative_to, SYSTEM_TREES)) and not path.is_relative_to("/run/media")
    if not path.is_absolute() or key in SYSTEM_PATHS or in_tree or not is_local(key):
        return None
    path = path.resolve()
    return Source(key, path) if is_local(str(path)) and path.exists() else None


def _inspect(kind: str, *filters: str) -> list[dict[str, Any]]:
    if not (names := output("docker", kind, "ls", "--quiet", *filters).split()):
        return []
    # If an object was removed meanwhile, the command fails but prints the others.
    done = subprocess.run(["docker", kind, "inspect", *names], capture_output=True, timeout=120, check=False)
    return list(json.loads(done.stdout))
