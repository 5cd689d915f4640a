"""Validators for SSH public keys, which must be one complete line of a supported type, and not a private key."""

from __future__ import annotations

import base64
import binascii
import struct

from proxmox_swarm.settings.checks.values import refuse
from proxmox_swarm.settings.errors import contains_secret

FIELDS = {
    "ssh-ed25519": 2,
    "ssh-rsa": 3,
    "ecdsa-sha2-nistp256": 3,
    "ecdsa-sha2-nistp384": 3,
    "ecdsa-sha2-nistp521": 3,
    "sk-ssh-ed25519@openssh.com": 3,
    "sk-ecdsa-sha2-nistp256@openssh.com": 4,
}
"""The number of fields in the blob of each accepted type (RFC 4253 §6.6, RFC 5656, RFC 8709, OpenSSH PROTOCOL.u2f)."""

MIN_RSA_BITS = 2048


def ssh_public_key(value: str) -> str:
    """Validate an OpenSSH public key, and return its line with single spaces."""
    if contains_secret(value):
        refuse(
            "this is a PRIVATE key: remove it from the file, create a new key pair, and use the content "
            "of the .pub file"
        )
    parts = value.split()
    if len(parts) == 1 and (value.startswith(("~", "/", "./")) or value.endswith(".pub")):
        refuse("this is a path: use the content of the .pub file instead")
    if parts and parts[0] not in FIELDS and any(word in FIELDS for word in parts[1:]):
        refuse("options or a host name before the key type are not supported: remove them")
    if len(value.strip().splitlines()) != 1 or len(parts) < 2 or not value.isprintable():
        refuse("not a single-line OpenSSH public key")
    kind, body = parts[:2]
    if kind not in FIELDS:
        refuse("unsupported key type")
    try:
        fields = _fields(base64.b64decode(body, validate=True))
    except (binascii.Error, ValueError):
        refuse("the key's base64 part is damaged or truncated")
    if fields[:1] != [kind.encode()] or len(fields) != FIELDS[kind]:
        refuse("the key's base64 part does not match its key type")
    if kind == "ssh-ed25519" and len(fields[1]) != 32:
        refuse("the key's base64 part is damaged or truncated")
    if kind == "ssh-rsa" and int.from_bytes(fields[2], "big").bit_length() < MIN_RSA_BITS:
        refuse(f"the RSA key is shorter than {MIN_RSA_BITS} bits")
    return " ".join(parts)


def host_key(value: str) -> str:
    """Validate a public host key, and return it without its comment. It must be Ed25519, the type that new VMs get."""
    kind, body = ssh_public_key(value).split()[:2]
    return f"{kind} {body}" if kind == "ssh-ed25519" else refuse("not an ssh-ed25519 key")


def _fields(blob: bytes) -> list[bytes]:
    """Return the length-prefixed fields of a key blob (RFC 4251 §5). Raises ValueError if a field is truncated."""
    fields: list[bytes] = []
    offset = 0
    while offset < len(blob):
        if offset + 4 > len(blob):
            raise ValueError("truncated key field")
        (length,) = struct.unpack_from(">I", blob, offset)
        start, offset = offset + 4, offset + 4 + length
        if offset > len(blob):
            raise ValueError("truncated key field")
        fields.append(blob[start:offset])
    return fields
