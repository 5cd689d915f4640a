"""Choose the test cluster's settings: the stack's hosts and networks, with unused VM ids and addresses."""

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
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.proxmox.api.client import Ask
from proxmox_swarm.proxmox.ownership import responding_addresses
from proxmox_swarm.proxmox.shell import Shell, SshError
from proxmox_swarm.proxmox.survey import configured_addresses
from proxmox_swarm.runner.declared import is_in_program, last_settings
from proxmox_swarm.runner.stack_settings import project_name
from proxmox_swarm.selftest.leftovers import vm_ids
from proxmox_swarm.settings import Settings, SettingsError, read_stack_file, resolve
from proxmox_swarm.settings.derive import address_on
from proxmox_swarm.settings.includes import with_includes
from proxmox_swarm.settings.model import Nic, Node
from proxmox_swarm.settings.stackfile import ENCRYPTED

Config = dict[str, Any]
#: A function that returns which of the given addresses are in use on an interface's network.
Probe = Callable[[Nic, Sequence[str]], Collection[str]]

NODES = ("selftest-1", "selftest-2")
#: Sections that are inherited completely, except for these keys.
INHERITED_EXCEPT = {
    "proxmox": ("link", "protect"),
    "networks": (),
    "os": ("firewall", "mounts", "updateWindow"),
    "docker": ("prune",),
    "deadlines": (),
}
#: Sections of which only these keys are inherited. The other keys affect external systems or claim a shared address.
INHERITED_ONLY = {
    "access": ("user", "keys"),
    "cluster": ("addressPool", "subnetSize", "dataPathPort", "dataPath"),
    "guards": ("overlappingAddressPool",),
}
#: The upper limits for a test node, with sizes in GiB. If the stack's node has less, the test node does too.
CPU, MEMORY, BOOT = 2, 2, 8
#: The first id is random, so that two workstations do not choose the same one.
IDS = range(90_000, 99_000, 10)
#: The maximum number of candidate addresses that are probed on each network.
PROBED = 40
#: The name of the test cluster's own Pulumi project.
TEST_PROJECT = "swarm"


@dataclass(frozen=True)
class Options:
    """The command's options: the number of nodes, their hosts, and the last octet of the first address."""

    nodes: int = len(NODES)
    hosts: Sequence[str] = ()
    ip: int | None = None


@dataclass(frozen=True)
class Plan:
    """A temporary stack: its name, and its settings in stack file format."""

    name: str
    config: Config

    def settings(self) -> Settings:
        """Return the validated settings. Raises CommandError."""
        try:
            return resolve(self.config, project=TEST_PROJECT, stack=self.name)
        except SettingsError as error:
            raise CommandError("the settings of the test cluster are invalid", str(error)) from None


def choose(
    project: Path,
    stack: Settings,
    ask: Ask,
    options: Options,
    probe: Probe | None = None,
) -> Plan:
    """Plan a test cluster that can run next to ``stack``. Raises CommandError, ProxmoxError."""
    require_vms(stack)
    config = inherited(project, stack.stack)
    template = (*stack.manager_vms, *stack.vms.values())[0]
    hosts = _hosts(stack, options)
    config["proxmox"]["hosts"] = {name: config["proxmox"]["hosts"][name] for name in hosts}
    guests = ask("cluster/resources", type="vm")
    ids = _free_ids({int(guest["vmid"]) for guest in guests} | set(vm_ids(stack)), len(hosts) + 1)
    taken = {address for address, _ in configured_addresses(guests, ask)} | _declared_addresses(stack)
    probe = probe or partial(_probe_addresses, Shell.of(stack, hosts[0], ask))
    addresses = {nic.network: _addresses(stack, nic, taken, options, probe) for nic in template.nics}
    config["pools"] = {
        "default": {
            "cpu": min(template.cpu, CPU),
            "cpuType": template.cpu_type,
            "memory": min(template.memory, MEMORY),
            "boot": min(template.boot, max(stack.proxmox.image.size, BOOT)),
            "networks": [nic.network for nic in template.nics],
        }
    }
    config["nodes"] = {
        name: {
            "role": "worker" if number else "manager",
            "host": host,
            "id": ids[number],
            "ip": {network: found[number] for network, found in addresses.items()},
            # The token may have no privileges on the host's default datastore if no node uses it.
            "datastore": next(
                (node.datastore for node in stack.vms.values() if node.host == host),
                stack.proxmox.hosts[host].datastore,
            ),
        }
        for number, (name, host) in enumerate(zip(NODES, hosts, strict=False))
    }
    # Choose the node to rebuild. If the stack has a single manager, test that case: its Raft state must survive.
    subject = NODES[0 if len(stack.managers) == 1 else len(hosts) - 1]
    config["nodes"][subject] |= {"data": 1, "dataId": ids[-1]}
    return Plan(f"selftest-{secrets.token_hex(3)}", config)


def raw_stack_settings(project: Path, stack: str) -> Config:
    """Return a stack's raw settings, merged with its included files."""
    if is_in_program(project, stack):
        return dict(last_settings(project, stack).raw)
    name = project_name(project)
    return with_includes(
        read_stack_file(project / f"Pulumi.{stack}.yaml", name), project=name, stack=stack, base=project
    )


def inherited(project: Path, stack: str) -> Config:
    """Return the settings that the test cluster inherits from a stack. Raises CommandError if any are encrypted."""
    settings = raw_stack_settings(project, stack)
    config = {
        section: {key: value for key, value in settings.get(section, {}).items() if key not in omitted}
        for section, omitted in INHERITED_EXCEPT.items()
    }
    for section, keys in INHERITED_ONLY.items():
        config[section] = {key: value for key, value in settings.get(section, {}).items() if key in keys}
    if encrypted := [section for section, values in config.items() if ENCRYPTED in json.dumps(values)]:
        raise CommandError(
            f"stack {stack} has an encrypted value in {', '.join(encrypted)}, which the test cluster cannot decrypt. "
            "Move that value to a file listed in `include`"
        )
    return {section: values for section, values in config.items() if values}


def require_vms(stack: Settings) -> None:
    """Raise CommandError for a stack that has only existing hosts."""
    if not stack.vms:
        raise CommandError(
            f"selftest tests VM creation, but stack {stack.stack} has only existing hosts. "
            f"To check those hosts, run `{hints.command(stack.stack, 'doctor')}`"
        )


def describe(settings: Settings) -> Iterator[str]:
    """Yield the lines that list the test cluster's resources, for the confirmation prompt."""
    for node in settings.vms.values():
        addresses = ", ".join(nic.address for nic in node.nics)
        yield (
            f"  VM {node.vm_id} {node.name} on {node.host}: {node.role}, {addresses}, {counted(node.cpu, 'CPU')}, "
            f"{node.memory:g} GiB of memory, {node.boot} GiB on {node.datastore}"
        )
        if data := node.data:
            yield f"  VM {data.holder_id} {data.holder_name} on {node.host}: never started, owns the data disk"
    yield f"  one cloud image on each host; VMs and files are marked {settings.marker}"


def _hosts(stack: Settings, options: Options) -> list[str]:
    """Return the host of each test node. Hosts differ if possible, and those that the stack uses come first."""
    if unknown := [name for name in options.hosts if name not in stack.proxmox.hosts]:
        known = ", ".join(stack.proxmox.hosts)
        raise CommandError(
            f"stack {stack.stack} does not declare the {form(unknown, 'host')} {', '.join(unknown)}. Its hosts: {known}"
        )
    if len(options.hosts) > options.nodes:
        raise CommandError(
            f"--host is given {len(options.hosts)} times, but the test cluster has only {counted(options.nodes, 'node')}"
        )
    used = [node.host for node in (*stack.manager_vms, *stack.vms.values())]
    names = list(options.hosts or dict.fromkeys([*used, *stack.proxmox.hosts]))
    return [names[number % len(names)] for number in range(options.nodes)]


def _free_ids(taken: Collection[int], amount: int) -> list[int]:
    return list(islice((n for n in count(random.choice(IDS)) if n not in taken), amount))  # noqa: S311


def _declared_addresses(stack: Settings) -> set[str]:
    """Return every address in the stack's settings, whether or not it is in use now."""
    nics = [nic for node in stack.nodes.values() for nic in node.nics]
    found = {nic.address for nic in nics} | {nic.gateway for nic in nics if nic.gateway}
    found |= {host.address for host in stack.hosts.values()}
    found |= {host.ssh[0] for host in stack.proxmox.hosts.values() if host.ssh}
    found |= {str(server) for server in (stack.os.dns.servers if stack.os.dns else ())}
    return found | ({str(stack.cluster.virtual_ip.address)} if stack.cluster.virtual_ip else set())


def _probe_addresses(host: Shell, nic: Nic, addresses: Sequence[str]) -> list[str]:
    """Return the addresses in use. Probes by TCP from here, and by ARP from a host to find devices that drop TCP."""
    found = responding_addresses(addresses)
    with suppress(SshError):  # the preflight checks report SSH failures
        found += host.arp(nic.bridge, nic.vlan, addresses)
    return sorted(set(found))


def _addresses(
    stack: Settings,
    nic: Nic,
    taken: Collection[str],
    options: Options,
    probe: Probe,
) -> list[str]:
    """Return a free address on one network for each test node. Raises CommandError."""
    subnet = IPv4Interface(f"{nic.address}/{nic.prefix}").network
    if options.ip is not None:
        requested = [str(address_on(subnet, options.ip) + number) for number in range(options.nodes)]
        if used := [address for address in requested if address in taken] or probe(nic, requested):
            raise CommandError(
                f"{', '.join(used)} {form(used, 'is', 'are')} in use or declared by stack {stack.stack}. "
                "Choose another --ip"
            )
        return requested
    candidates = islice((str(a) for a in _candidate_addresses(stack.vms, nic, subnet) if str(a) not in taken), PROBED)
    found: list[str] = []
    while batch := list(islice(candidates, options.nodes - len(found))):
        in_use = probe(nic, batch)
        found += [address for address in batch if address not in in_use]
    if len(found) < options.nodes:
        raise CommandError(
            f"could not find {counted(options.nodes, 'free address', 'free addresses')} in {subnet}. "
            "Set the first address with --ip"
        )
    return found


def _candidate_addresses(nodes: Mapping[str, Node], nic: Nic, subnet: IPv4Network) -> Iterator[IPv4Address]:
    """Return a subnet's addresses, starting above the stack's highest. Those are least likely to be in a DHCP range."""
    last = max(IPv4Address(n.address) for node in nodes.values() for n in node.nics if n.network == nic.network)
    above = range(int(last) + 1, int(subnet.broadcast_address))
    below = range(int(last), int(subnet.network_address), -1)
    return map(IPv4Address, chain(above, below))
