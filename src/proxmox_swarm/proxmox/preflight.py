"""Try everything on Proxmox VE that `up` will use, with the credentials of the environment. Changes nothing.

`setup`, `doctor` and `selftest` all run these checks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from urllib.parse import urlsplit

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import guest_checks, host_checks
from proxmox_swarm.proxmox.api.client import Ask, Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.api.contact import look
from proxmox_swarm.proxmox.doctor import examine
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.settings.model import Node, Settings

_API = "Proxmox VE's API"


def checks(settings: Settings, renew: str = "proxmox-swarm setup") -> Iterator[Finding]:
    """Every finding, causes before their effects. ``renew`` is the command that makes new credentials."""
    with ThreadPoolExecutor() as pool:
        tried = pool.map(lambda endpoint: _endpoint(endpoint, settings.proxmox.insecure), settings.proxmox.endpoints)
        endpoints = dict(zip(settings.proxmox.endpoints, tried, strict=True))
    usable = [endpoint for endpoint, found in endpoints.items() if not found[0].problem]
    try:
        if not usable:
            raise ProxmoxError("no endpoint can be used, see above")
        client = Client(usable, insecure=settings.proxmox.insecure)
        members, guests = client.hosts(), client.guests()
    except ProxmoxError as error:
        yield from chain(*endpoints.values())
        yield from _hosts(settings, settings.proxmox.hosts, None, ())
        yield Finding(_API, str(error), f"`{renew}` makes a new token and CA bundle where they are gone")
        return
    off = {name for name, status in members.items() if status == "offline"}
    # That a host is offline is reported once, by `examine`.
    silent = off | {host.ssh[0] for name, host in settings.proxmox.hosts.items() if name in off and host.ssh}
    for endpoint, found in endpoints.items():
        if not (found[0].problem and urlsplit(endpoint).hostname in silent):
            yield from found
    ids, names = {guest.vm_id for guest in guests}, {guest.name for guest in guests}
    new = [node for node in settings.vms.values() if node.vm_id not in ids and node.name not in names]
    online = [name for name in settings.proxmox.hosts if name in members and name not in off]
    yield from _hosts(settings, online, client, new)
    try:
        yield from examine(settings, client.version, client.read, user())
        yield from guest_checks.examine(settings, client.read)
    except ProxmoxError as error:
        yield Finding(_API, str(error), manual.page("install"))


def _endpoint(endpoint: str, insecure: bool) -> list[Finding]:
    """Whether it answers with a trusted certificate and accepts our credentials; then its clock."""
    first, *others = look(endpoint, insecure)
    if not first.problem:
        try:
            Client([endpoint], insecure=insecure)
        except ProxmoxError as error:
            first = Finding(first.what, str(error))
    return [first, *others]


def _hosts(settings: Settings, hosts: Collection[str], client: Client | None, new: Sequence[Node]) -> Iterator[Finding]:
    ask: Ask | None = client.read if client else None
    shells = {host: Shell.of(settings, host, ask) for host in hosts}
    with ThreadPoolExecutor() as pool:
        for found in pool.map(lambda host: [*host_checks.examine(settings, host, shells[host], new)], hosts):
            yield from found
