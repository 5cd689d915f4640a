"""Bare hosts: computers on the lab's network that its Proxmox VE API does not know.

Each has what its owner set up once: an account with sudo, a host key, and a ``daemon.json`` of its own.
"""

from __future__ import annotations

import asyncio
import json
import re
import shutil
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any

import asyncssh
import yaml

from proxmox_swarm.lab.machines import Machines, MachineSpec, NicSpec
from proxmox_swarm.lab.machines.spec import DiskSpec
from proxmox_swarm.lab.network import ADDRESSES, DNS_SERVERS, GATEWAY, MAIN_VLAN, PREFIX, REGISTRY
from proxmox_swarm.lab.paths import write
from proxmox_swarm.lab.services import DOMAIN, REGISTRY_PORT

#: Proxmox VE's ids start at 100, so these never collide with a VM's.
NUMBERS = range(1, 100)
SUBNET = IPv4Network((GATEWAY, PREFIX), strict=False)
POWER_OFF = 30.0
#: Outside of /etc, as a DHCP lease is.
NETWORK_FILE = "usr/lib/systemd/network/05-lab.network"


@dataclass
class BareHost:
    """One host. ``on`` is what was last requested, so that ``lab up`` starts the host again."""

    name: str
    number: int
    address: str
    user: str
    host_key: str
    image: str
    on: bool = False


class BareHosts:
    """The bare hosts of a lab, each in a folder of ``directory``. ``changed`` is called when a DNS name changes."""

    def __init__(
        self, directory: Path, machines: object, image: Path, login_key: str, changed: Callable[[], None]
    ) -> None:
        self._directory, self._runtime, self._image = directory, machines, image
        self._login_key, self._changed = login_key, changed
        self._hosts = {host.name: host for host in _stored(directory)}

    @property
    def _machines(self) -> Machines:
        return self._require_containers()

    def _require_containers(self) -> Machines:
        if not isinstance(self._runtime, Machines):
            raise TypeError("bare hosts need a lab with container machines: start it without --kernel and --machines")
        return self._runtime

    def names(self) -> dict[str, str]:
        """Each host's address, by name. A host that is off keeps its name, as it keeps a DHCP lease."""
        return {name: host.address for name, host in self._hosts.items()}

    def status(self) -> list[dict[str, Any]]:
        """What ``lab status`` shows of each host."""
        return [self._status(host) for host in self._hosts.values()]

    async def add(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Create a host and switch it on."""
        name, user = str(request["name"]), str(request["user"])
        if not re.fullmatch(r"[a-z][a-z0-9-]{0,30}[a-z0-9]", name) or not re.fullmatch(r"[a-z][a-z0-9_-]*", user):
            raise ValueError("a host's name and its user consist of lower-case letters, digits and hyphens")
        if name in self._hosts:
            raise ValueError(f"the lab already has a bare host {name}")
        free = set(NUMBERS) - {host.number for host in self._hosts.values()}
        self._require_containers()
        if not free:
            raise ValueError(f"the lab has at most {len(NUMBERS)} bare hosts")
        key = asyncssh.generate_private_key("ssh-ed25519")
        public = " ".join(key.export_public_key().decode().split()[:2])
        host = BareHost(name, min(free), self._free(request["address"], name), user, public, str(self._image))
        folder = self._directory / name
        folder.mkdir(parents=True, mode=0o700)
        write(folder / "user-data", _user_data(host, key.export_private_key().decode(), self._login_key))
        mirror = f"{REGISTRY}:{REGISTRY_PORT}"
        daemon = {"insecure-registries": [mirror], "registry-mirrors": [f"http://{mirror}"]}
        self._put(host, "etc/docker/daemon.json", json.dumps(daemon, indent=4) + "\n")
        self._hosts[name] = host
        return await self.start({"name": name, "disk": request.get("disk")})

    async def start(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Switch a host on, at a new ``address`` and with the image file ``disk`` plugged in, if they are given."""
        host = self._named(request)
        if self._machines.running(host.number):
            raise ValueError(f"{host.name} is on. Switch it off first: lab host stop {host.name}")
        host.address = self._free(request.get("address") or host.address, host.name)
        disks = [Path(request["disk"])] if request.get("disk") else []
        self._put(host, NETWORK_FILE, _network(host.address))
        self._store(host, on=True)
        folder = self._directory / host.name
        seed = {
            "meta-data": f"instance-id: {host.name}\n",
            "user-data": (folder / "user-data").read_text(),
            "network-config": "config: disabled\n",
        }
        await self._machines.start(
            MachineSpec(
                vmid=host.number,
                name=host.name,
                volume=folder / "volume",
                image=Path(host.image),
                nics=(NicSpec("vmbr0", MAIN_VLAN, f"02:ba:4e:00:00:{host.number:02x}"),),
                disks=tuple(DiskSpec(disk, None, disk.stat().st_size) for disk in disks),
                seed=seed,
            )
        )
        return self._status(host)

    async def stop(self, request: Mapping[str, Any]) -> str:
        """Shut a host down, or with ``cut`` cut its power."""
        host = self._named(request)
        self._store(host, on=False)
        await (self._machines.kill(host.number) if request.get("cut") else self._shut_down(host))
        return "off"

    async def remove(self, request: Mapping[str, Any]) -> str:
        """Delete a host with its disk."""
        await self.stop({**request, "cut": True})
        await asyncio.to_thread(shutil.rmtree, self._directory / self._hosts.pop(request["name"]).name)
        self._changed()
        return "removed"

    async def boot(self) -> None:
        """Start the hosts that were on when the lab ended."""
        await asyncio.gather(*(self.start({"name": name}) for name, host in self._hosts.items() if host.on))

    async def close(self) -> None:
        """Shut all hosts down for the end of the lab."""
        await asyncio.gather(*map(self._shut_down, self._hosts.values()))

    async def _shut_down(self, host: BareHost) -> None:
        await self._machines.shutdown(host.number, POWER_OFF)

    def _status(self, host: BareHost) -> dict[str, Any]:
        on = isinstance(self._runtime, Machines) and self._runtime.running(host.number)
        return {"name": host.name, "address": host.address, "user": host.user, "hostKey": host.host_key, "on": on}

    def _named(self, request: Mapping[str, Any]) -> BareHost:
        if request["name"] not in self._hosts:
            raise ValueError(f"the lab has no bare host {request['name']}. It has: {', '.join(self._hosts) or 'none'}")
        return self._hosts[request["name"]]

    def _free(self, address: str, name: str) -> str:
        """A host that is off does not hold its address: DHCP would give it to another."""
        others = (host for host in self._hosts.values() if host.name != name and host.on)
        if IPv4Address(address) not in SUBNET or address in (*ADDRESSES[MAIN_VLAN], *(h.address for h in others)):
            raise ValueError(f"{address} is not a free address in {SUBNET}")
        return address

    def _store(self, host: BareHost, *, on: bool) -> None:
        host.on = on
        write(self._directory / host.name / "host.json", json.dumps(asdict(host)))
        self._changed()

    def _put(self, host: BareHost, path: str, text: str) -> None:
        """Write a file to the disk of a host that is off."""
        folder = self._directory / host.name / "volume"
        for part in ("", "upper", *Path(path).parent.parts):
            folder /= part
            folder.mkdir(exist_ok=True)
            folder.chmod(0o755)
        write(folder / Path(path).name, text, 0o644)


def images(directory: Path) -> list[str]:
    """The machine images that the hosts' disks are based on."""
    return [host.image for host in _stored(directory)]


def _stored(directory: Path) -> list[BareHost]:
    return [BareHost(**json.loads(file.read_text())) for file in sorted(directory.glob("*/host.json"))]


def _network(address: str) -> str:
    return (
        f"[Match]\nName=eth0\n[Network]\nAddress={address}/{PREFIX}\nGateway={GATEWAY}\nDNS={DNS_SERVERS[1]}\n"
        f"Domains={DOMAIN}\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n"
    )


def _user_data(host: BareHost, private_key: str, login_key: str) -> str:
    user = {"name": host.user, "shell": "/bin/bash", "ssh_authorized_keys": [login_key]}
    document = {
        "hostname": host.name,
        "manage_etc_hosts": "localhost",
        "users": [user if host.user == "root" else {**user, "sudo": "ALL=(ALL) NOPASSWD:ALL"}],
        "disable_root": False,
        "ssh_keys": {"ed25519_private": private_key, "ed25519_public": host.host_key},
    }
    return "#cloud-config\n" + yaml.safe_dump(document)
