"""Whether an endpoint of the API answers with a certificate that this machine trusts, and with the right time."""

from __future__ import annotations

import time
from collections.abc import Iterator
from email.utils import parsedate_to_datetime
from urllib.parse import urlsplit

import requests

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.proxmox.api.connection import reason
from proxmox_swarm.proxmox.api.transport import CONNECT_TIMEOUT, Session
from proxmox_swarm.proxmox.endpoint import PROBE

#: Seconds that clocks may differ. Proxmox VE's hosts refuse each other's logins from five minutes on.
CLOCK = 60
#: By what the library says of a certificate, what to do about it.
_CERTIFICATES = {
    "not yet valid": "`timedatectl` here and on that host: one of the clocks is wrong",
    "has expired": "on that host: `pvecm updatecerts --force`; one of your own you renew under System, Certificates",
    "not valid for": (
        "if the host's address has changed: correct /etc/hosts there, then `pvecm updatecerts --force && systemctl restart "
        "pveproxy`. Or name the endpoint in swarm:proxmox.endpoints as its certificate does (System, Certificates)"
    ),
}
_UNKNOWN = (
    "let this machine trust who signed it: its PEM file to /usr/local/share/ca-certificates/NAME.crt, "
    "`sudo update-ca-certificates`, then `proxmox-swarm setup` again"
)


def look(endpoint: str, insecure: bool = False, trusted: str | None = None) -> Iterator[Finding]:
    """First whether it can be used, then, where it answers, its clock. Nothing secret is sent: any answer will do.

    ``trusted`` is a file of authorities to use in place of the environment's.
    """
    what = f"API at {endpoint}"
    host = urlsplit(endpoint).hostname
    try:
        with Session(trusted or ca_bundle(insecure)) as session:
            answer = session.get(f"{endpoint}{PROBE}", timeout=CONNECT_TIMEOUT)
    except requests.exceptions.SSLError as error:
        told = reason(error)
        fix = next((fix for words, fix in _CERTIFICATES.items() if words in told), _UNKNOWN)
        yield Finding(what, f"its certificate is not accepted: {told}", fix)
    except requests.RequestException as error:
        fix = (
            f"start {host}; if it is on, `systemctl restart pveproxy` there, and 8006/tcp open for this machine. If its "
            "address has changed, correct swarm:proxmox.endpoints"
        )
        yield Finding(what, f"does not answer: {reason(error)}", fix)
    except OSError as error:  # the library's word for a bundle that is not there
        yield Finding(what, str(error), "correct SSL_CERT_FILE")
    else:
        yield Finding(what)
        yield _clock(f"clock of {host}", answer.headers.get("Date"))


def _clock(what: str, date: str | None) -> Finding:
    ahead = parsedate_to_datetime(date).timestamp() - time.time() if date else 0
    if abs(ahead) <= CLOCK:
        return Finding(what)
    told = f"{abs(ahead) / 60:.0f} minutes {'ahead of' if ahead > 0 else 'behind'} this machine's"
    return Finding(
        what, told, "`timedatectl` on both shows which one is wrong; `systemctl restart chrony` there sets it"
    )
