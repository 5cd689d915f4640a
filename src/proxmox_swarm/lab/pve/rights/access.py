"""Users, tokens, roles, and which user has which role where; what follows from them for a path.

As in pve-access-control: an entry nearer to the path takes the place of those above it, and what does not propagate counts
on its own path alone. ``root@pam`` may do everything, and so may its tokens that are not separated.
"""

from __future__ import annotations

import hmac
import secrets
import urllib.parse
import uuid
from collections.abc import Collection, Iterator
from typing import Any

from proxmox_swarm.lab.pve.errors import NotAuthenticated, PveError
from proxmox_swarm.lab.pve.rights import totp
from proxmox_swarm.lab.pve.state import State

ROOT = "root@pam"
PRIVILEGES = (
    "Datastore.Allocate", "Datastore.AllocateSpace", "Datastore.AllocateTemplate", "Datastore.Audit",
    "Group.Allocate", "Mapping.Audit", "Mapping.Modify", "Mapping.Use", "Permissions.Modify", "Pool.Allocate",
    "Pool.Audit", "Realm.Allocate", "Realm.AllocateUser", "SDN.Allocate", "SDN.Audit", "SDN.Use", "Sys.AccessNetwork",
    "Sys.Audit", "Sys.Console", "Sys.Incoming", "Sys.Modify", "Sys.PowerMgmt", "Sys.Syslog", "User.Modify",
    "VM.Allocate", "VM.Audit", "VM.Backup", "VM.Clone", "VM.Config.CDROM", "VM.Config.CPU", "VM.Config.Cloudinit",
    "VM.Config.Disk", "VM.Config.HWType", "VM.Config.Memory", "VM.Config.Network", "VM.Config.Options", "VM.Console",
    "VM.GuestAgent.Audit", "VM.GuestAgent.FileRead", "VM.GuestAgent.FileSystemMgmt", "VM.GuestAgent.FileWrite",
    "VM.GuestAgent.Unrestricted", "VM.Migrate", "VM.PowerMgmt", "VM.Replicate", "VM.Snapshot", "VM.Snapshot.Rollback",
)  # fmt: skip
#: Version 8 has VM.Monitor in place of the privileges for the guest agent, and no VM.Replicate.
_AGENT = tuple(name for name in PRIVILEGES if name.startswith("VM.GuestAgent."))
PRIVILEGES_OF_8 = ("VM.Monitor", *(name for name in PRIVILEGES if name not in (*_AGENT, "VM.Replicate")))
#: The answer to every bad ticket or token (PVE::HTTPServer::auth_handler).
_REFUSED = "Authentication failed!"
#: The roles that come with Proxmox VE, as far as somebody in the lab may want one.
BUILT_IN = {"Administrator": PRIVILEGES, "NoAccess": ()}


class Access:
    """Who may do what. Changes are in the state, which whoever makes them saves."""

    def __init__(self, state: State, token: tuple[str, str] = ("", ""), password: str = "") -> None:
        """``token`` is the id and secret of root's own token, ``password`` root's; neither is in the state."""
        self._state = state
        self._token = token
        self._password = password
        self._tickets: dict[str, tuple[str, str]] = {}
        self._challenges: dict[str, str] = {}

    @property
    def users(self) -> dict[str, dict[str, Any]]:
        """By user id, what is said of it, with its ``tokens`` by name."""
        return self._state.access.setdefault("users", {})  # type: ignore[no-any-return]

    @property
    def roles(self) -> dict[str, list[str]]:
        """The roles that were made, with their privileges."""
        return self._state.access.setdefault("roles", {})  # type: ignore[no-any-return]

    @property
    def entries(self) -> list[dict[str, Any]]:
        """Who has which role on which path."""
        return self._state.access.setdefault("acl", [])  # type: ignore[no-any-return]

    def check_password(self, user: str, password: str) -> None:
        """Raises PveError for a wrong one."""
        if not (self._password and user == ROOT and hmac.compare_digest(password.encode(), self._password.encode())):
            raise PveError("authentication failure", 401)

    def challenge(self, user: str) -> str:
        """The partial ticket of a user whose second factor is still to come (PVE::API2::AccessControl)."""
        factors = urllib.parse.quote('{"totp":true}', safe='{}"')
        ticket = f"PVE:!tfa!{factors}:{secrets.token_hex(4).upper()}::{secrets.token_urlsafe(32)}"
        self._challenges[ticket] = user
        return ticket

    def check_response(self, user: str, challenge: str, response: str) -> None:
        """Raises PveError unless the response is ``totp:`` and the current code."""
        kind, _, code = response.partition(":")
        if not (self._challenges.get(challenge) == user and kind == "totp" and totp.is_valid(code)):
            raise PveError("authentication failure", 401)

    def log_in(self, user: str) -> tuple[str, str]:
        """A ticket and its token against forged requests."""
        ticket, prevention = f"PVE:{user}:{secrets.token_hex(4).upper()}::{secrets.token_urlsafe(32)}", uuid.uuid4().hex
        self._tickets[ticket] = (user, prevention)
        return ticket, prevention

    def of_ticket(self, ticket: str, prevention: str | None) -> str:
        """Whose ticket it is; a request that changes something has to bring ``prevention``. Raises PveError."""
        user, expected = self._tickets.get(ticket, ("", ""))
        if not user:
            raise NotAuthenticated(_REFUSED)
        if prevention is not None and prevention != expected:
            raise NotAuthenticated("Permission denied - invalid csrf token")
        return user

    def of_token(self, identity: str, secret: str) -> str:
        """The token's own id. Raises PveError."""
        user, _, name = identity.partition("!")
        known = self._token[1] if identity == self._token[0] else self._tokens(user).get(name, {}).get("value", "")
        if not (known and hmac.compare_digest(secret.encode(), known.encode())):
            raise NotAuthenticated(_REFUSED)
        return identity

    def _tokens(self, user: str) -> dict[str, dict[str, Any]]:
        return self.users.get(user, {}).get("tokens", {})  # type: ignore[no-any-return]

    def privileges(self, who: str, path: str) -> dict[str, int]:
        """The privileges of a user or token on a path, each with whether it holds below it too."""
        user, _, name = who.partition("!")
        separated = name and who != self._token[0] and self._tokens(user).get(name, {}).get("privsep", 1)
        if user == ROOT and not separated:
            return dict.fromkeys(PRIVILEGES, 1)
        held = self._held(user, path)
        if separated:
            own = self._held(who, path)
            return {privilege: own[privilege] for privilege in own if privilege in held or user == ROOT}
        return held

    def _held(self, subject: str, path: str) -> dict[str, int]:
        roles: dict[str, int] = {}
        for above in _and_above(path):
            here = {
                entry["roleid"]: entry["propagate"]
                for entry in self.entries
                if (entry["ugid"], entry["path"]) == (subject, above) and (above == path or entry["propagate"])
            }
            roles = here or roles
        held: dict[str, int] = {}
        for role, propagate in roles.items():
            for privilege in self.roles.get(role, BUILT_IN.get(role, ())):
                held[privilege] = max(held.get(privilege, 0), propagate)
        return held

    def may(self, who: str, path: str, privileges: Collection[str], *, one: bool = False) -> bool:
        """Whether somebody has all of these privileges on a path, or ``one`` of them."""
        held = set(self.privileges(who, path))
        if path.startswith("/vms/") and (pool := self._state.pool_of(int(path.removeprefix("/vms/")))):
            held |= self.privileges(who, f"/pool/{pool}").keys()
        if "VM.Monitor" in held:  # the lab checks requests by the schema of version 9
            held.update(_AGENT)
        return any(p in held for p in privileges) if one else all(p in held for p in privileges)

    def require(self, who: str, path: str, *privileges: str, one: bool = False) -> None:
        """Raises what Proxmox VE answers where they are missing."""
        if not self.may(who, path, privileges, one=one):
            raise PveError(f"Permission check failed ({path}, {('|' if one else ', ').join(privileges)})", 403)


def _and_above(path: str) -> Iterator[str]:
    """A path after all that it lies in, from the top."""
    yield "/"
    parts = [part for part in path.split("/") if part]
    for count in range(1, len(parts) + 1):
        yield "/" + "/".join(parts[:count])
