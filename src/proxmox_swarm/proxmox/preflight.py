"""Check everything on Proxmox VE that `up` will use, with the credentials in the environment. Changes nothing.

`setup`, `doctor` and `selftest` all run these checks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from urllib.parse import urlsplit

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import disk_checks, guest_checks, host_checks
from proxmox_swarm.proxmox.api.client import Ask, Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.api.contact import check_endpoint
from proxmox_swarm.proxmox.doctor import examine
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.settings.model import Node, Settings

_API = "Proxmox VE API"


def checks(
    settings: Settings, renew: str = "proxmox-swarm setup", unchanged: Collection[str] = ()
) -> Iterator[Finding]:
    """Yield every finding, causes before their effects. ``renew`` is the command that creates new credentials.

    ``unchanged`` names the nodes that already run with their declared devices.
    """
    with ThreadPoolExecutor() as pool:
        tried = pool.map(
            lambda endpoint: _check_endpoint(endpoint, settings.proxmox.insecure), settings.proxmox.endpoints
        )
        endpoints = dict(zip(settings.proxmox.endpoints, tried, strict=True))
    usable = [endpoint for endpoint, found in endpoints.items() if not found[0].problem]
    try:
        if not usable:
            raise ProxmoxError("no endpoint can be used, see above")
        client = Client(usable, insecure=settings.proxmox.insecure)
        members, guests = client.hosts(), client.guests()
    except ProxmoxError as error:
        yield from chain(*endpoints.values())
        yield from _check_hosts(settings, settings.proxmox.hosts, None, ())
        yield Finding(_API, str(error), f"if the API token or the CA bundle is missing, run `{renew}` to recreate it")
        return
    offline = {name for name, status in members.items() if status == "offline"}
    # `examine` reports an offline host, so its endpoint's failure is not reported again.
    offline_addresses = offline | {
        host.ssh[0] for name, host in settings.proxmox.hosts.items() if name in offline and host.ssh
    }
    for endpoint, found in endpoints.items():
        if not (found[0].problem and urlsplit(endpoint).hostname in offline_addresses):
            yield from found
    ids, names = {guest.vm_id for guest in guests}, {guest.name for guest in guests}
    new = [node for node in settings.vms.values() if node.vm_id not in ids and node.name not in names]
    online = [name for name in settings.proxmox.hosts if name in members and name not in offline]
    yield from _check_hosts(settings, online, client, new)
    try:
        yield from examine(settings, client.version, client.read, user(), unchanged)
        yield from guest_checks.examine(settings, client.read)
        yield from disk_checks.examine(settings, client, offline)
    except ProxmoxError as error:
        yield Finding(_API, str(error), manual.page("install"))


def _check_endpoint(endpoint: str, insecure: bool) -> list[Finding]:
    """Check an endpoint's connection, certificate and login in one finding, and its clock in a second."""
    first, *others = check_endpoint(endpoint, insecure)
    if not first.problem:
        try:
            Client([endpoint], insecure=insecure)
        except ProxmoxError as error:
            first = Finding(first.what, str(error))
    return [first, *others]


def _check_hosts(
    settings: Settings, hosts: Collection[str], client: Client | None, new: Sequence[Node]
) -> Iterator[Finding]:
    ask: Ask | None = client.read if client else None
    shells = {host: Shell.of(settings, host, ask) for host in hosts}
    with ThreadPoolExecutor() as pool:
        for found in pool.map(lambda host: [*host_checks.examine(settings, host, shells[host], new)], hosts):
            yield from found
