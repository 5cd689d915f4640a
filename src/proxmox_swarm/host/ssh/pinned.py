"""Host keys that people have pinned themselves, for hosts that no stack knows yet."""

from __future__ import annotations

from pathlib import Path

import asyncssh

PREFERRED = "ssh-ed25519"


def pinned_key(file: Path, address: str, port: int = 22) -> str | None:
    """The key of an address in a known-hosts file as ``ssh-ed25519 AAAA…``, or None. Ed25519 is preferred, RSA is last."""
    if not file.is_file():
        return None
    hosts = asyncssh.read_known_hosts(str(file))
    found, _, revoked, *_ = asyncssh.match_known_hosts(hosts, address, "", None if port == 22 else port)
    keys = [" ".join(key.export_public_key().decode().split()[:2]) for key in found if key not in revoked]
    return min(keys, key=lambda key: (not key.startswith(PREFERRED), key.startswith("ssh-rsa ")), default=None)
