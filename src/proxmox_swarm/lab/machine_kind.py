"""What a lab's VMs are: containers on this machine's kernel, containers on a kernel of their own, or real VMs."""

import json

from proxmox_swarm.lab.errors import LabError
from proxmox_swarm.lab.paths import Paths, write

CONTAINERS, FULL_KERNEL, QEMU = "containers", "full", "qemu"
_DESCRIPTIONS = {CONTAINERS: "containers", FULL_KERNEL: "containers on a kernel of their own", QEMU: "real VMs"}


def current(paths: Paths) -> str:
    """The kind of machines that this lab has."""
    return paths.machine_kind.read_text().strip() if paths.machine_kind.exists() else CONTAINERS


def requested(machines: str | None, kernel: str | None) -> str | None:
    """The kind that the options ``--machines`` and ``--kernel`` select, if any. Raises `LabError`."""
    if machines not in (None, CONTAINERS, QEMU):
        raise LabError(f"the lab has no machines of kind '{machines}': choose `{CONTAINERS}` or `{QEMU}`")
    if kernel not in (None, FULL_KERNEL):
        raise LabError(f"there is no kernel '{kernel}' for the lab: it is `{FULL_KERNEL}`, or this machine's own")
    return QEMU if machines == QEMU else kernel or machines  # a real VM has a full kernel


def resolve(paths: Paths, wanted: str | None, *, runs: bool) -> str:
    """The kind that the lab is to have. One that runs or has machines keeps its kind. Raises `LabError`."""
    if not runs and not _has_machines(paths):
        return wanted or CONTAINERS
    kind = current(paths)
    if wanted not in (None, kind):
        raise LabError(f"this lab's machines are {_DESCRIPTIONS[kind]}: end it first with `make down`, then try again")
    return kind


def store(paths: Paths, kind: str) -> None:
    """Record the kind for the daemon."""
    if kind == CONTAINERS:
        paths.machine_kind.unlink(missing_ok=True)
    else:
        write(paths.machine_kind, f"{kind}\n")


def _has_machines(paths: Paths) -> bool:
    try:
        return bool(json.loads((paths.pve / "state.json").read_text())["vms"])
    except FileNotFoundError:
        return False
    except ValueError:
        return True  # cannot be read: nothing is changed, and the daemon says what is wrong with it
