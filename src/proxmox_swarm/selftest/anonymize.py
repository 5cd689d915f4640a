"""Text without the names, addresses and secrets of a site. The same thing always gets the same replacement."""

from __future__ import annotations

import base64
import re
from collections import Counter
from collections.abc import Iterable
from functools import cache
from ipaddress import IPv4Address, IPv6Address
from urllib.parse import quote

from proxmox_swarm.common.redact import redact
from proxmox_swarm.proxmox.rights import ROLES
from proxmox_swarm.settings.reference import keys_of, models

#: Shorter values are not searched for: they would match everywhere.
SHORTEST_SECRET = 4
WITHHELD = "# a line that contained a secret was removed"
#: Default names and ordinary words. They identify no site, and errors would be unreadable without them.
COMMON = frozenset(
    "local local-lvm local-zfs vmbr0 root ansible lab prod main default storage data backup images "  # noqa: SIM905
    "docker swarm proxmox proxmox-swarm manager worker node host test pve pam vm dns api ssh".split()
)
#: Endings that make a dotted name a file or a systemd unit. None is a top-level domain.
FILES = frozenset("yaml json conf cfg log raw qcow2 img service socket mount sock pem crt".split())  # noqa: SIM905
#: Secrets that have a form: API tokens, tickets, passwords in URLs, and whatever is labelled as one.
_SECRETS = re.compile(
    r"(?<=://)[^/\s]+(?=@)|PVE(?:APIToken=|AuthCookie=|:)\S+|(?<=Bearer )\S+"
    r"|\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|(?:(?<=password=)|(?<=token=)|(?<=secret=))\S+",
    re.IGNORECASE,
)
#: What is recognised by its form. Where two begin at the same place, the earlier one wins.
_FORMS = {
    "url": r"\b[a-z][a-z0-9+]*://[^\s'\"`<>]*[^\s'\"`<>.,:;)]",
    "key": r"\bAAAA[A-Za-z0-9+/=]{20,}|\bSHA256:[A-Za-z0-9+/=]{20,}|\b(?:[0-9a-f]{2}:){15,}[0-9a-f]{2}\b",
    "mac": r"(?<![0-9a-f])[0-9a-f]{2}(?:[:-][0-9a-f]{2}){5}(?![0-9a-f:])",
    "ipv4": r"(?<![0-9.])(?:[0-9]{1,3}\.){3}[0-9]{1,3}(?![0-9])",
    "ipv6": r"(?<![0-9a-z])(?=[0-9a-f:]*::|(?:[0-9a-f]+:){7})[0-9a-f:]*[0-9a-f](?![0-9a-z.]*\.[0-9])",
    "user": r"\b[\w.+-]+@[\w.-]*\w(?:![\w.-]*\w)?",
    "home": r"/home/[^/\s]+",
    "domain": r"(?<![\w.-])(?:[a-z0-9][\w-]*\.)+[a-z][a-z0-9-]*[a-z0-9]",
}


class Anonymizer:
    """Replaces the names that it was given, and everything that has the form of an address, a domain or a secret."""

    def __init__(self) -> None:
        self._kinds: dict[str, str] = {}
        self._aliases: dict[tuple[str, str], str] = {}
        self._counts: Counter[str] = Counter()
        self._secrets: set[str] = set()

    def add(self, kind: str, names: Iterable[object]) -> None:
        """Replace these names by ``kind-1``, ``kind-2``, … The name of a host is replaced even if it is a common word."""
        given = (str(name).lower() for name in names if name)
        new = [n for n in given if n not in self._kinds and (kind == "host" or n not in COMMON) and not _is_address(n)]
        self._kinds |= dict.fromkeys(new, kind)
        for name in new:
            self._alias(kind, name)

    def add_secrets(self, values: Iterable[str]) -> None:
        """Remove these values, also encoded for a URL or in Base64, and each line of one that has several."""
        for value in values:
            for part in (line.strip() for line in value.splitlines()):
                if len(part) >= SHORTEST_SECRET:
                    encoded = base64.b64encode(part.encode(errors="replace")).decode().rstrip("=")
                    self._secrets |= {part, quote(part, safe="", errors="replace"), encoded, part.replace("'", "''")}

    def text(self, text: str) -> str:
        """The text as it may be shared."""
        text = redact(text)
        for secret in sorted(self._secrets, key=len, reverse=True):
            text = text.replace(secret, "(secret)")
        forms = "|".join(f"(?P<{kind}>{pattern})" for kind, pattern in _FORMS.items())
        return re.sub(f"{forms}|{self._names()}", self._replace, _SECRETS.sub("(secret)", text), flags=re.IGNORECASE)

    def guard(self, document: str) -> str:
        """A finished document without the lines that still contain one of the secrets."""
        lines = document.splitlines()
        return "".join(f"{WITHHELD if any(s in line for s in self._secrets) else line}\n" for line in lines)

    def _names(self) -> str:
        names = "|".join(map(re.escape, sorted(self._kinds, key=len, reverse=True))) or "(?!)"
        return f"(?P<name>(?<![a-z0-9])(?:{names})(?![a-z0-9]))"

    def _replace(self, match: re.Match[str]) -> str:
        kind, found = str(match.lastgroup), match[0]
        name = found.lower()
        if name in self._kinds:
            return self._alias(self._kinds[name], name)
        if kind == "url":
            # The path and the query can name a site or hold a signature.
            scheme, host, port, path = re.findall(r"(.*?)://(?:[^/]*@)?(\[.*?\]|[^/:?]*)(:\d+)?(.*)", found)[0]
            return f"{scheme}://{self._host(host.strip('[]').lower())}{port}{'/…' if path.strip('/') else ''}"
        if kind == "ipv4":
            return self._host(name)
        if kind == "ipv6" and not _is_address(name):
            return found
        if kind == "domain" and _is_no_domain(found):
            return re.sub(self._names(), self._replace, found, flags=re.IGNORECASE)
        return "~" if kind == "home" else self._alias(kind, name)

    def _host(self, name: str) -> str:
        if name in ("127.0.0.1", "localhost", "0.0.0.0"):  # noqa: S104
            return name
        if re.fullmatch(_FORMS["ipv4"], name):
            network, _, last = name.rpartition(".")
            return f"{self._alias('net', network)}.{last}"
        return self._alias(self._kinds.get(name, "ipv6" if ":" in name else "domain"), name)

    def _alias(self, kind: str, name: str) -> str:
        if (kind, name) not in self._aliases:
            self._counts[kind] += 1
            # A host may be called host-1 itself.
            while f"{kind}-{self._counts[kind]}" in self._kinds:
                self._counts[kind] += 1
            self._aliases[kind, name] = f"{kind}-{self._counts[kind]}"
        return self._aliases[kind, name]


def _is_address(text: str) -> bool:
    try:
        (IPv6Address if ":" in text else IPv4Address)(text)
    except ValueError:
        return False
    return True


def _is_no_domain(name: str) -> bool:
    """Whether a dotted name is a file with one ending, a privilege, or a key of the settings."""
    labels = name.split(".")
    if len(labels) == 2 and labels[1] in FILES:
        return True
    return any(name in role for role in ROLES.values()) or name in _settings_keys()


@cache
def _settings_keys() -> frozenset[str]:
    return frozenset(f"{path}.{key}" for path, model in models().items() for key in keys_of(model))
