"""The first contact with a Proxmox VE host: its certificate is not trusted yet, and a person's login is used, once."""

from __future__ import annotations

import hashlib
import json
import ssl
from typing import Any
from urllib.parse import unquote, urlsplit

import requests

from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.proxmox.api.advice import advised
from proxmox_swarm.proxmox.api.connection import LoginRefused, ProxmoxError, Token, reason
from proxmox_swarm.proxmox.api.transport import CONNECT_TIMEOUT, Session
from proxmox_swarm.proxmox.endpoint import PROBE


def fingerprint_of(endpoint: str) -> str:
    """The SHA-256 fingerprint of an endpoint's certificate, as Proxmox VE shows it. Raises ProxmoxError."""
    parts = urlsplit(endpoint)
    try:
        pem = ssl.get_server_certificate((parts.hostname or "", parts.port or 8006), timeout=CONNECT_TIMEOUT)
    except OSError as error:
        raise ProxmoxError(
            f"{endpoint} does not answer: {error}. Is it a Proxmox VE host, and port 8006 open?"
        ) from error
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).digest().hex(":").upper()


def is_trusted(endpoint: str) -> bool:
    """Whether this machine trusts the certificate as it is."""
    try:
        with Session(ca_bundle()) as session:
            session.get(f"{endpoint}{PROBE}")
    except requests.exceptions.SSLError:
        return False
    except requests.RequestException as error:
        raise ProxmoxError(f"{endpoint} does not answer: {error}") from error
    return True


def _factors(ticket: str) -> list[str]:
    """The typed factors that a partial ticket offers. It is ``PVE:!tfa!`` and the challenge as URL-encoded JSON."""
    try:
        offered = json.loads(unquote(ticket.split(":")[1].removeprefix("!tfa!")))
        return [kind for kind in ("totp", "recovery") if offered.get(kind)]
    except (IndexError, ValueError, AttributeError):
        return ["totp"]


class FirstLogin:
    """The API as a person may use it."""

    def __init__(self, endpoint: str, fingerprint: str | None, user: str, password: str) -> None:
        """To the server with this very certificate; without one, to any whose authority this machine trusts.

        Raises ProxmoxError where the login fails. If ``factors`` is not empty, :meth:`confirm` has to follow.
        """
        self.endpoint = endpoint
        self._user, self._fingerprint = user, fingerprint
        self._session = Session(ca_bundle(), fingerprint)
        answer = self._call("POST", "access/ticket", {"username": user, "password": password})
        self._challenge = str(answer["ticket"])
        #: the kinds of second factor that can be typed: ``totp``, ``recovery``
        self.factors: list[str] = []
        if not answer.get("NeedTFA"):
            self._use(answer)
            return
        self.factors = _factors(self._challenge)
        if not self.factors:
            raise ProxmoxError(
                f"{user} has a second factor that cannot be typed here. Add TOTP or recovery keys (Datacenter, "
                "Permissions, Two Factor), or log in as another administrator"
            )

    def confirm(self, code: str) -> None:
        """Complete the login with a TOTP code or a recovery key. Raises LoginRefused; another code may follow."""
        code = "".join(code.split())
        response = f"{'totp' if code.isdigit() else 'recovery'}:{code}"
        given = {"username": self._user, "tfa-challenge": self._challenge, "password": response}
        try:
            self._use(self._call("POST", "access/ticket", given))
        except LoginRefused:
            raise LoginRefused(
                f"{self.endpoint} accepts the password, but not this TOTP code or recovery key. Use a new code; if that "
                "fails too, check the host's clock"
            ) from None

    def _use(self, answer: dict[str, str]) -> None:
        self._session.cookies.set("PVEAuthCookie", answer["ticket"])
        self._session.headers["CSRFPreventionToken"] = answer["CSRFPreventionToken"]

    def accepts(self, token: str) -> bool:
        """Whether a token that is kept here still opens this cluster. Raises ProxmoxError where nothing answers."""
        try:
            with Session(ca_bundle(), self._fingerprint) as session:  # the ticket would be used before the token
                answer = session.get(f"{self.endpoint}/api2/json/version", auth=Token(token))
        except requests.RequestException as error:
            raise ProxmoxError(f"{self.endpoint} does not answer: {error}") from error
        return answer.status_code != 401

    def read(self, path: str, /, **parameters: str) -> Any:
        """Whatever the API has at a path. Raises ProxmoxError."""
        return self._call("GET", path, parameters)

    def change(self, method: str, path: str, parameters: dict[str, Any]) -> Any:
        """Change something. Raises ProxmoxError."""
        return self._call(method, path, parameters)

    def _call(self, method: str, path: str, parameters: dict[str, Any]) -> Any:
        given = {"params" if method == "GET" else "data": parameters}
        try:
            answer = self._session.request(method, f"{self.endpoint}/api2/json/{path}", **given)
        except requests.RequestException as error:
            raise ProxmoxError(f"{method} {path} at {self.endpoint}: {reason(error)}") from error
        if answer.status_code == 401 and path == "access/ticket":
            raise LoginRefused(f"{self.endpoint} does not accept this login ({answer.reason})")
        if answer.status_code == 403:
            raise ProxmoxError(
                f"{method} {path} at {self.endpoint}: {answer.reason}. Log in as root@pam, or as somebody who has the role "
                "Administrator on /"
            )
        if answer.status_code >= 400:
            raise ProxmoxError(
                advised(f"{method} {path} at {self.endpoint}: {answer.reason} (HTTP {answer.status_code})")
            )
        return answer.json()["data"]
