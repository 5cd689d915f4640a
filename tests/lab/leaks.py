"""Find secrets in data, including encoded data, and on the command lines of this machine's processes."""

from __future__ import annotations

import base64
import binascii
import contextlib
import gzip
import json
import os
import re
import threading
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

SECRET = re.compile(rb"SWMTKN-1-[0-9a-z]{40,}|SWMKEY-1-|BEGIN [A-Z ]*PRIVATE KEY")
BASE64 = re.compile(rb"[A-Za-z0-9+/_-]{40,}={0,2}")


def layers(data: bytes, depth: int = 4) -> Iterator[bytes]:
    """Yield the data and everything encoded in it: gzip, base64 and nested JSON strings."""
    yield data
    if depth == 0:
        return
    if data[:2] == b"\x1f\x8b":
        with contextlib.suppress(OSError, EOFError, zlib.error):
            yield from layers(gzip.decompress(data), depth - 1)
    with contextlib.suppress(ValueError, RecursionError):
        yield from _strings(json.loads(data), depth)
    for found in BASE64.findall(data):
        try:
            decoded = base64.b64decode(found.translate(bytes.maketrans(b"-_", b"+/")) + b"==", validate=False)
        except binascii.Error:
            continue
        if len(decoded) > 20:
            yield from layers(decoded, depth - 1)


def _strings(value: Any, depth: int) -> Iterator[bytes]:
    if isinstance(value, str) and value[:1] in '{["':
        yield from layers(value.encode(), depth - 1)
    elif isinstance(value, dict):
        for entry in value.values():
            yield from _strings(entry, depth)
    elif isinstance(value, list):
        for entry in value:
            yield from _strings(entry, depth)


def leaks(data: bytes, known: bytes = b"no such text in any file of ours") -> list[bytes]:
    """Return the strings in the data that match a secret pattern or equal ``known``."""
    found: set[bytes] = set()
    for layer in layers(data):
        found |= {match[:40] for match in SECRET.findall(layer)} | ({known} if known in layer else set())
    return sorted(found)


class Watch(threading.Thread):
    """A thread that collects the command lines of all processes."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.seen: set[bytes] = set()
        self.done = threading.Event()

    def run(self) -> None:
        scan_counts: dict[str, int] = {}
        while not self.done.is_set():
            pids = filter(str.isdigit, os.listdir("/proc"))  # noqa: PTH208 - a hundred times a second
            scan_counts = {name: scan_counts.get(name, 0) + 1 for name in pids}
            # A process usually calls exec soon after it starts, so older processes are read only occasionally.
            for name in (name for name, count in scan_counts.items() if count < 20 or count % 50 == 0):
                with contextlib.suppress(OSError):
                    self.seen.add(Path("/proc", name, "cmdline").read_bytes())
            time.sleep(0.01)
