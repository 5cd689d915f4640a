"""The lab's machines, started directly: the same image and NICs, but without Proxmox VE or the product."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from importlib import resources
from pathlib import Path
from shutil import copytree, ignore_patterns
from typing import Any, TypedDict

import asyncssh
import yaml

from proxmox_swarm.lab import image
from proxmox_swarm.lab.machines import Machines, MachineSpec, NicSpec, mounts
from proxmox_swarm.lab.machines.command import run
from proxmox_swarm.lab.network import Network
from proxmox_swarm.settings.model import Node
from tests.lab.support import ROOT

USER = "ansible"
SDK = "usr/lib/python3/dist-packages/docker"


class Host(TypedDict):
    """A node of the settings, as JSON."""

    name: str
    vm_id: int
    address: str
    role: str
    labels: dict[str, str]
    nics: list[dict[str, Any]]


def host(node: Node) -> Host:
    """Return the node's settings that apply to a bare machine."""
    keys = ("bridge", "vlan", "mac", "address", "prefix", "gateway")
    nics = [{key: getattr(nic, key) for key in keys} for nic in node.nics]
    return Host(
        name=node.name, vm_id=node.vm_id, address=node.address, role=node.role, labels=dict(node.labels), nics=nics
    )


def isolated(module: str, work: Path, hosts: Sequence[Host]) -> Any:
    """Run a module as the first process of new namespaces, whose end removes the machines and their network.

    Its arguments are ``work`` and the hosts as JSON. Returns the JSON on the last line that it prints.
    """
    unshare = ["unshare", "--mount", "--pid", "--net", "--fork", "--kill-child", "--mount-proc"]
    command = [*unshare, sys.executable, "-m", module, str(work), json.dumps(hosts)]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    return json.loads(done.stdout.splitlines()[-1])


def ssh_config(user: str, key: Path, known_hosts: Path) -> str:
    """OpenSSH's configuration for pinned host keys."""
    return (
        f"User {user}\nIdentityFile {key}\nIdentitiesOnly yes\nUserKnownHostsFile {known_hosts}\n"
        "StrictHostKeyChecking yes\nKexAlgorithms curve25519-sha256\n"  # as the lab's own: the default is slower
    )


class BareMachines:
    """Machines that are ready to be switched on, and an SSH configuration that has their host keys pinned."""

    def __init__(self, work: Path, hosts: Sequence[Host], machines: Machines, base: Path) -> None:
        self.ssh_config = work / "ssh_config"
        self._machines = machines
        login = asyncssh.generate_private_key("ssh-ed25519")
        keys = [(host, asyncssh.generate_private_key("ssh-ed25519")) for host in hosts]
        (work / "key").touch(mode=0o600)
        (work / "key").write_bytes(login.export_private_key())
        (work / "known_hosts").write_text("".join(f"{host['address']} {_public(key)}\n" for host, key in keys))
        self.ssh_config.write_text(ssh_config(USER, work / "key", work / "known_hosts"))
        self.specs = [_machine(host, work / host["name"], base, login, key) for host, key in keys]

    async def start(self) -> None:
        """Start all machines concurrently. Returns before they have booted."""
        await asyncio.gather(*(self._machines.start(spec) for spec in self.specs))

    async def ssh(self, address: str, script: str) -> str:
        """Run a shell command on a machine and return its output."""
        command = ["ssh", "-F", str(self.ssh_config), address, script]
        return await asyncio.to_thread(subprocess.check_output, command, stdin=subprocess.DEVNULL, text=True)


@asynccontextmanager
async def site(work: Path, hosts: Sequence[Host]) -> AsyncIterator[BareMachines]:
    """Prepare the machines and their network. Call it inside :func:`isolated`."""
    base = image.ensure(lambda _: None).path
    network = Network()
    await network.start()
    machines = Machines(work / "run", network)
    bare_site = BareMachines(work, hosts, machines, base)
    await _add_docker_sdk(work / "sdk", base, [spec.volume for spec in bare_site.specs])
    try:
        yield bare_site
    finally:
        await machines.close()


async def _add_docker_sdk(work: Path, base: Path, volumes: Sequence[Path]) -> None:
    """Add the Docker SDK, which Ansible's swarm modules need on each host. It is precompiled, like a package."""
    images, root = mounts.BaseImages(work / "images"), work / "root"
    await mounts.mount_root(await images.acquire(base), work / "volume", root)
    try:
        copytree(str(resources.files("docker")), root / SDK, ignore=ignore_patterns("__pycache__"))
        await run("chroot", str(root), "/usr/bin/python3", "-B", "-m", "compileall", "-q", f"/{SDK}")
        for volume in volumes:
            copytree(root / SDK, volume / "upper" / SDK)
    finally:
        await mounts.unmount_root(root)
        await images.release(base)


def _public(key: asyncssh.SSHKey) -> str:
    return key.export_public_key().decode().strip()


def _machine(host: Host, volume: Path, base: Path, login: asyncssh.SSHKey, key: asyncssh.SSHKey) -> MachineSpec:
    user = {
        "name": USER,
        "shell": "/bin/bash",
        "sudo": "ALL=(ALL) NOPASSWD:ALL",
        "ssh_authorized_keys": [_public(login)],
    }
    user_data = {
        "hostname": host["name"],
        "manage_etc_hosts": "localhost",
        "users": [user],
        "ssh_keys": {"ed25519_private": key.export_private_key().decode(), "ed25519_public": _public(key)},
    }
    interfaces = [
        {
            "type": "physical",
            "name": f"eth{index}",
            "mac_address": nic["mac"].lower(),
            "subnets": [
                {"type": "static", "address": f"{nic['address']}/{nic['prefix']}"}
                | ({"gateway": nic["gateway"]} if nic["gateway"] else {})
            ],
        }
        for index, nic in enumerate(host["nics"])
    ]
    return MachineSpec(
        vmid=host["vm_id"],
        name=host["name"],
        volume=volume,
        image=base,
        nics=tuple(NicSpec(bridge=nic["bridge"], vlan=nic["vlan"], mac=nic["mac"]) for nic in host["nics"]),
        seed={
            "meta-data": f"instance-id: {host['name']}\n",
            "user-data": "#cloud-config\n" + yaml.safe_dump(user_data),
            "network-config": yaml.safe_dump({"version": 1, "config": interfaces}),
        },
    )
