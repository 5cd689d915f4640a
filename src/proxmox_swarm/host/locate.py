"""Find the IPv4 address of a host that is declared by DNS name.

Settings and resources keep the name. The swarm lists nodes by IP address, so a target is located where it leaves them.
A name only says where to look: the host is wherever its key answers. A target with an IP address costs nothing here.
"""

from __future__ import annotations

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Address

from proxmox_swarm.common.errors import HostError, HostKeyMismatch, Unreachable
from proxmox_swarm.host.target import Target

#: For a connection to an address that the managers have just heard from.
LEAD_TIMEOUT = 1.5
LOGIN_TIMEOUT = 15.0
#: A host that was not found is not searched for again this soon, unless a login has succeeded since.
RETRY_AFTER = 60.0
#: Prints the address that the login arrived at, then that of the default route. `ip route get` sends no packet.
_OWN_ADDRESSES = (
    'set -- $SSH_CONNECTION; echo "$3"; PATH=$PATH:/sbin:/usr/sbin; '
    "ip -4 -o route get 192.0.2.1 2>/dev/null | sed -n 's/.* src \\([0-9.]*\\).*/\\1/p'"
)

#: Further addresses to try when the name does not lead to the host.
Leads = Callable[[Target], Iterable[str]]

_locks: defaultdict[Target, threading.Lock] = defaultdict(threading.Lock)
#: Each host's address, with the number of the login that told it: a host that was restarted may have another.
_found: dict[Target, tuple[int, str]] = {}
#: When each search failed, by host and whether it had leads.
_missed: dict[tuple[Target, bool], float] = {}


def locate(target: Target, leads: Leads | None = None) -> Target:
    """The target with the IPv4 address of its host. Cached for the process.

    A host that does not answer keeps its name as the address, so it is not taken for the machine that has its former one.
    Nothing is raised: the next login says why it fails.
    """
    if not target.by_name or not target.host_key:
        return target
    from proxmox_swarm.host.ssh import pool

    declared = target.declared
    with _locks[declared]:
        login, address = _found.get(declared, (0, ""))
        if login != pool.logins[declared] or not address:
            missed = _missed.get((declared, leads is not None))
            if missed is not None and time.monotonic() - missed < RETRY_AFTER and login == pool.logins[declared]:
                return declared
            address = _search(declared, leads)
            _found[declared] = pool.logins[declared], address
            if not address:
                _missed[declared, False] = _missed[declared, leads is not None] = time.monotonic()
    return replace(declared, address=address, dns_name=declared.address) if address else declared


def locate_all(targets: Iterable[Target], leads: Leads | None = None) -> list[Target]:
    """:func:`locate` for several hosts at the same time."""
    targets = list(targets)
    if (named := sum(target.by_name for target in targets)) < 2:
        return [locate(target, leads) for target in targets]
    with ThreadPoolExecutor(named) as threads:
        return list(threads.map(lambda target: locate(target, leads), targets))


def login_address(target: Target, leads: Leads | None = None) -> str:
    """The name or address at which another SSH client reaches the host."""
    if not target.by_name:
        return target.address
    from proxmox_swarm.host.ssh import pool

    declared = locate(target, leads).declared
    return pool.places.get(declared, declared.address)


def _search(target: Target, leads: Leads | None) -> str:
    from proxmox_swarm.host.ssh import pool
    from proxmox_swarm.host.ssh.connection import Connection
    from proxmox_swarm.host.ssh.loop import call

    with suppress(HostError):
        try:
            call(pool.ensure(target, LOGIN_TIMEOUT))
        except (Unreachable, HostKeyMismatch):
            if leads is None or not (addresses := list(leads(target))):
                return ""
            call(pool.follow(target, addresses, LOGIN_TIMEOUT, LEAD_TIMEOUT))
        # The host is asked, because a jump host resolves the name, and a name may lead to loopback or a forwarded port.
        said = Connection(target).run(["sh", "-c", _OWN_ADDRESSES], timeout=LOGIN_TIMEOUT).stdout
        return next(filter(_is_usable, said.decode(errors="replace").split()), "")
    return ""


def _is_usable(text: str) -> bool:
    try:
        return not IPv4Address(text).is_loopback
    except ValueError:
        return False
