"""The test cluster's settings: the stack's hosts and networks, with unused VM ids and addresses."""

from __future__ import annotations

import json
import random
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from itertools import chain, count, islice
from pathlib import Path
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.api.client import Ask
from proxmox_swarm.proxmox.ownership import answering
from proxmox_swarm.proxmox.shell import Shell, SshError
from proxmox_swarm.proxmox.survey import configured_addresses
from proxmox_swarm.runner.stack_settings import PROJECT
from proxmox_swarm.selftest.leftovers import vm_ids
from proxmox_swarm.settings import Settings, SettingsError, read_stack_file, resolve
from proxmox_swarm.settings.derive import address_on
from proxmox_swarm.settings.includes import with_includes
from proxmox_swarm.settings.model import Nic, Node
from proxmox_swarm.settings.stackfile import ENCRYPTED

Config = dict[str, Any]
#: Those of some addresses that are in use on an interface's network.
Probe = Callable[[Nic, Sequence[str]], Collection[str]]

NODES = ("selftest-1", "selftest-2")
#: Sections that are inherited whole, except for these keys.
INHERITED_EXCEPT = {
    "proxmox": ("link", "protect"),
    "networks": (),
    "os": ("firewall", "mounts", "updateWindow"),
    "docker": ("prune",),
    "deadlines": (),
}
#: Sections of which only these keys are inherited. The others act outside of the nodes, or claim a shared address.
INHERITED_ONLY = {
    "access": ("user", "keys"),
    "cluster": ("addressPool", "subnetSize", "dataPathPort", "dataPath"),
    "guards": ("overlappingAddressPool",),
}
#: Upper limits; a node of the stack that has less is followed. GiB.
CPU, MEMORY, BOOT = 2, 2, 8
#: The first id is random, so that two workstations do not choose the same one.
IDS = range(90_000, 99_000, 10)
#: How many addresses that look free are probed on each network.
PROBED = 40


@dataclass(frozen=True)
class Options:
    """The command's options: the number of nodes, their hosts, and the last octet of the first address."""

    nodes: int = len(NODES)
    hosts: Sequence[str] = ()
    ip: int | None = None


@dataclass(frozen=True)
class Plan:
    """A throw-away stack: its name, and its settings as they are written."""

    name: str
    config: Config

    def settings(self) -> Settings:
        """The settings, checked. Raises CommandError."""
        try:
            return resolve(self.config, project=PROJECT, stack=self.name)
        except SettingsError as error:
            raise CommandError("the settings of the test cluster cannot be used", str(error)) from None


def choose(
    project: Path,
    stack: Settings,
    ask: Ask,
    wishes: Options,
    probe: Probe | None = None,
) -> Plan:
    """Plan a cluster beside ``stack``. Raises CommandError, ProxmoxError."""
    require_vms(stack)
    config = inherited(project, stack.stack)
    model = (*stack.manager_vms, *stack.vms.values())[0]
    hosts = _hosts(stack, wishes)
    config["proxmox"]["hosts"] = {name: config["proxmox"]["hosts"][name] for name in hosts}
    guests = ask("cluster/resources", type="vm")
    ids = _free_ids({int(guest["vmid"]) for guest in guests} | set(vm_ids(stack)), len(hosts) + 1)
    taken = {address for address, _ in configured_addresses(guests, ask)} | _declared_addresses(stack)
    probe = probe or partial(_answering, Shell.of(stack, hosts[0], ask))
    addresses = {nic.network: _addresses(stack, nic, taken, wishes, probe) for nic in model.nics}
    config["pools"] = {
        "default": {
            "cpu": min(model.cpu, CPU),
            "cpuType": model.cpu_type,
            "memory": min(model.memory, MEMORY),
            "boot": min(model.boot, max(stack.proxmox.image.size, BOOT)),
            "networks": [nic.network for nic in model.nics],
        }
    }
    config["nodes"] = {
        name: {
            "role": "worker" if number else "manager",
            "host": host,
            "id": ids[number],
            "ip": {network: found[number] for network, found in addresses.items()},
            # The token may have no rights on the host's default datastore if no node uses it.
            "datastore": next(
                (node.datastore for node in stack.vms.values() if node.host == host),
                stack.proxmox.hosts[host].datastore,
            ),
        }
        for number, (name, host) in enumerate(zip(NODES, hosts, strict=False))
    }
    # This node is rebuilt. A swarm's only manager has to carry the swarm across that; any other node joins again.
    subject = NODES[0 if len(stack.managers) == 1 else len(hosts) - 1]
    config["nodes"][subject] |= {"data": 1, "dataId": ids[-1]}
    return Plan(f"selftest-{secrets.token_hex(3)}", config)


def written(project: Path, stack: str) -> Config:
    """A stack's settings as they are written, with its included files."""
    own = read_stack_file(project / f"Pulumi.{stack}.yaml", PROJECT)
    return with_includes(own, project=PROJECT, stack=stack, base=project)


def inherited(project: Path, stack: str) -> Config:
    """What the test cluster takes over from a stack. Raises CommandError where some of that is encrypted."""
    whole = written(project, stack)
    config = {
        section: {key: value for key, value in whole.get(section, {}).items() if key not in left}
        for section, left in INHERITED_EXCEPT.items()
    }
    for section, keys in INHERITED_ONLY.items():
        config[section] = {key: value for key, value in whole.get(section, {}).items() if key in keys}
    if hidden := [f"swarm:{section}" for section, values in config.items() if ENCRYPTED in json.dumps(values)]:
        raise CommandError(
            f"{', '.join(hidden)} of stack {stack} has an encrypted value, and the test cluster cannot decrypt it. "
            "Move that value to a file under swarm:include"
        )
    return {section: values for section, values in config.items() if values}


def require_vms(stack: Settings) -> None:
    """Raise CommandError for a stack that has only existing hosts."""
    if not stack.vms:
        raise CommandError(
            f"selftest creates VMs like those of stack {stack.stack}, which has only existing hosts. "
            f"`{hints.command(stack.stack, 'doctor')}` checks those"
        )


def describe(settings: Settings) -> Iterator[str]:
    """Describe what the cluster uses, for the confirmation."""
    for node in settings.vms.values():
        addresses = ", ".join(nic.address for nic in node.nics)
        yield (
            f"  VM {node.vm_id} {node.name} on {node.host}: {node.role}, {addresses}, {node.cpu} CPUs, "
            f"{node.memory:g} GiB of memory, {node.boot} GiB on {node.datastore}"
        )
        if data := node.data:
            yield f"  VM {data.holder_id} {data.holder_name} on {node.host}: never started, owns the data disk"
    yield f"  one download of the image for each host; VMs and files are marked {settings.marker}"


def _hosts(stack: Settings, wishes: Options) -> list[str]:
    """The host of each node: different ones if possible, and first those that the stack uses."""
    if unknown := [name for name in wishes.hosts if name not in stack.proxmox.hosts]:
        known = ", ".join(stack.proxmox.hosts)
        raise CommandError(f"stack {stack.stack} declares no host {', '.join(unknown)}; it has: {known}")
    if len(wishes.hosts) > wishes.nodes:
        raise CommandError(f"--host is given {len(wishes.hosts)} times, and the test cluster has {wishes.nodes} nodes")
    used = [node.host for node in (*stack.manager_vms, *stack.vms.values())]
    names = list(wishes.hosts or dict.fromkeys([*used, *stack.proxmox.hosts]))
    return [names[number % len(names)] for number in range(wishes.nodes)]


def _free_ids(taken: Collection[int], wanted: int) -> list[int]:
    return list(islice((n for n in count(random.choice(IDS)) if n not in taken), wanted))  # noqa: S311


def _declared_addresses(stack: Settings) -> set[str]:
    """Every address that the stack names, whether or not something runs there now."""
    nics = [nic for node in stack.nodes.values() for nic in node.nics]
    found = {nic.address for nic in nics} | {nic.gateway for nic in nics if nic.gateway}
    found |= {host.address for host in stack.hosts.values()}
    found |= {host.ssh[0] for host in stack.proxmox.hosts.values() if host.ssh}
    found |= {str(server) for server in (stack.os.dns.servers if stack.os.dns else ())}
    return found | ({str(stack.cluster.virtual_ip.address)} if stack.cluster.virtual_ip else set())


def _answering(host: Shell, nic: Nic, addresses: Sequence[str]) -> list[str]:
    """Ask by ARP from a host, which also finds devices that drop every connection, and by TCP from here."""
    found = answering(addresses)
    with suppress(SshError):  # the checks report it
        found += host.arp(nic.bridge, nic.vlan, addresses)
    return sorted(set(found))


def _addresses(
    stack: Settings,
    nic: Nic,
    taken: Collection[str],
    wishes: Options,
    probe: Probe,
) -> list[str]:
    """An address for each node on one network. Raises CommandError."""
    subnet = IPv4Interface(f"{nic.address}/{nic.prefix}").network
    if wishes.ip is not None:
        asked = [str(address_on(subnet, wishes.ip) + number) for number in range(wishes.nodes)]
        if used := [address for address in asked if address in taken] or probe(nic, asked):
            raise CommandError(f"{', '.join(used)} is in use or declared by stack {stack.stack}. Give another --ip")
        return asked
    candidates = islice((str(a) for a in _after_nodes(stack.vms, nic, subnet) if str(a) not in taken), PROBED)
    found: list[str] = []
    while batch := list(islice(candidates, wishes.nodes - len(found))):
        answers = probe(nic, batch)
        found += [address for address in batch if address not in answers]
    if len(found) < wishes.nodes:
        raise CommandError(f"found no {wishes.nodes} free addresses in {subnet}. Name the first with --ip")
    return found


def _after_nodes(nodes: Mapping[str, Node], nic: Nic, subnet: IPv4Network) -> Iterator[IPv4Address]:
    """A subnet's addresses, beginning after the stack's highest: those are the least likely to be in a DHCP range."""
    last = max(IPv4Address(n.address) for node in nodes.values() for n in node.nics if n.network == nic.network)
    above = range(int(last) + 1, int(subnet.broadcast_address))
    below = range(int(last), int(subnet.network_address), -1)
    return map(IPv4Address, chain(above, below))
