"""Find the addresses at which this machine reaches the hosts.

The address that the cluster lists comes from a host's /etc/hosts, and those in its certificate from the day that was made.
Both can be out of date, or in a network that this machine is not in.
"""

from __future__ import annotations

import dataclasses
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from proxmox_swarm.common.finding import Finding, format_finding
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.api.contact import look
from proxmox_swarm.proxmox.api.first_login import fingerprint_of
from proxmox_swarm.proxmox.survey import Host, Survey, bracketed
from proxmox_swarm.setup.answers import say


def find_reachable(found: Survey, typed: str, bundle: str) -> tuple[Survey, list[str]]:
    """The survey with the address that works for each host, and the endpoints that ``bundle`` (PEM) can verify.

    ``typed`` is the endpoint that the login went to. It is the only one if none can be verified.
    """
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        trusted = Path(folder, "ca.pem")
        trusted.write_text(bundle)
        tried = list(pool.map(lambda host: _reach(host, typed, str(trusted)), found.hosts))
    for _, _, finding in tried:
        if finding.problem:
            say(format_finding(dataclasses.replace(finding, warning=True)))
    usable = [endpoint for _, endpoint, finding in tried if not finding.problem]
    # One name may stand for several hosts.
    endpoints = sorted(dict.fromkeys(usable), key=lambda endpoint: endpoint != typed) or [typed]
    return dataclasses.replace(found, hosts=tuple(host for host, _, _ in tried)), endpoints


def _reach(host: Host, typed: str, trusted: str) -> tuple[Host, str, Finding]:
    """The host with its address for SSH, its best endpoint, and what is wrong with that."""
    own = [bridge.address.partition("/")[0] for bridge in host.bridges if bridge.address]
    typed_host = [urlsplit(typed).hostname or ""] if host.answered else []
    candidates = dict.fromkeys((*typed_host, host.address, *own, *host.names))
    address = next((candidate for candidate in candidates if _is_at(host, candidate)), None)
    endpoints = [typed] if host.answered else []
    endpoints += [_endpoint(name) for name in (address, *host.names) if name]
    failed = []
    for endpoint in dict.fromkeys(endpoints or [_endpoint(host.address)]):
        finding = next(look(endpoint, trusted=trusted))
        failed.append((endpoint, finding))
        if not finding.problem:
            failed = [(endpoint, finding)]
            break
    return dataclasses.replace(host, address=address or host.address), *failed[0]


def _is_at(host: Host, address: str) -> bool:
    """Whether this host answers at an address, which may belong to another host by now."""
    try:
        return fingerprint_of(_endpoint(address)) in host.fingerprints
    except ProxmoxError:
        return False


def _endpoint(address: str) -> str:
    return f"https://{bracketed(address)}:8006"
