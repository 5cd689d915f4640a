"""Which of several Proxmox VE endpoints to talk to. Programs of people's own import it by this path."""

from __future__ import annotations

import http.client
import os
import ssl
from collections.abc import Sequence
from urllib.parse import urlsplit

TIMEOUT = 1.5
#: A path that needs no login. Proxmox VE delays every 401 by three seconds, so no other path will do as a probe.
PROBE = "/api2/json/access/ticket"
#: bpg's provider wants credentials of the right form before it does anything; a preview without any never uses them.
PLACEHOLDER_TOKEN = "preview@pve!none=00000000-0000-0000-0000-000000000000"  # noqa: S105


def has_credentials() -> bool:
    """Whether the environment has real credentials for Proxmox VE."""
    token = os.environ.get("PROXMOX_VE_API_TOKEN")
    return token != PLACEHOLDER_TOKEN and bool(token or os.environ.get("PROXMOX_VE_USERNAME"))


def first_answering(endpoints: Sequence[str]) -> str:
    """The first endpoint that answers; the first of all where none does, as in a preview without network."""
    return next((endpoint for endpoint in endpoints if answers(endpoint)), endpoints[0])


def answers(endpoint: str) -> bool:
    """Whether the API behind the endpoint answers a request, with whatever answer: a port alone may be open and dead.

    Nothing secret is sent, so the certificate is not looked at here; whoever talks to the endpoint then does that.
    """
    parts = urlsplit(endpoint)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loads no authorities, which takes a seventh of a second
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = http.client.HTTPSConnection(parts.hostname or "", parts.port or 8006, timeout=TIMEOUT, context=context)
    try:
        connection.request("GET", PROBE)
        connection.getresponse()
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()
    return True
