"""The one-time codes of root's second factor, while the fault ``totp`` is on."""

from __future__ import annotations

import time

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP

_STEP = 30
#: The test key of RFC 6238: it protects nothing.
_CODES = TOTP(b"12345678901234567890", 6, SHA1(), _STEP)  # noqa: S303 - what authenticator apps use


def code(at: float | None = None) -> str:
    """The code that an authenticator app shows now, or at that time."""
    return _CODES.generate(time.time() if at is None else at).decode()


def is_valid(given: str) -> bool:
    """Whether a code is the current one or its neighbour."""
    return given in {code(time.time() + offset) for offset in (-_STEP, 0, _STEP)}
