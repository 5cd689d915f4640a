"""The lab tests' secret search also finds encoded and compressed secrets."""

from __future__ import annotations

import base64
import gzip
import json

import pytest

from tests.lab.leaks import leaks

PEM = b"-----BEGIN OPENSSH " + b"PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQ"


@pytest.mark.parametrize(
    "hidden",
    [
        PEM,
        base64.b64encode(PEM),
        gzip.compress(PEM),
        json.dumps({"a": json.dumps({"b": base64.b64encode(gzip.compress(PEM)).decode()})}).encode(),
        b"SWMTKN-1-" + b"0" * 50 + b"-" + b"a" * 25,
    ],
    ids=["plain", "base64", "gzip", "nested", "token"],
)
def test_the_search_finds_plain_encoded_and_compressed_secrets(hidden: bytes) -> None:
    assert leaks(hidden)
