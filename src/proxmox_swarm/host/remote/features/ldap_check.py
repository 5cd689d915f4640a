"""Find out whether an LDAP directory can be used as declared, before anything here is changed for it.

``args``: ``uris``, ``start_tls``, ``ca`` (PEM text; null: whom the system trusts), ``base``, ``layout``, ``bind`` and
``password`` (null: anonymous), ``groups`` that have to be there. Result: ``away``, the servers that do not answer, each with
the reason. Every server that answers has to be right: SSSD would go over to a wrong one on the night the right one fails.
"""

from __future__ import annotations

import socket
import ssl
from typing import Any

SYSTEM_CA = "/etc/ssl/certs/ca-certificates.crt"
#: For each answer of a server.
TIMEOUT = 5.0
#: How a group names its members, by SSSD's ldap_schema.
MEMBERS = {"rfc2307": "memberUid", "rfc2307bis": "member"}
AGAIN = "then run `up` again"
#: Of LDAP (RFC 4511): requests, answers, result codes. Of its encoding, BER: the plain types.
BIND, SEARCH, EXTENDED, ENTRY, REFERENCE = 0x60, 0x63, 0x77, 0x64, 0x73
SUCCESS, NO_SUCH_OBJECT, INVALID_CREDENTIALS = 0, 32, 49
BOOLEAN, INTEGER, TEXT, CHOICE, SEQUENCE = 0x01, 0x02, 0x04, 0x0A, 0x30
BASE, SUBTREE = b"\0", b"\2"
START_TLS = b"1.3.6.1.4.1.1466.20037"


def encoded(tag: int, *parts: bytes) -> bytes:
    """One value in BER."""
    body = b"".join(parts)
    return bytes([tag, 0x84]) + len(body).to_bytes(4, "big") + body


def decoded(data: bytes) -> list[tuple[int, bytes]]:
    """The values in a row, each with its tag."""
    found = []
    while data:
        start, size = 2, data[1]
        if size & 0x80:
            start += size & 0x7F
            size = int.from_bytes(data[2:start], "big")
        found.append((data[0], data[start : start + size]))
        data = data[start + size :]
    return found


def received(connection: socket.socket) -> tuple[int, bytes]:
    """The next answer: its kind, and what is in it."""

    def exactly(size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := connection.recv(size - len(data))):
                raise ConnectionResetError("the connection was closed")
            data += more
        return data

    size = exactly(2)[1]
    if size & 0x80:
        size = int.from_bytes(exactly(size & 0x7F), "big")
    return decoded(exactly(size))[1]


def asked(connection: socket.socket, request: bytes) -> tuple[int, str, list[bytes]]:
    """What a server answers: the result code, the same in words, and the entries that it found."""
    connection.sendall(encoded(SEQUENCE, encoded(INTEGER, b"\1"), request))
    entries = []
    while True:
        kind, body = received(connection)
        if kind == ENTRY:
            entries.append(body)
        elif kind != REFERENCE:
            code, _, words = (value for _, value in decoded(body)[:3])
            number = int.from_bytes(code, "big")
            return number, f"result code {number} {words.decode(errors='replace')}".strip(), entries


def connected(args: dict[str, Any], uri: str) -> ssl.SSLSocket:
    """Reach a server by TLS, its certificate checked. Raises OSError; SystemExit where it must not be talked to."""
    scheme, _, address = uri.partition("://")
    host, _, port = address.partition(":")
    trusted = ssl.create_default_context(cafile=None if args["ca"] else SYSTEM_CA, cadata=args["ca"])
    # SSSD takes the certificates of home-made authorities, which often lack what this asks for since Python 3.13.
    trusted.verify_flags &= ~ssl.VERIFY_X509_STRICT
    plain = socket.create_connection((host, int(port or (636 if scheme == "ldaps" else 389))), TIMEOUT)
    if args["start_tls"]:
        code, said, _ = asked(plain, encoded(EXTENDED, encoded(0x80, START_TLS)))
        if code != SUCCESS:
            raise SystemExit(f"{uri} refuses StartTLS ({said}), and nothing is sent in plain text. Use ldaps://")
    try:
        return trusted.wrap_socket(plain, server_hostname=host)
    except ssl.SSLCertVerificationError as error:
        why = error.verify_message.rstrip(".")
        raise SystemExit(
            f"the certificate of {uri} is refused: {why}. Set access.ldap.ca to that of the authority which signed it, and "
            f"the address to a name in it, {AGAIN}"
        ) from None


def search(base: str, scope: bytes, only: bytes, *attributes: bytes) -> bytes:
    """A request for entries."""
    no_limit = encoded(INTEGER, b"\0")
    wanted = encoded(SEQUENCE, *(encoded(TEXT, name) for name in attributes))
    options = (encoded(CHOICE, scope), encoded(CHOICE, b"\0"), no_limit, no_limit, encoded(BOOLEAN, b"\0"))
    return encoded(SEARCH, encoded(TEXT, base.encode()), *options, only, wanted)


def equal(name: bytes, value: bytes) -> bytes:
    """A filter: an attribute has this value."""
    return encoded(0xA3, encoded(TEXT, name), encoded(TEXT, value))


def check(args: dict[str, Any], uri: str) -> None:
    """Log in to a server, and look for what SSSD will. Raises OSError, SystemExit."""
    base, who = args["base"], args["bind"] or ""
    with connected(args, uri) as connection:
        password = encoded(0x80, (args["password"] or "").encode())
        code, said, _ = asked(connection, encoded(BIND, encoded(INTEGER, b"\3"), encoded(TEXT, who.encode()), password))
        if code != SUCCESS:
            why = "wrong name or password, " if code == INVALID_CREDENTIALS else ""
            raise SystemExit(
                f"{uri} refuses {who or 'anonymous reading'}: {why}{said}. Correct access.ldap.bind and its password, {AGAIN}"
            )
        code, said, found = asked(connection, search(base, BASE, encoded(0x87, b"objectClass"), b"1.1"))
        if code != SUCCESS or not found:
            why = "no such entry, " if code == NO_SUCH_OBJECT else ""
            raise SystemExit(
                f"{uri} does not show {base} to {who or 'everybody'}: {why}{said}. Correct access.ldap.base, or who may "
                f"read it, {AGAIN}"
            )
        for group in args["groups"]:
            only = encoded(0xA0, equal(b"objectClass", b"posixGroup"), equal(b"cn", group.encode()))
            _, said, found = asked(connection, search(base, SUBTREE, only, *map(str.encode, MEMBERS.values())))
            if not found:
                raise SystemExit(
                    f"{uri} shows no group {group} (objectClass posixGroup) below {base} ({said}): nobody could log in. "
                    f"Correct access.ldap.login or base, {AGAIN}"
                )
            check_members(args, group, found[0])


def check_members(args: dict[str, Any], group: str, entry: bytes) -> None:
    """A group that names its members in another way than SSSD will look for has none. Raises SystemExit."""
    attributes = decoded(decoded(entry)[1][1])
    names = {decoded(attribute)[0][1].decode().lower() for _, attribute in attributes}
    ways = [way for way, member in MEMBERS.items() if member.lower() in names]
    if ways and args["layout"] not in ways:
        raise SystemExit(
            f"group {group} names its members by {MEMBERS[ways[0]]}: nobody could log in. "
            f"Set access.ldap.schema to {ways[0]}, {AGAIN}"
        )


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Ask every server."""
    away = []
    for uri in args["uris"]:
        try:
            check(args, uri)
        except OSError as error:
            away.append(f"{uri}: {error.strerror or error}")
    if len(away) == len(args["uris"]):
        raise SystemExit(f"no server of the directory answers ({'; '.join(away)}). Check access.ldap.uris, {AGAIN}")
    return {"away": away}
