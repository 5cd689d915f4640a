"""How the Proxmox VE API is reached, and what a failure is called.

Credentials come from the environment (the names bpg's provider uses, so that one set serves both) and from nowhere else.
"""

from __future__ import annotations

import os
import re
import time
from urllib.parse import urlsplit

import requests
from proxmoxer.backends.https import JsonSerializer
from proxmoxer.core import ProxmoxResource, ResourceException
from requests.auth import AuthBase

from proxmox_swarm.common.errors import ReportedError
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.proxmox.api.transport import Session

#: Seconds after which a ticket is replaced. It is valid for two hours.
_TICKET_AGE = 3600


class ProxmoxError(ReportedError):
    """Talking to Proxmox VE failed. The text says what was tried, where, what came back and what to do."""


class LoginRefused(ProxmoxError):
    """Proxmox VE answered, and does not accept the credentials."""


def log_in(endpoint: str, insecure: bool) -> ProxmoxResource:
    """The API at an endpoint, with the credentials of the environment. Raises ProxmoxError where there are none."""
    parts = urlsplit(endpoint)
    base = f"https://{parts.netloc}{'' if parts.port else ':8006'}/api2/json"
    session = Session(ca_bundle(insecure))
    name, password = os.environ.get("PROXMOX_VE_USERNAME"), os.environ.get("PROXMOX_VE_PASSWORD")
    if token := os.environ.get("PROXMOX_VE_API_TOKEN"):
        session.auth = Token(token)
    elif name and password:
        session.auth = _Ticket(Session(session.verify or False), base, name, password)
    else:
        raise ProxmoxError(
            "no credentials for Proxmox VE: set PROXMOX_VE_API_TOKEN (user@realm!name=secret), "
            "or PROXMOX_VE_USERNAME and PROXMOX_VE_PASSWORD"
        )
    # Not ProxmoxAPI: it logs in through a session of its own, which has other TLS settings.
    return ProxmoxResource(base_url=base, session=session, serializer=JsonSerializer())


class Token(AuthBase):
    """Signs requests with an API token."""

    def __init__(self, token: str) -> None:
        # The library would quote a header that it cannot send, and with it the secret.
        if not re.fullmatch(r"[ -~]+", token := token.strip()):
            raise ProxmoxError("PROXMOX_VE_API_TOKEN is not one line of the form user@realm!name=secret")
        self._header = f"PVEAPIToken={token}"

    def __call__(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        """Add the header."""
        request.headers["Authorization"] = self._header
        return request


class _Ticket(AuthBase):
    """Signs requests with a ticket, which it gets for a password."""

    def __init__(self, session: Session, base: str, name: str, password: str) -> None:
        self._session, self._url = session, f"{base}/access/ticket"
        self._login = {"username": name, "password": password}
        self._headers: dict[str, str] = {}
        self._expires = 0.0

    def __call__(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        if time.time() >= self._expires:
            answer = self._session.post(self._url, data=self._login)
            if not answer.ok:
                raise ResourceException(answer.status_code, "at login", answer.reason)
            made = answer.json()["data"]
            if made.get("NeedTFA"):
                raise LoginRefused(f"{self._login['username']} has a second factor: use PROXMOX_VE_API_TOKEN instead")
            self._headers = {
                "Cookie": f"PVEAuthCookie={made['ticket']}", "CSRFPreventionToken": made["CSRFPreventionToken"]
            }  # fmt: skip
            self._expires = time.time() + _TICKET_AGE
        request.headers.update(self._headers)
        return request


def refusal(endpoint: str, error: Exception) -> LoginRefused:
    """The error for credentials that an endpoint has answered with 401."""
    if token := os.environ.get("PROXMOX_VE_API_TOKEN"):
        name = token.partition("=")[0] if re.match(r"[^=]+![^=]+=", token) else "(not user@realm!name=secret)"
        return LoginRefused(
            f"{endpoint} refuses the API token {name}: {reason(error)}. It was removed, has expired or belongs to "
            "another cluster. Correct PROXMOX_VE_API_TOKEN, or run `proxmox-swarm setup`, which makes a new one"
        )
    return LoginRefused(
        f"{endpoint} refuses the login of {user()}: {reason(error)}. Correct PROXMOX_VE_USERNAME and PROXMOX_VE_PASSWORD"
    )


def user() -> str:
    """Whose credentials the environment has, as ``pveum`` takes it."""
    return (
        os.environ.get("PROXMOX_VE_API_TOKEN", "").partition("!")[0] or os.environ.get("PROXMOX_VE_USERNAME") or "USER"
    )


def reason(error: Exception) -> str:
    """Why a request failed, in one line, without what the libraries wrap around it."""
    inner = error.args[0] if error.args else None
    cause = getattr(inner, "reason", None) or error  # urllib3 wraps what happened into "max retries exceeded"
    text = re.sub(r"^HTTPS?Connection(Pool)?\([^)]*\): ", "", " ".join(str(cause).split()))
    text = text.removesuffix(" - {'errors': b''}")  # proxmoxer's words for an answer without a body
    return text.rstrip(" :") or type(error).__name__
