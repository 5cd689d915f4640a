"""Check that an API endpoint responds, has a certificate that this machine trusts, and has the correct time."""

from __future__ import annotations

import time
from collections.abc import Iterator
from email.utils import parsedate_to_datetime
from urllib.parse import urlsplit

import requests

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.proxmox.api.connection import reason
from proxmox_swarm.proxmox.api.transport import CONNECT_TIMEOUT, Session
from proxmox_swarm.proxmox.endpoint import PROBE

#: The allowed clock difference in seconds. At five minutes, Proxmox VE hosts start to reject each other's logins.
MAX_CLOCK_SKEW = 60
#: The fix for each certificate error, by the TLS library's text.
_CERTIFICATE_FIXES = {
    "not yet valid": "run `timedatectl` on this machine and on that host: one of the clocks is wrong",
    "has expired": "run `pvecm updatecerts --force` on that host, or renew a custom certificate under System, Certificates",
    "not valid for": (
        "if the host's address has changed, correct its /etc/hosts and run `pvecm updatecerts --force && systemctl restart "
        "pveproxy` on it. Otherwise use a name from the certificate (System, Certificates) in proxmox.endpoints"
    ),
}
_UNKNOWN_CA_FIX = (
    "trust its CA on this machine: copy the CA's PEM file to /usr/local/share/ca-certificates/NAME.crt, run "
    "`sudo update-ca-certificates`, then run `proxmox-swarm setup` again"
)


def check_endpoint(endpoint: str, insecure: bool = False, trusted: str | None = None) -> Iterator[Finding]:
    """Yield a finding for the connection to an endpoint and, if it responds, one for its clock. Sends no credentials.

    ``trusted`` is a CA bundle that replaces the one from the environment.
    """
    subject = f"API at {endpoint}"
    host = urlsplit(endpoint).hostname
    try:
        with Session(trusted or ca_bundle(insecure)) as session:
            response = session.get(f"{endpoint}{PROBE}", timeout=CONNECT_TIMEOUT)
    except requests.exceptions.SSLError as error:
        cause = reason(error)
        fix = next((fix for pattern, fix in _CERTIFICATE_FIXES.items() if pattern in cause), _UNKNOWN_CA_FIX)
        yield Finding(subject, f"its certificate is not accepted: {cause}", fix)
    except requests.RequestException as error:
        fix = (
            f"start {host}. If it is running, run `systemctl restart pveproxy` on it and open 8006/tcp for this machine. "
            "If its address has changed, correct proxmox.endpoints"
        )
        yield Finding(subject, f"unreachable: {reason(error)}", fix)
    except OSError as error:  # requests raises this for a missing CA bundle
        yield Finding(subject, str(error), "correct SSL_CERT_FILE")
    else:
        yield Finding(subject)
        yield _check_clock(f"clock of {host}", response.headers.get("Date"))


def _check_clock(subject: str, date: str | None) -> Finding:
    ahead = parsedate_to_datetime(date).timestamp() - time.time() if date else 0
    if abs(ahead) <= MAX_CLOCK_SKEW:
        return Finding(subject)
    minutes = counted(round(abs(ahead) / 60), "minute")
    problem = f"{minutes} {'ahead of' if ahead > 0 else 'behind'} this machine's clock"
    fix = "run `timedatectl` on both machines to find the wrong clock, and `systemctl restart chrony` to correct it"
    return Finding(subject, problem, fix)
