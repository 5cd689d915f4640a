"""Endpoints of users, tokens, roles and rights, and of what `proxmox-swarm setup` changes besides."""

from __future__ import annotations

import uuid
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from proxmox_swarm.lab.pve.core import Call, Pve, route, split_list
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.rights.access import BUILT_IN, PRIVILEGES, PRIVILEGES_OF_8, ROOT

_TOKEN = "/access/users/{userid}/token/{tokenid}"  # noqa: S105 - a path


@route("GET", "/access/ticket")
async def login_page(pve: Pve, call: Call) -> None:
    """Nothing, at once and without a login."""


@route("POST", "/access/ticket")
async def ticket(pve: Pve, call: Call) -> dict[str, Any]:
    """Log in with a password and, in a second request, with the second factor."""
    user = str(call["username"]) if "@" in str(call["username"]) else f"{call['username']}@{call.get('realm', 'pam')}"
    if challenge := call.get("tfa-challenge"):
        pve.access.check_response(user, challenge, str(call["password"]))
    else:
        pve.access.check_password(user, str(call["password"]))
        if pve.faults.active("totp", call.host):
            partial = pve.access.challenge(user)
            return {"username": user, "ticket": partial, "CSRFPreventionToken": uuid.uuid4().hex, "NeedTFA": 1}
    made, prevention = pve.access.log_in(user)
    return {"username": user, "ticket": made, "CSRFPreventionToken": prevention, "clustername": "lab"}


@route("GET", "/access/permissions")
async def permissions(pve: Pve, call: Call) -> dict[str, Any]:
    """What somebody may do, on one path or on all where something is said."""
    who = str(call.get("userid", call.user))
    if who != call.user:
        pve.access.require(call.user, "/access", "Sys.Audit")
    standard = ("/", "/access", "/nodes", "/pool", "/sdn", "/storage", "/vms")
    paths = (call["path"],) if call.get("path") else {*standard, *(entry["path"] for entry in pve.access.entries)}
    held = {path: pve.access.privileges(who, path) for path in sorted(paths)}
    return {path: privileges for path, privileges in held.items() if privileges}


@route("GET", "/access/roles")
async def roles(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All roles with their privileges."""
    built_in = [{"roleid": name, "privs": ",".join(held), "special": 1} for name, held in BUILT_IN.items()]
    return [*built_in, *({"roleid": n, "privs": ",".join(held), "special": 0} for n, held in pve.access.roles.items())]


def _privileges(pve: Pve, call: Call) -> list[str]:
    held = split_list(call.get("privs"))
    known = PRIVILEGES_OF_8 if pve.version.startswith("8.") else PRIVILEGES
    if unknown := [name for name in held if name not in known]:
        raise parameter_error({"privs": f"invalid format - invalid privilege '{unknown[0]}'\n"})
    return held


@route("POST", "/access/roles")
async def make_role(pve: Pve, call: Call) -> None:
    """Make a role."""
    if call["roleid"] in pve.access.roles or call["roleid"] in BUILT_IN:
        raise PveError(f"create role failed: role '{call['roleid']}' already exists")
    pve.access.roles[call["roleid"]] = _privileges(pve, call)
    pve.state.save()


@route("PUT", "/access/roles/{roleid}")
async def change_role(pve: Pve, call: Call) -> None:
    """Give a role other privileges, or more of them."""
    if call["roleid"] not in pve.access.roles:
        raise PveError(f"update role failed: role '{call['roleid']}' does not exist")
    kept = pve.access.roles[call["roleid"]] if call.get("append") else []
    pve.access.roles[call["roleid"]] = list(dict.fromkeys([*kept, *_privileges(pve, call)]))
    pve.state.save()


@route("GET", "/access/users")
async def users(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All users."""
    return [{"userid": name, "enable": 1} for name in (ROOT, *pve.access.users)]


@route("POST", "/access/users")
async def make_user(pve: Pve, call: Call) -> None:
    """Make a user."""
    if call["userid"] in pve.access.users:
        raise PveError(f"create user failed: user '{call['userid']}' already exists")
    pve.access.users[call["userid"]] = {"comment": call.get("comment", ""), "tokens": {}}
    pve.state.save()


@route("GET", "/access/acl")
async def acl(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """Who has which role on which path."""
    return [dict(entry) for entry in pve.access.entries]


@route("PUT", "/access/acl")
async def change_acl(pve: Pve, call: Call) -> None:
    """Give roles on a path, or take them away."""
    subjects = {"user": split_list(call.get("users")), "token": split_list(call.get("tokens"))}
    for role in split_list(call["roles"]):
        if role not in pve.access.roles and role not in BUILT_IN:
            raise PveError(f"ACL update failed: role '{role}' does not exist")
        for kind, names in subjects.items():
            for name in names:
                if name.partition("!")[0] not in (ROOT, *pve.access.users):
                    raise PveError(f"ACL update failed: {kind} '{name}' does not exist")
                entry = {"path": call["path"], "ugid": name, "type": kind, "roleid": role}
                same = [e for e in pve.access.entries if entry.items() <= e.items()]
                for old in same:
                    pve.access.entries.remove(old)
                if not call.get("delete"):
                    pve.access.entries.append({**entry, "propagate": call.get("propagate", 1)})
    pve.state.save()


@route("GET", "/access/users/{userid}/token")
async def tokens(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """A user's tokens."""
    if call["userid"] not in pve.access.users:
        raise PveError(f"no such user ('{call['userid']}')")
    found = pve.access.users[call["userid"]].get("tokens", {})
    return [{"tokenid": name, "privsep": token["privsep"]} for name, token in found.items()]


@route("POST", _TOKEN)
async def make_token(pve: Pve, call: Call) -> dict[str, Any]:
    """Make a token; its secret is in this answer and in no other."""
    user = pve.access.users.get(call["userid"])
    if user is None:
        raise PveError(f"no such user ('{call['userid']}')")
    if call["tokenid"] in user["tokens"]:
        raise parameter_error({"tokenid": f"Token already exists for user '{call['userid']}'"})
    token = user["tokens"][call["tokenid"]] = {"privsep": call.get("privsep", 1), "value": str(uuid.uuid4())}
    pve.state.save()
    return {
        "full-tokenid": f"{call['userid']}!{call['tokenid']}",
        "value": token["value"],
        "info": {"privsep": token["privsep"]},
    }


@route("DELETE", _TOKEN)
async def delete_token(pve: Pve, call: Call) -> None:
    """Remove a token."""
    if pve.access.users.get(call["userid"], {}).get("tokens", {}).pop(call["tokenid"], None) is None:
        raise PveError(f"no such token '{call['tokenid']}' for user '{call['userid']}'")
    pve.state.save()


@route("GET", "/nodes/{node}/certificates/info")
async def certificates(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """The certificate of the cluster's authority and that of the host's API."""
    own = pve.hardware[call.node].certificates if call.node in pve.hardware else ()
    pems = {**pve.certificates, **({"pve-ssl.pem": pve.presented(call.node).read_text()} if pve.presented else {})}
    return [*(_described(name, pem) for name, pem in pems.items()), *map(dict, own)]


def _described(filename: str, pem: str) -> dict[str, Any]:
    """A certificate as PVE::Certificate::get_certificate_info lists it."""
    certificate = x509.load_pem_x509_certificate(pem.encode())
    names = [e.value for e in certificate.extensions if isinstance(e.value, x509.SubjectAlternativeName)]
    return {
        "filename": filename,
        "pem": pem,
        "fingerprint": certificate.fingerprint(hashes.SHA256()).hex(":").upper(),
        "subject": f"/{certificate.subject.rfc4514_string()}",
        "issuer": f"/{certificate.issuer.rfc4514_string()}",
        "san": [str(getattr(name.value, "exploded", name.value)) for listed in names for name in listed],
    }
