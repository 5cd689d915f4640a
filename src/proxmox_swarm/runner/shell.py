"""A stack's variables as shell code, and how our commands recognize the variables that this code has set."""

from __future__ import annotations

import hashlib
import re
import shlex
from collections.abc import Mapping, MutableMapping

from proxmox_swarm.common.errors import CommandError

#: Lists what ``env`` has added to a shell, as NAME:DIGEST. The digest shows whether the user has changed it since.
EXPORTED = "PROXMOX_SWARM_EXPORTED"
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


def exports(wanted: Mapping[str, str], shell: Mapping[str, str], replaced: Mapping[str, str]) -> list[str]:
    """The lines that add ``wanted`` to ``shell``, whose own variables stay unless they are ``replaced``.

    Raises CommandError for a name that a shell would read as code.
    """
    added = {name: value for name, value in wanted.items() if name not in shell} | dict(replaced)
    if bad := [name for name in added if not _NAME.fullmatch(name)]:
        raise CommandError(f"{bad[0]!r} cannot be a shell variable. Correct it in the stack's environment file")
    record = " ".join(_entry(name, value) for name, value in added.items() if name != "PATH")
    return [f"export {name}={shlex.quote(value)}" for name, value in {**added, EXPORTED: record}.items()]


def remove_exported(environment: MutableMapping[str, str]) -> list[str]:
    """Remove what ``env`` has added and the user has not changed; returns the names.

    The shell's variables win over a stack's file, so a command for staging would otherwise use prod's backend and token.
    """
    record = environment.pop(EXPORTED, "").split()
    names = [name for name, value in environment.items() if _NAME.fullmatch(name) and _entry(name, value) in record]
    for name in names:
        del environment[name]
    return names


def _entry(name: str, value: str) -> str:
    return f"{name}:{hashlib.sha256(value.encode(errors='surrogateescape')).hexdigest()[:8]}"
