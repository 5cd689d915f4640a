"""Names of secrets and configs: the engine cannot change their content, so each content has a name of its own.

Imports nothing of Docker or SSH: the program that declares resources names things by it.
"""

from __future__ import annotations

import hashlib
import hmac

#: Label with the name that people gave, on everything of ours that has another one.
NAME_LABEL = "proxmox-swarm.name"

#: The engine takes names of 64 characters at most (swarmkit manager/controlapi/common.go).
_LONGEST = 64
_DIGITS = 12


def engine_name(name: str, version: str) -> str:
    """``<name>-<version>``. The end of a name above 51 characters is replaced by a hash, so that names stay distinct."""
    room = _LONGEST - _DIGITS - 1
    if len(name) > room:
        name = f"{name[: room - 9]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"
    return f"{name}-{version}"


def keyed(key: str, value: str, *more: str) -> str:
    """The version of a secret, and of its templating: 12 hexadecimal digits, against which no guess can be checked without
    the key.
    """
    digest = hmac.new(key.encode(), value.encode(), hashlib.sha256)
    for part in filter(None, more):
        digest.update(b"\0" + part.encode())
    return digest.hexdigest()[:_DIGITS]


def plain(data: bytes, *more: str) -> str:
    """The version of a config: 12 hexadecimal digits of its data, and of its templating: the engine can change neither."""
    digest = hashlib.sha256(data)
    for part in filter(None, more):
        digest.update(b"\0" + part.encode())
    return digest.hexdigest()[:_DIGITS]
