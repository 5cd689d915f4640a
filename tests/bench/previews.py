"""What a preview costs: beside an empty program, and with many nodes."""

from __future__ import annotations

import argparse
import shutil
import time
from pathlib import Path

from tests.bench import stack, times
from tests.lab.project import Project

ALLOWED, OVER_EMPTY = 1.2, 1.5
SIZES = {7: None, 30: stack.thirty()}
BARE = """
import pulumi
import pulumi_proxmoxve as pve

provider = pve.Provider("pve", endpoint="https://192.168.2.11:8006")
for vm_id in range({count}000, {count}000 + {count}):
    pve.VmLegacy(
        f"vm{{vm_id}}", node_name="pve01", vm_id=vm_id, started=False, cdrom=dict(file_id="none"), cpu=dict(cores=1),
        memory=dict(dedicated=64), operating_system=dict(type="l26"), scsi_hardware="virtio-scsi-single",
        disks=[dict(interface="scsi0", datastore_id="tank", size=1)],
        opts=pulumi.ResourceOptions(provider=provider, ignore_changes=["disks[0].speed"]),
    )
"""


def main(given: argparse.Namespace) -> None:
    """Preview of a stack of 30 nodes against one of 7.

    Of an empty state, so that every resource is there to be checked and shown, and no machine is needed.
    """
    with times.project() as project:
        project.run("lab", "up")
        # From a folder with no stack file: the CLI would write the salt of its encryption into it.
        bare = project.folder / "bare"
        bare.mkdir()
        shutil.copy(project.project / "Pulumi.yaml", bare)
        project.pulumi("stack", "init", "lab", "--no-select", "--cwd", str(bare))
        found: dict[int, list[float]] = {size: [] for size in SIZES}
        for _ in range(given.rounds):
            for size, nodes in SIZES.items():
                project.declare(**({"nodes": nodes} if nodes else {}))
                found[size].append(_timed(project, size))
    for size, values in found.items():
        print(f"   {size:2} nodes: {times.told(values)}")
    print(times.ratio("30/7", found[30], found[7], ALLOWED))


def unchanged(given: argparse.Namespace) -> None:
    """Preview without changes, of seven nodes that run, against that of a Pulumi program which declares nothing.

    Bare VMs, with no code of ours, show how much of it is the provider's own.
    """
    with times.project() as project:
        project.make("up")
        folders = {"ours": project.project, "empty": _other(project, "empty", "import pulumi\n")}
        for size in SIZES:
            folders[f"{size} VMs"] = _other(project, f"vms{size}", BARE.format(count=size))
        found: dict[str, list[float]] = {name: [] for name in folders}
        for _ in range(given.rounds):
            for name, folder in folders.items():
                begun = time.monotonic()
                steps = project.steps("--cwd", str(folder))
                found[name].append(time.monotonic() - begun)
                assert steps == {}, steps
    for name, values in found.items():
        print(f"   {name:6}: {times.told(values)}")
    for above, below, aim in (
        ("ours", "empty", OVER_EMPTY),
        ("7 VMs", "empty", OVER_EMPTY),
        ("30 VMs", "7 VMs", ALLOWED),
    ):
        print(times.ratio(f"{above}/{below}", found[above], found[below], aim))


def _other(project: Project, name: str, program: str) -> Path:
    """The folder of another program in the same lab, after its `up`."""
    folder = project.folder / name
    folder.mkdir()
    (folder / "Pulumi.yaml").write_text(f"name: {name}\nruntime: {{name: python, options: {{virtualenv: .venv}}}}\n")
    (folder / "__main__.py").write_text(program)
    (folder / ".venv").symlink_to(project.project / ".venv")
    project.pulumi("stack", "init", "lab", "--cwd", str(folder))
    project.up("--cwd", str(folder))
    return folder


def _timed(project: Project, size: int) -> float:
    begun = time.monotonic()
    steps = project.steps()
    taken = time.monotonic() - begun
    members = sum(key.startswith("Member ") for key in steps)
    assert members == size, steps
    return taken
