"""Rules about people from an LDAP directory: nothing in plain text, an account that can read, somebody who gets in."""

from __future__ import annotations

from collections.abc import Iterator

from pydantic import SecretStr

from proxmox_swarm.settings.errors import Problem, listed, show
from proxmox_swarm.settings.parse import Draft
from proxmox_swarm.settings.rules import secrets

PATH = ("access", "ldap")


def check(draft: Draft) -> Iterator[Problem]:
    """All rules about logins from a directory."""
    ldap = draft.access.ldap if draft.access is not None else None
    if ldap is None:
        return
    for index, uri in enumerate(ldap.uris):
        if uri.startswith("ldap://") and not ldap.start_tls:
            why = "plain text: everybody on the way could read the passwords"
            yield Problem((*PATH, "uris", index), show(uri), why, "an ldaps:// address, or `startTls: true` beside it")
        elif uri.startswith("ldaps://") and ldap.start_tls:
            why = "encrypted from the start, so there is no StartTLS"
            yield Problem((*PATH, "uris", index), show(uri), why, "an ldap:// address, or settings without `startTls`")
    for index, group in enumerate(ldap.sudo):
        if group not in ldap.login:
            why = "its members may not log in"
            yield Problem((*PATH, "sudo", index), show(group), why, f"a group of login: {listed(ldap.login)}")
    if (ldap.bind is None) != (ldap.password is None):
        absent = "bind" if ldap.bind is None else "password"
        yield Problem((*PATH, absent), None, "missing", "both bind and password, or neither")
    if ldap.password is not None:
        yield from _password(ldap.password, draft)


def _password(name: str, draft: Draft) -> Iterator[Problem]:
    yield from secrets.typed(draft, (*PATH, "password"), name, what="password", owner="the directory")
    secret = draft.secrets.get(name)
    if isinstance(secret, SecretStr) and not _fits(secret):  # never shown
        accepted = "one line that neither begins nor ends with a space, as sssd.conf can hold it"
        yield Problem(("secrets", name), None, "no password for SSSD", accepted)


def _fits(secret: SecretStr) -> bool:
    value = secret.get_secret_value()
    return value == value.strip() and value.isprintable()
