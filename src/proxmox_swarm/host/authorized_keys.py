"""The SSH keys of the account on a running node: add the declared ones, revoke the others that we added."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.errors import AuthenticationFailed, CommandFailed
from proxmox_swarm.host.public_keys import named, printable
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection, log_in_anew

LOGIN_TIMEOUT = 30.0


@dataclass(frozen=True)
class Authorized:
    """The keys ``found`` in authorized_keys, and those that are ``ours``: we added them, and may have revoked them since."""

    found: list[str]
    ours: list[str]


def observe(conn: Connection, *, ours: Sequence[str], cloud_init: bool) -> Authorized:
    """What the node has. With ``cloud_init`` the keys in its user-data count as ours, too. Raises HostError."""
    return _authorized(_run(conn, {"ours": list(ours), "cloud_init": cloud_init}))


def apply(
    conn: Connection, keys: Sequence[str], *, ours: Sequence[str], cloud_init: bool, only_here: bool = False
) -> tuple[Authorized, Authorized]:
    """Authorize ``keys`` and no other key of ours. Returns what the node had before, and what it has now.

    With ``only_here``, the keys that we added to other accounts of the node are revoked.

    If a new login fails afterwards, the revoked keys are put back over the open connection and AuthenticationFailed is
    raised. Otherwise raises HostError.
    """
    args = {"ours": list(ours), "cloud_init": cloud_init}
    result = _run(conn, {**args, "keys": list(keys), **({"only_here": True} if only_here else {})})
    before = _authorized({**result, "found": result["before"]})
    if result["removed"]:
        try:
            log_in_anew(conn.target, LOGIN_TIMEOUT)
        except AuthenticationFailed as error:
            _run(conn, {**args, "keys": [*keys, *result["removed"]]})
            raise AuthenticationFailed(
                f"revoking {named(key for key in result['before'] if key not in result['found'])}",
                target=str(conn.target),
                cause=f"a new login failed afterwards ({error.cause}), so the keys were put back",
                hint="Log in with a key that stays in swarm:access.keys, then run `up` again.",
            ) from error
    return before, _authorized(result)


def _run(conn: Connection, args: dict[str, Any]) -> dict[str, Any]:
    what = f"{'changing' if 'keys' in args else 'reading'} the SSH keys of {conn.target.user}"
    result: dict[str, Any] = run_script(
        conn, "authorized_keys", {**args, "user": conn.target.user}, what=what, timeout=60
    )
    if refused := result.get("refused"):
        raise CommandFailed(
            what,
            target=str(conn.target),
            cause=refused,
            hint="Make ~/.ssh a folder and authorized_keys a regular file that the account can write, then run `up` again.",
        )
    return result


def _authorized(result: dict[str, Any]) -> Authorized:
    return Authorized([printable(key) for key in result["found"]], [printable(key) for key in result["ours"]])
