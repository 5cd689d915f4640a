"""The checks of a host that need SSH: the login itself, and what the API does not show to a token with few rights."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Sequence

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import name_servers
from proxmox_swarm.proxmox.shell import Shell, SshError
from proxmox_swarm.settings.model import Node, Settings


def examine(settings: Settings, host: str, shell: Shell, new: Sequence[Node]) -> Iterator[Finding]:
    """``new`` are the nodes that `up` will create, on any host."""
    what = f"SSH to {host}"
    if os.environ.get("PROXMOX_VE_SSH_SOCKS5_SERVER"):
        yield Finding(what, "not checked: the provider goes through a SOCKS5 proxy", warning=True)
        return
    try:
        unknown = shell.log_in()
    except SshError as error:
        yield Finding(what, str(error), error.fix)
        return
    yield Finding(what)
    if unknown:
        yield Finding(
            f"host key of {host}",
            f"{unknown.get_fingerprint()} is not in known_hosts yet, and `up` will trust whatever key it meets",
            "compare it with `ssh-keygen -lf` of the keys in /etc/ssh on the host's console; `proxmox-swarm setup` pins it",
            warning=True,
        )
    own = [node for node in new if node.host == host]
    checks: dict[str, Callable[[str], Finding]] = {}
    checks[f"other storages of {host}"] = lambda what: _storages(what, host, shell)
    if settings.os.dns is None and any(node.host == host and not node.adopted for node in settings.vms.values()):
        checks[f"name servers of {host}"] = lambda _: _name_servers(host, shell, own)
    if own:
        checks[f"addresses of the new nodes on {host}"] = lambda what: _addresses(what, shell, own)
    for what, check in checks.items():
        try:
            yield check(what)
        except SshError as error:  # such as a user who may only write first-boot files
            yield Finding(what, f"not checked: {error}", warning=True)


def _storages(what: str, host: str, shell: Shell) -> Finding:
    """Storages that are enabled and offline. The token does not see those that it has no rights on."""
    offline = re.findall(r"^(\S+)\s+\S+\s+inactive\s", shell.run("pvesm", "status"), re.MULTILINE)
    if not offline:
        return Finding(what)
    return Finding(
        what,
        f"enabled but not active: {', '.join(offline)}. {host} is slow to list storages, and cannot remove a half-made VM",
        f"bring it back, or disable it (`pvesm set {offline[0]} --disable 1`), or limit it to other hosts (`--nodes`)",
        warning=True,
    )


def _name_servers(host: str, shell: Shell, new: Sequence[Node]) -> Finding:
    servers = re.findall(r"^\s*nameserver\s+(\S+)", shell.run("cat", "/etc/resolv.conf"), re.MULTILINE)
    return name_servers.check(host, servers[:3], new_nodes=bool(new))


def _addresses(what: str, shell: Shell, new: Sequence[Node]) -> Finding:
    """Devices that have the address of a node to be created."""
    networks: dict[tuple[str, int | None], dict[str, str]] = {}
    for node in new:
        for nic in node.nics:
            networks.setdefault((nic.bridge, nic.vlan), {})[nic.address] = node.name
    taken = [
        f"{address} of {nodes[address]} is in use by the device {mac}"
        for (bridge, vlan), nodes in networks.items()
        for address, mac in shell.arp(bridge, vlan, list(nodes)).items()
    ]
    return Finding(what, ", ".join(taken), "give these nodes another `ip`, outside of the DHCP server's range")
