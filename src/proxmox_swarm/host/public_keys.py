"""SSH public keys as lines of text, and what a list of them changes on a node. Needs no SSH library."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

#: How every line about a change of keys begins.
PREFIX = "SSH key"
ADDED, REVOKED, KEPT = f"{PREFIX} added", f"{PREFIX} revoked", f"{PREFIX} NOT revoked"


def fingerprint(key: str) -> str:
    """A key's identity, as ``ssh-keygen -l`` prints it. The comment is no part of it."""
    data = key.split()[1]
    try:
        blob = base64.b64decode(data)
    except ValueError:  # a damaged line in a node's file: it equals no real key
        blob = data.encode()
    return "SHA256:" + base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip("=")


def fingerprints(keys: Iterable[str]) -> set[str]:
    """The identities of several keys."""
    return {fingerprint(key) for key in keys}


def printable(key: str) -> str:
    """A key on one line, without control characters in its comment."""
    return "".join(sign if sign.isprintable() else "?" for sign in " ".join(key.split()))


def named(keys: Iterable[str]) -> str:
    """Keys by comment and fingerprint."""
    return ", ".join(f"{' '.join(printable(key).split()[2:]) or 'no comment'} ({fingerprint(key)})" for key in keys)


@dataclass(frozen=True)
class KeyChange:
    """What happens to a node's keys. ``kept`` were taken out of the settings, and stay because we did not add them."""

    added: Sequence[str] = ()
    revoked: Sequence[str] = ()
    kept: Sequence[str] = ()

    def __bool__(self) -> bool:
        """Whether there is anything to do or to report."""
        return bool(self.added or self.revoked or self.kept)

    def lines(self, *, done: bool = False) -> list[str]:
        """One line for each key, before the change or when it is ``done``."""
        add, revoke = (ADDED, REVOKED) if done else (f"{PREFIX} to add", f"{PREFIX} to revoke")
        return [
            *(f"{add}: {named([key])}" for key in self.added),
            *(f"{revoke}: {named([key])}" for key in self.revoked),
            *(f"{KEPT}: {named([key])} was not added by proxmox-swarm. Remove it by hand" for key in self.kept),
        ]


def change(
    declared: Sequence[str], *, found: Collection[str], ours: Iterable[str], former: Iterable[str] = ()
) -> KeyChange:
    """What ``declared`` changes on a node that has the fingerprints ``found``. ``former`` was declared before."""
    own = {fingerprint(key): key for key in ours}
    extra = set(found) - fingerprints(declared)
    return KeyChange(
        added=[key for key in declared if fingerprint(key) not in found],
        revoked=[key for identity, key in own.items() if identity in extra],
        kept=[key for key in former if fingerprint(key) in extra - own.keys()],
    )
