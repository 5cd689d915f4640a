"""The check of an LDAP directory before a node depends on it. The lab tests use a real directory."""

from __future__ import annotations

import socket
from typing import Any

import pytest

from proxmox_swarm.host.remote.features import ldap_check
from proxmox_swarm.host.remote.features.ldap_check import ENTRY, SEQUENCE, TEXT, encode
from tests import golden

DONE = 0x65
ARGS: dict[str, Any] = {"uris": ["ldaps://one", "ldaps://two"], "layout": "rfc2307"}


def response(kind: int, *parts: bytes) -> bytes:
    return encode(SEQUENCE, encode(ldap_check.INTEGER, b"\1"), encode(kind, *parts))


def result(code: int, message: bytes) -> bytes:
    return response(DONE, encode(ldap_check.CHOICE, bytes([code])), encode(TEXT, b""), encode(TEXT, message))


def group(member: bytes) -> tuple[bytes, bytes]:
    """An entry's name and attributes."""
    attribute = encode(SEQUENCE, encode(TEXT, member), encode(0x31, encode(TEXT, b"alice" * 100)))
    return encode(TEXT, b"cn=admins"), encode(SEQUENCE, attribute)


def test_entries_and_results_are_parsed_with_short_and_long_length_forms() -> None:
    client, server = socket.socketpair()
    short = b"\x30\x0c\x02\x01\x01\x65\x07\x0a\x01\x00\x04\x00\x04\x00"  # as slapd writes it
    with client, server:
        server.sendall(response(ENTRY, *group(b"memberUid")) + short + result(49, b"no"))
        code, message, [entry] = ldap_check.send_request(client, b"")
        assert (code, message) == (0, "result code 0")
        ldap_check.check_members(ARGS, "admins", entry)
        assert ldap_check.send_request(client, b"") == (49, "result code 49 no", [])
        server.shutdown(socket.SHUT_WR)
        with pytest.raises(OSError, match="closed"):
            ldap_check.send_request(client, b"")


def test_a_group_with_another_member_attribute_reports_the_schema_setting() -> None:
    with golden.raises(SystemExit, "member", "access.ldap.schema", "rfc2307bis"):
        ldap_check.check_members(ARGS, "admins", b"".join(group(b"member")))


def test_the_check_fails_only_if_all_servers_are_offline(monkeypatch: pytest.MonkeyPatch) -> None:
    offline = ["ldaps://one"]

    def check(_: Any, uri: str) -> None:
        if uri in offline:
            raise TimeoutError("timed out")

    monkeypatch.setattr(ldap_check, "check", check)
    assert ldap_check.main(ARGS) == {"away": ["ldaps://one: timed out"]}
    offline.append("ldaps://two")
    with golden.raises(SystemExit, "ldaps://one", "ldaps://two"):
        ldap_check.main(ARGS)
