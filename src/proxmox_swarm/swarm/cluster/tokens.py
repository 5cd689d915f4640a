"""Join tokens. A token is read from a manager and verified just before use, and is never stored or printed."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from proxmox_swarm.common.redact import redact
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until

if TYPE_CHECKING:
    from proxmox_swarm.common.deadline import Deadline
    from proxmox_swarm.swarm.engine.api import EngineApi

__all__ = ["ca_digest36", "join_token", "redact"]

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"


def ca_digest36(pem: str) -> str:
    """Return a root CA's digest as it appears in join tokens: SHA-256 as 50 base-36 digits (swarmkit ca/config.go)."""
    number = int(hashlib.sha256(pem.encode()).hexdigest(), 16)
    digits = ""
    while number:
        number, rest = divmod(number, 36)
        digits = _DIGITS[rest] + digits
    return digits.rjust(50, "0")


def join_token(manager: EngineApi, role: str, deadline: Deadline) -> str:
    """Return a role's join token from a manager, verified against that manager's root CA.

    Use the token only in a request body. Raises SwarmError if the digests differ, which happens for a few seconds at
    the end of a CA rotation.
    """
    swarm = retry_until(manager.swarm_inspect, deadline)
    token = swarm.join_token(role)
    digest = ca_digest36(swarm.root_ca)
    if token.split("-")[-2] != digest:
        raise SwarmError(
            "checking the join token",
            target=manager.where,
            cause=f"the token belongs to CA {token.split('-')[-2][:8]}…, but the swarm's root CA is {digest[:8]}…",
            hint="A CA rotation may be finishing: run `up` again.",
        )
    return token
