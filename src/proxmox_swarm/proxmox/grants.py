"""What is to be changed on Proxmox VE so that the program may do its work, and nothing else."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, count
from typing import Any

from proxmox_swarm.proxmox.api.client import Ask
from proxmox_swarm.proxmox.rights import ITSELF, ROLES, privileges, wanted
from proxmox_swarm.proxmox.storage_types import can_hold
from proxmox_swarm.settings.model import Settings

#: The user that is made, and the name of its first token.
USER, TOKEN = "swarm@pve", "pulumi"


@dataclass(frozen=True)
class Change:
    """One change: as the API takes it, and as the command that does the same on a host."""

    command: str
    method: str
    path: str
    parameters: dict[str, Any] = field(default_factory=dict)


def changes(settings: Settings, version: str, ask: Ask) -> Iterator[Change]:
    """Those that are still to be made, in order; the token is not among them. Raises ProxmoxError."""
    yield from _contents(settings, ask)
    granting = wanted(settings, version)
    yield from (change for _, change in role_changes(granting, version, ask))
    if USER not in {str(entry["userid"]) for entry in ask("access/users")}:
        about = "proxmox-swarm"
        yield Change(
            f"pveum user add {USER} --comment {about}", "POST", "access/users", {"userid": USER, "comment": about}
        )
    granted = {(str(entry["path"]), str(entry["roleid"])) for entry in ask("access/acl") if entry["ugid"] == USER}
    for path, needed in granting.items():
        for role in needed:
            if (path, role) not in granted:
                given = {"path": path, "users": USER, "roles": role, **({"propagate": 0} if path in ITSELF else {})}
                yield Change(grant(path, USER, role), "PUT", "access/acl", given)


def grant(path: str, user: str, role: str) -> str:
    """The command that gives somebody a role on a path."""
    itself = " --propagate 0" if path in ITSELF else ""
    return f"pveum acl modify {shlex.quote(path)} --users {user} --roles {role}{itself}"


def role_changes(granting: Mapping[str, Sequence[str]], version: str, ask: Ask) -> Iterator[tuple[str, Change]]:
    """The roles that are to be granted and are missing or lack something, each with what mends it."""
    roles = {str(entry["roleid"]): set(str(entry.get("privs", "")).split(",")) for entry in ask("access/roles")}
    for role in (name for name in ROLES if any(name in needed for needed in granting.values())):
        held = privileges(role, version)
        if role not in roles:
            command = f'pveum role add {role} --privs "{" ".join(held)}"'
            yield role, Change(command, "POST", "access/roles", {"roleid": role, "privs": ",".join(held)})
        elif missing := [name for name in held if name not in roles[role]]:
            command = f'pveum role modify {role} --append 1 --privs "{" ".join(missing)}"'
            yield role, Change(command, "PUT", f"access/roles/{role}", {"privs": ",".join(missing), "append": 1})


def _contents(settings: Settings, ask: Ask) -> Iterator[Change]:
    """Storages that are to take disks, the image and the first-boot files, and do not yet though they can."""
    needed: dict[str, set[str]] = {}
    for host in settings.proxmox.hosts.values():
        needed.setdefault(host.images, set()).add("import")
        needed.setdefault(host.snippets, set()).add("snippets")
        needed.setdefault(host.datastore, set()).add("images")
    listed = {str(entry["storage"]): entry for entry in ask("storage")}
    for name, kinds in needed.items():
        if (found := listed.get(name)) is None:
            continue  # `doctor` says which there are
        has = set(str(found.get("content", "")).split(",")) - {"", "none"}
        if kinds - has and can_hold(str(found["type"]), has, kinds):
            content = ",".join(sorted(has | kinds))
            yield Change(f"pvesm set {name} --content {content}", "PUT", f"storage/{name}", {"content": content})


def new_token(ask: Ask) -> tuple[str, Change]:
    """A token's id and the change that makes it. Who has one keeps it: a colleague, a CI runner, another stack."""
    exists = USER in {str(entry["userid"]) for entry in ask("access/users")}
    taken = {str(entry["tokenid"]) for entry in ask(f"access/users/{USER}/token")} if exists else set()
    name = next(name for name in chain([TOKEN], (f"{TOKEN}-{n}" for n in count(2))) if name not in taken)
    command = f"pveum user token add {USER} {name} --privsep 0"
    return f"{USER}!{name}", Change(command, "POST", f"access/users/{USER}/token/{name}", {"privsep": 0})
