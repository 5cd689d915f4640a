"""Logins from an LDAP directory."""

from __future__ import annotations

from typing import Literal

from proxmox_swarm.settings.schema.types import (
    Dn,
    Group,
    Keys,
    LdapUri,
    Maybe,
    Name,
    key,
)

GROUPS = "a list of group names as `getent group` shows them: letters, digits, `.`, `_`, `-`"


class Ldap(Keys):
    """`access.ldap`: people log in with their [account from an LDAP directory](operations.md#accounts-from-ldap)."""

    uris: list[LdapUri] = key(
        "Its servers, in the order they are asked.",
        "a list of ldaps:// addresses; or of ldap:// ones with `startTls: true`",
        example="['ldaps://ldap.example.org']",
        min_length=1,
    )
    start_tls: bool = key("StartTLS, on port 389.", "true or false", default=False, example="true")
    ca: Maybe[str] = key(
        "PEM file of the authority that signed the servers' certificates.",
        "a path relative to the project",
        default=None,
        example="ldap-ca.pem",
        otherwise="the system's",
        min_length=1,
    )
    base: Dn = key(
        "Where people (`posixAccount`) and groups (`posixGroup`) are.",
        "a distinguished name",
        example="dc=example,dc=org",
    )
    layout: Literal["rfc2307", "rfc2307bis"] = key(
        "Whether groups name members by `memberUid` or, with `rfc2307bis`, by `member`.",
        "rfc2307 or rfc2307bis",
        default="rfc2307",
        example="rfc2307bis",
        called="schema",
    )
    bind: Maybe[Dn] = key(
        "The account that reads the directory.",
        "a distinguished name",
        default=None,
        example="cn=reader,dc=example,dc=org",
        otherwise="anonymous",
    )
    password: Maybe[Name] = key(
        "The secret with its password.",
        "a key of `secrets`",
        default=None,
        example="ldap_reader",
        otherwise="none",
    )
    login: list[Group] = key("Groups that may log in.", GROUPS, example="[admins]", min_length=1)
    sudo: list[Group] = key(
        "Those that may use `sudo`, with their password.",
        GROUPS,
        default=list,
        example="[admins]",
        otherwise="nobody",
    )
    ssh: list[Literal["publickey", "password"]] = key(
        "`publickey` (their `sshPublicKey`), `password`, or both.",
        "a list of publickey and password",
        example="[publickey]",
        min_length=1,
    )
