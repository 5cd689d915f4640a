"""Generate a short stack file that fits a Proxmox VE cluster."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Interface
from typing import Any

import yaml

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.survey import Survey, bracketed
from proxmox_swarm.settings.derive import HOLDER_OFFSET
from proxmox_swarm.setup.address_pool import free_pool
from proxmox_swarm.setup.network import Network
from proxmox_swarm.setup.new_stack import closing_lines
from proxmox_swarm.setup.placement import Layout, Place, disk_sizes, worker_hosts

#: The account for new stacks. The default of the setting stays `ansible`, because existing stacks rely on it to log in.
_USER = "swarm"
_PREFIXES = ("", "swarm-", "docker-", "proxmox-swarm-")


def _free_id(taken: frozenset[int], start: int, count: int) -> int:
    """Return the first multiple of 100 from ``start`` at which the IDs for ``count`` VMs and their holder VMs are free."""
    for first in range(start, 1_000_000, 100):
        if not any({number, number + HOLDER_OFFSET} & taken for number in range(first, first + count)):
            return first
    raise CommandError("no free VM ids were found")


def _address_pool(survey: Survey, network: Network) -> str:
    """Return an address pool that overlaps neither the nodes' network nor the hosts' networks. Raises CommandError."""
    host_networks = {
        IPv4Interface(bridge.address).network for host in survey.hosts for bridge in host.bridges if bridge.address
    }
    return free_pool({network.subnet, *host_networks})


def _prefix(survey: Survey, counts: Mapping[str, int]) -> str:
    """Return a prefix for the pool names, so that no node gets the name of a Proxmox VE host."""
    hosts = {name.lower() for name in (*(host.name for host in survey.hosts), *survey.missing)}
    nodes = [f"{pool}-{number}" for pool, count in counts.items() for number in range(1, count + 1)]
    return next(prefix for prefix in _PREFIXES if not hosts & {prefix + node for node in nodes})


def settings_text(
    survey: Survey, places: Sequence[Place], chosen: Layout, network: Network, image: Mapping[str, Any], key: str,
    workers: int, memory: int, endpoints: Sequence[str], stacks: Sequence[str] = (), mirror: str | None = None,
    *, project: str,
) -> str:  # fmt: skip
    """Return the text of the stack file. PyYAML formats the values, because host and storage names are untrusted.

    ``mirror`` is the address of a registry without TLS that the nodes pull from.
    """
    hosts = {}
    for place in places:
        file_storages = {"images": place.files, "snippets": place.files} if place.files != "local" else {}
        hosts[place.host.name] = {"datastore": place.datastore, "ssh": bracketed(place.host.address), **file_storages}
    net = {"subnet": str(network.subnet), "gateway": network.gateway, "bridge": network.bridge}
    if network.vlan is not None:
        net["vlan"] = network.vlan  # type: ignore[assignment]
    managers = len(chosen.managers)
    prefix = _prefix(survey, {"manager": managers, "worker": workers})
    first_id = _free_id(survey.ids, 4100, managers)
    holders = {first_id + HOLDER_OFFSET + number for number in range(managers)}
    disks = disk_sizes(chosen, workers)
    if not isinstance(size := image.get("size"), int) or size > disks.get("boot", 0):  # The image must fit.
        disks.pop("boot", None)
    manager = {
        "role": "manager",
        "count": managers,
        "memory": chosen.manager_memory,
        **disks,
        "id": first_id,
        "ip": network.first,
    }
    pools = {f"{prefix}manager": {**manager, "hosts": [place.host.name for place in chosen.managers]}}
    if workers:
        worker = {"count": workers, "memory": memory, **disks}
        worker |= {"id": _free_id(survey.ids | holders, first_id + 100, workers), "ip": network.first + managers}
        pools[f"{prefix}worker"] = {**worker, "hosts": [place.host.name for place in worker_hosts(chosen)]}
    pool = _address_pool(survey, network)
    dns = {"dns": {"servers": list(network.name_servers)}}
    own_dns = [f"  {project}:os: {_flow(dns)} # replaces the hosts' name servers"] if network.name_servers else []
    daemon = {"insecure-registries": [mirror], "registry-mirrors": [f"http://{mirror}"]}
    docker = [f"  {project}:docker:", f"    daemon: {_flow(daemon)}"] if mirror else []
    addresses = f"{network.address(0)} to {network.address(managers + workers - 1)}"
    return "\n".join(
        [
            f"# Created by `proxmox-swarm setup`. You can edit this file. Reference: {manual.page('settings')}",
            "config:",
            f"  {project}:proxmox:",
            f"    endpoints: {_flow(list(endpoints))}",
            "    hosts:",
            *(f"      {_flow(name)}: {_flow(keys)}" for name, keys in hosts.items()),
            f"    image: {_flow(image)}",
            f"    macSeed: x{secrets.token_hex(4)} # makes the MAC addresses unique; a change rebuilds the nodes",
            f"  {project}:networks: # the nodes use {addresses}; keep these addresses out of your DHCP range",
            f"    main: {_flow(net)}",
            f"  {project}:pools: # nodes {prefix}manager-1, …; `id` (VM ID) and `ip` (last octet) count up from the first "
            "node",
            "    # `data` is a disk (GiB) that keeps Docker's volumes and /var/lib/data when a node is rebuilt; it can grow",
            *(f"    {name}: {_flow(keys)}" for name, keys in pools.items()),
            *own_dns,
            *docker,
            f"  {project}:access:",
            f"    user: {_USER} # the account on every node; fixed after the first `up`",
            f"    keys: {_flow([key])}",
            *closing_lines(project, pool, stacks),
        ]
    )


class _Dumper(yaml.SafeDumper):
    """A dumper that also quotes strings that only YAML 1.2 reads as numbers, such as the host name 1e3."""


_NUMBER = re.compile(r"[0-9]+e[0-9]+|0o[0-7]+", re.IGNORECASE)
_Dumper.add_implicit_resolver("tag:yaml.org,2002:float", _NUMBER, [*"0123456789"])


def _flow(value: Any) -> str:
    written = yaml.dump(
        value, Dumper=_Dumper, default_flow_style=True, sort_keys=False, allow_unicode=True, width=10_000
    )
    return str(written).removesuffix("...\n").strip()
