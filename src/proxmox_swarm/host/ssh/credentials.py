"""How this operator logs in: from the environment alone, so that no key path or jump host is ever part of a resource.

``PROXMOX_SWARM_SSH_KEY``   path of a private key file without passphrase; else
``SSH_AUTH_SOCK``           an agent, and besides it the usual files ``~/.ssh/id_ed25519``, …
``PROXMOX_SWARM_SSH_JUMP``  ``user@host[:port]`` to go through; its host key must be in ``~/.ssh/known_hosts``
"""

from __future__ import annotations

import asyncio
import base64
import os
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import asyncssh

from proxmox_swarm.common.errors import AuthenticationFailed
from proxmox_swarm.host.ssh.loop import call

KEY_VARIABLE = "PROXMOX_SWARM_SSH_KEY"
JUMP_VARIABLE = "PROXMOX_SWARM_SSH_JUMP"
AGENT_TIMEOUT = 10.0
_JUMP = re.compile(r"(?P<user>[^@\s]+)@(?:\[(?P<v6>[0-9a-fA-F:]+)\]|(?P<host>[^:\s\[\]]+))(?::(?P<port>\d+))?")


@dataclass(frozen=True)
class Jump:
    """A host to go through."""

    user: str
    host: str
    port: int


def jump_host() -> Jump | None:
    """The jump host of the environment, if any. Raises AuthenticationFailed when it is not written user@host[:port]."""
    text = os.environ.get(JUMP_VARIABLE, "").strip()
    if not text:
        return None
    match = _JUMP.fullmatch(text)
    if match is None:
        raise AuthenticationFailed(
            f"reading {JUMP_VARIABLE}", cause=f"{text!r} is not user@host[:port]", hint="Correct it or unset it."
        )
    return Jump(match["user"], match["v6"] or match["host"], int(match["port"] or 22))


def known_hosts() -> Path:
    """The operator's own list of host keys, used for the jump host and for managers that no setting declares."""
    return Path.home() / ".ssh" / "known_hosts"


def login_options() -> dict[str, Any]:
    """asyncssh's options for the keys to log in with. Raises AuthenticationFailed when the named key cannot be read."""
    path = os.environ.get(KEY_VARIABLE, "").strip()
    if path:
        try:
            key = asyncssh.read_private_key(Path(path).expanduser())
        except (OSError, asyncssh.KeyImportError, asyncssh.KeyEncryptionError) as error:
            raise AuthenticationFailed(
                f"reading the private key {path} from {KEY_VARIABLE}",
                cause=str(error),
                hint="Set it to a private key file without a passphrase, or unset it and use ssh-agent.",
            ) from error
        return {"client_keys": [key], "agent_path": None}
    return {}


def offered_keys() -> list[str]:
    """The public keys that a login would try. Raises AuthenticationFailed when the named key cannot be read."""
    return call(_offered_keys())


async def _offered_keys() -> list[str]:
    options = asyncssh.SSHClientConnectionOptions(config=None, known_hosts=None, **login_options())
    pairs = list(options.client_keys or ())
    if options.agent_path:
        with suppress(OSError, ValueError):  # a login does without an agent that fails, too
            async with asyncio.timeout(AGENT_TIMEOUT), asyncssh.connect_agent(options.agent_path) as agent:
                pairs += await agent.get_keys()
    return [f"{pair.get_algorithm()} {base64.b64encode(pair.public_data).decode()}" for pair in pairs]
