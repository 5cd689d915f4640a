"""Format SSH public keys, and compare the declared keys with those on a node. Needs no SSH library."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.text import printable

#: The prefix of every log line about a key change.
PREFIX = "SSH key"
ADDED, REVOKED, KEPT = f"{PREFIX} added", f"{PREFIX} revoked", f"{PREFIX} NOT revoked"


def fingerprint(key: str) -> str:
    """Return a key's fingerprint, as ``ssh-keygen -l`` prints it. The key's comment does not affect it."""
    data = key.split()[1]
    try:
        blob = base64.b64decode(data)
    except ValueError:  # a damaged line in a node's file gets a fingerprint that matches no real key
        blob = data.encode()
    return "SHA256:" + base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip("=")


def fingerprints(keys: Iterable[str]) -> set[str]:
    """Return the fingerprints of several keys."""
    return {fingerprint(key) for key in keys}


def printable_key(key: str) -> str:
    """Return a key as one line, with control characters in its comment replaced by ``?``."""
    return printable(" ".join(key.split()), replacement="?")


def describe_keys(keys: Iterable[str]) -> str:
    """Format keys for a message, each as its comment and fingerprint."""
    return ", ".join(f"{' '.join(printable_key(key).split()[2:]) or 'no comment'} ({fingerprint(key)})" for key in keys)


@dataclass(frozen=True)
class KeyChange:
    """A change to a node's keys. ``kept`` are no longer declared, but remain because proxmox-swarm did not add them."""

    added: Sequence[str] = ()
    revoked: Sequence[str] = ()
    kept: Sequence[str] = ()

    def __bool__(self) -> bool:
        """Return whether there is anything to change or to report."""
        return bool(self.added or self.revoked or self.kept)

    def lines(self, *, done: bool = False) -> list[str]:
        """Return one log line for each key, worded as a plan or, with ``done``, as a result."""
        add, revoke = (ADDED, REVOKED) if done else (f"{PREFIX} to add", f"{PREFIX} to revoke")
        return [
            *(f"{add}: {describe_keys([key])}" for key in self.added),
            *(f"{revoke}: {describe_keys([key])}" for key in self.revoked),
            *(f"{KEPT}: {describe_keys([key])} was not added by proxmox-swarm. Remove it by hand" for key in self.kept),
        ]


def change(
    declared: Sequence[str], *, found: Collection[str], ours: Iterable[str], former: Iterable[str] = ()
) -> KeyChange:
    """Return the change that the ``declared`` keys cause on a node whose keys have the fingerprints ``found``.

    ``ours`` are the keys that proxmox-swarm added, and ``former`` are the keys that were declared previously.
    """
    managed = {fingerprint(key): key for key in ours}
    extra = set(found) - fingerprints(declared)
    return KeyChange(
        added=[key for key in declared if fingerprint(key) not in found],
        revoked=[key for identity, key in managed.items() if identity in extra],
        kept=[key for key in former if fingerprint(key) in extra - managed.keys()],
    )
