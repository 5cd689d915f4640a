"""A manager's key file that is encrypted with the unlock key, decrypted as swarmkit would."""

from __future__ import annotations

import base64

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from nacl.secret import SecretBox

from proxmox_swarm.swarm.recovery.locked_key import decrypt_key_file

#: The example of "Cryptography in NaCl", section 10, as its tests/secretbox has it.
KEY = bytes.fromhex("1b27556473e985d462cd51197a9a46c76009549eac6474f206c4ee0844f68389")
NONCE = bytes.fromhex("69696ee955b62b73cd62bda875fc73d68219e0036b7a0b37")
BOX = bytes.fromhex(
    "f3ffc7703f9400e52a7dfb4b3d3305d98e993b9f48681273c29650ba32fc76ce48332ea7164d96a4476fb8c531a1186ac0dfc17c98dce87b4da7f011"
    "ec48c97271d2c20f9b928fe2270d6fb863d51738b48eeee314a7cc8ab932164548e526ae90224368517acfeabd6bb3732bc0e9da99832b61ca01b6de"
    "56244a9e88d5f9b37973f622a43d14a6599b1f654cb45a74e355a5"
)
CLEAR = bytes.fromhex(
    "be075fc53c81f2d5cf141316ebeb0c7b5228c52a4c62cbd44b66849b64244ffce5ecbaaf33bd751a1ac728d45e6c61296cdc3c01233561f41db66cce"
    "314adb310e3be8250c46f06dceea3a7fa1348057e2f6556ad6b1318a024a838f21af1fde048977eb48f59ffd4924ca1c60902e52f0a089bc76897040"
    "e082f937763848645e0705"
)
DEK = bytes(range(32))


def record(box: bytes) -> str:
    """Encode a Raft log key as in the key file's header: algorithm, box and nonce."""
    return base64.b64encode(b"\x08\x01\x12" + bytes([len(box)]) + box + b"\x1a\x18" + NONCE).decode()


SEALED = bytes(SecretBox(KEY).encrypt(DEK, NONCE).ciphertext)
RECORD = record(SEALED)


def unlock_key(raw: bytes = KEY) -> str:
    return "SWMKEY-1-" + base64.b64encode(raw).decode().rstrip("=")


@pytest.fixture(scope="module")
def private() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def locked(private: ec.EllipticCurvePrivateKey, **headers: str) -> bytes:
    pem = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(KEY)).decode()
    first, rest = pem.split("\n", 1)
    lines = "".join(f"{name.replace('_', '-')}: {value}\n" for name, value in headers.items())
    return f"{first}\n{lines}\n{rest}".encode()


def test_secretbox_matches_the_format_that_swarmkit_writes() -> None:
    """XSalsa20 and Poly1305 with the tag first."""
    assert SecretBox(KEY).decrypt(BOX, NONCE) == CLEAR


def test_the_right_key_decrypts_the_private_key_and_the_log_keys(private: ec.EllipticCurvePrivateKey) -> None:
    file = locked(private, kek_version="47", raft_dek=RECORD, raft_dek_needs_rotation="true")
    clear = decrypt_key_file(file, [unlock_key(bytes(32)), "nonsense", unlock_key()])
    assert clear is not None
    lines = clear.decode().splitlines()
    headers = dict(line.split(": ") for line in lines if ": " in line)
    assert (headers["kek-version"], headers["raft-dek-needs-rotation"]) == ("0", "true")
    dek = base64.b64decode(headers["raft-dek"])
    assert dek == b"\x12\x20" + DEK, "field 2 of a record whose algorithm is left out: in clear"
    bare = "\n".join(line for line in lines if ": " not in line).replace("KEY-----\n\n", "KEY-----\n")
    found = load_pem_private_key(bare.encode(), password=None)
    form = (Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    assert found.private_bytes(*form) == private.private_bytes(*form)


def test_nothing_is_decrypted_without_a_matching_key(private: ec.EllipticCurvePrivateKey) -> None:
    file = locked(private, kek_version="47", raft_dek=RECORD)
    assert decrypt_key_file(file, [unlock_key(bytes(32)), ""]) is None
    assert decrypt_key_file(file, []) is None
    assert decrypt_key_file(b"-----BEGIN PRIVATE KEY-----", [unlock_key()]) is None


def test_a_log_key_in_another_algorithm_is_refused(private: ec.EllipticCurvePrivateKey) -> None:
    """An engine in FIPS mode uses Fernet, algorithm 2."""
    fernet = base64.b64encode(b"\x08\x02\x12\x03abc").decode()
    assert decrypt_key_file(locked(private, kek_version="1", raft_dek=fernet), [unlock_key()]) is None


@pytest.mark.parametrize("box", [SEALED[:-1], SEALED[:20] + b"x" + SEALED[21:], b""], ids=["short", "changed", "empty"])
def test_a_damaged_log_key_is_refused(private, box: bytes) -> None:
    assert decrypt_key_file(locked(private, kek_version="47", raft_dek=record(box)), [unlock_key()]) is None


@pytest.mark.parametrize("content", [b"\x08\x01", b"\x08"], ids=["no box", "cut off"])
def test_an_incomplete_log_key_is_refused(private, content: bytes) -> None:
    file = locked(private, kek_version="47", raft_dek=base64.b64encode(content).decode())
    assert decrypt_key_file(file, [unlock_key()]) is None
