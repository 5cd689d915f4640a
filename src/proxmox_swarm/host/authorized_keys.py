"""Manage the authorized SSH keys on a running node: add declared keys, and revoke managed keys that are undeclared."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.errors import AuthenticationFailed, CommandFailed
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.public_keys import describe_keys, printable_key
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection, verify_login

LOGIN_TIMEOUT = 30.0


@dataclass(frozen=True)
class Authorized:
    """The keys ``found`` in authorized_keys, and ``ours``: all keys that proxmox-swarm added, including revoked ones."""

    found: list[str]
    ours: list[str]


def observe(conn: Connection, *, ours: Sequence[str], cloud_init: bool) -> Authorized:
    """Read the node's keys. With ``cloud_init``, the keys in its user-data also count as managed. Raises HostError."""
    return _authorized(_run(conn, {"ours": list(ours), "cloud_init": cloud_init}))


def apply(
    conn: Connection, keys: Sequence[str], *, ours: Sequence[str], cloud_init: bool, only_here: bool = False
) -> tuple[Authorized, Authorized]:
    """Authorize ``keys`` and revoke all other managed keys. Return the node's keys before and after the change.

    With ``only_here``, the managed keys of the node's other accounts are also revoked.

    If a new login fails afterwards, the revoked keys are restored over the open connection and AuthenticationFailed is
    raised. Other failures raise HostError.
    """
    args = {"ours": list(ours), "cloud_init": cloud_init}
    result = _run(conn, {**args, "keys": list(keys), **({"only_here": True} if only_here else {})})
    before = _authorized({**result, "found": result["before"]})
    if result["removed"]:
        try:
            verify_login(conn.target, LOGIN_TIMEOUT)
        except AuthenticationFailed as error:
            _run(conn, {**args, "keys": [*keys, *result["removed"]]})
            raise AuthenticationFailed(
                f"revoking {describe_keys(key for key in result['before'] if key not in result['found'])}",
                target=str(conn.target),
                cause=f"a new login failed afterwards ({error.cause}), so the keys were restored",
                hint="Log in with a key that is still in access.keys, then run `up` again.",
            ) from error
    return before, _authorized(result)


def _run(conn: Connection, args: dict[str, Any]) -> dict[str, Any]:
    what = f"{'changing' if 'keys' in args else 'reading'} the SSH keys of {conn.target.user}"
    run = run_script if "keys" in args else repeatable(run_script)
    result: dict[str, Any] = run(conn, "authorized_keys", {**args, "user": conn.target.user}, what=what, timeout=60)
    if refused := result.get("refused"):
        raise CommandFailed(
            what,
            target=str(conn.target),
            cause=refused,
            hint="Make ~/.ssh a folder and authorized_keys a regular file that the account can write, then run `up` again.",
        )
    return result


def _authorized(result: dict[str, Any]) -> Authorized:
    return Authorized([printable_key(key) for key in result["found"]], [printable_key(key) for key in result["ours"]])
