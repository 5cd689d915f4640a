"""The firewall of a node: rules that stay only once a new SSH connection has come through them."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.host.features.firewall_rules import CHAIN
from proxmox_swarm.host.files import HEAD
from proxmox_swarm.host.script import run_feature
from proxmox_swarm.host.ssh.connection import Connection, log_in_anew

TIMEOUT = 90.0
#: For the new connection. A first packet that is lost is sent again after 1, 3 and 7 seconds.
LOGIN = 15.0
#: Seconds after which the node reverts rules that were not confirmed.
TRIAL_TIMEOUT = 60

LOADER = f"""\
#!/bin/sh
{HEAD}# Loads the rules in folder $1; takes the loaded ones away where it has none.
set -eu
for program in iptables ip6tables; do
    [ $program = iptables ] || [ -e /proc/net/if_inet6 ] || continue
    mangle() {{ $program -w 10 -t mangle "$@"; }}
    if [ -e "$1/$program" ]; then
        $program-restore --wait=10 --noflush <"$1/$program"
        mangle -C PREROUTING -j {CHAIN} 2>/dev/null || mangle -A PREROUTING -j {CHAIN}
    elif mangle -S {CHAIN} >/dev/null 2>&1; then
        mangle -D PREROUTING -j {CHAIN} 2>/dev/null || true
        for chain in {CHAIN} {CHAIN}-NODES {CHAIN}-OPEN; do mangle -F $chain; done
        for chain in {CHAIN} {CHAIN}-NODES {CHAIN}-OPEN; do mangle -X $chain; done
    fi
done
"""
#: After those that start with an empty rule set, before there is a network. By the shell, since to SELinux the loader is
#: a library, not a program for systemd to start.
UNIT = f"""\
{HEAD}[Unit]
Description=Firewall of a swarm's node
DefaultDependencies=no
After=local-fs.target systemd-modules-load.service nftables.service netfilter-persistent.service
Wants=network-pre.target
Before=network-pre.target docker.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh /usr/local/lib/proxmox-swarm/firewall /etc/proxmox-swarm-firewall

[Install]
WantedBy=multi-user.target
"""


class CutsOffContainers(HostError):
    """The rules would cut off containers that are not the swarm's, by closing ``ports`` or ``bridges``."""

    def __init__(self, target: str, ports: Mapping[str, str], bridges: Mapping[str, str]) -> None:
        self.ports, self.bridges = ports, bridges
        causes = [f"container {name} publishes {port}" for port, name in ports.items()]
        causes += [f"network {name} has the bridge {bridge}" for bridge, name in bridges.items()]
        hint = "Nothing was changed."
        if ports:
            hint += " Add the ports to os.firewall.allow; with `from: [127.0.0.1]` a port is closed on purpose."
        if bridges:
            hint += " Create such a network again with a bridge name that starts with br-, or remove os.firewall."
        cause = f"the rules would cut off the host's own containers: {'; '.join(causes)}"
        super().__init__("setting up the firewall", target=target, cause=cause, hint=hint)


def require_no_cut(conn: Connection, opened: Collection[str]) -> list[str]:
    """Return the ports that programs listen on besides ``opened``. Raises CutsOffContainers, HostError."""
    found = _do(conn, "exposed", "listing the host's own ports")
    ports = {port: name for port, name in sorted(found["containers"].items()) if port not in opened}
    if ports or found["bridges"]:
        raise CutsOffContainers(str(conn.target), ports, found["bridges"])
    return [f"{port} ({name})" for port, name in sorted(found["programs"].items()) if port not in opened]


def apply(conn: Connection, rules: Mapping[str, str], *, guests: Sequence[str] = ()) -> None:
    """Load these rules. ``guests`` count as its swarm's nodes for an hour.

    Raises HostError. Where nobody could log in any more the former rules are back, by the node itself if need be.
    """
    trial = {"rules": rules, "loader": LOADER, "address": conn.target.address, "timeout": TRIAL_TIMEOUT}
    _do(conn, "try", "trying the firewall's rules", **trial)
    try:
        log_in_anew(conn.target, LOGIN)
    except HostError as error:
        with contextlib.suppress(HostError):  # then the node does it by itself
            _do(conn, "undo", "taking the firewall's rules back")
        raise HostError(
            "keeping the firewall's rules",
            target=str(conn.target),
            cause=f"no new login gets through them ({error.cause.partition(chr(10))[0]})",
            hint="The former rules are back. Add the address that you come from to os.firewall.ssh, then run `up` again.",
        ) from error
    _do(conn, "apply", "keeping the firewall's rules", unit=UNIT)
    admit(conn, guests)


def check(conn: Connection, rules: Mapping[str, str]) -> list[str]:
    """Return what differs from these rules. Raises HostError."""
    return list(_do(conn, "check", "reading the firewall's rules", rules=rules))


def remove(conn: Connection) -> None:
    """Remove the rules, so that all ports are open. Raises HostError."""
    _do(conn, "remove", "removing the firewall")


def admit(conn: Connection, guests: Sequence[str]) -> None:
    """Let these addresses in as the swarm's nodes for an hour, where there is a firewall. Raises HostError."""
    if guests:
        _do(conn, "admit", "letting a node through the firewall", guests=list(guests))


def _do(conn: Connection, action: str, what: str, **args: Any) -> Any:
    return run_feature(conn, "firewall", action, args, what=what, timeout=TIMEOUT)
