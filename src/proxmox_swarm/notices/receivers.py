"""Send notifications. A receiver's URL is often a secret, so only its host is printed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from http.client import responses
from typing import Any
from urllib.parse import urldefrag, urlsplit

import requests

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.notices import alertmanager, webhook
from proxmox_swarm.notices.notice import Notice

TIMEOUT = 20.0


@dataclass(frozen=True)
class Kind:
    """A kind of receiver: its option, its environment variable and its request body."""

    option: str
    variable: str
    #: the path that is put behind an address which does not have it
    path: str
    #: the request for a notice and an address; None if there is nothing to send
    body: Callable[[Notice, str], Any]


KINDS = (
    Kind("--notify", "PROXMOX_SWARM_NOTIFY", "", webhook.body),
    Kind("--alertmanager", "PROXMOX_SWARM_ALERTMANAGER", alertmanager.PATH, alertmanager.body),
)


@dataclass(frozen=True)
class Receiver:
    """One address."""

    kind: Kind
    url: str

    def __str__(self) -> str:
        parts = urlsplit(self.url)
        return f"{parts.hostname}:{parts.port}" if parts.port else str(parts.hostname)


def find(named: Sequence[Sequence[str]], environment: Mapping[str, str]) -> list[Receiver]:
    """The receivers named for each of the ``KINDS``, else those in its variable. Raises CommandError for a bad address."""
    found = []
    for kind, urls in zip(KINDS, named, strict=True):
        source = kind.option if urls else kind.variable
        for url in urls or environment.get(kind.variable, "").split():
            if not _is_address(url):
                raise CommandError(f"{source} has to be an address that begins with https:// or http://")
            base, mark, query = urldefrag(url).url.partition("?")  # an Alertmanager's own page is /#/alerts
            path = "" if base.endswith(kind.path) else kind.path
            found.append(Receiver(kind, base.rstrip("/") + path + mark + query if path else url))
    return found


def notify(receivers: Sequence[Receiver], notice: Notice, say: Callable[[str], None]) -> None:
    """Notify each receiver. A failure is printed and does not fail the command."""
    for receiver in receivers:
        body = receiver.kind.body(notice, receiver.url)
        if body is not None and (why := _post(receiver.url, body)):
            say(f"warning: {receiver} was not told ({receiver.kind.option}): {why}")


def _is_address(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def _post(url: str, body: object) -> str:
    """Send the request. Returns why it failed, or ""."""
    try:
        # A redirected POST arrives as a GET, without its body.
        answer = requests.post(url, json=body, timeout=TIMEOUT, allow_redirects=False, verify=ca_bundle())
    except requests.Timeout:
        return f"no answer within {TIMEOUT:g} seconds"
    except (OSError, ValueError) as error:
        return next(_causes(error), type(error).__name__)
    if answer.ok and not answer.is_redirect:
        return ""
    # Not what the page says: many repeat the address.
    return f"HTTP {answer.status_code} {responses.get(answer.status_code, '')}".rstrip()


def _causes(error: BaseException | None) -> Iterator[str]:
    """The underlying system errors. The message of requests contains the whole URL."""
    while error is not None:
        if isinstance(error, OSError) and error.strerror:
            yield error.strerror
        error = error.__cause__ or error.__context__
