"""Commands modify their process's environment, so restore it after each test."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

#: Variables that a developer's shell may set for a real stack.
PREFIXES = ("PULUMI_", "PROXMOX_", "XDG_")


@pytest.fixture(autouse=True)
def clean_environment() -> Iterator[None]:
    before = dict(os.environ)
    for name in [name for name in os.environ if name.startswith(PREFIXES)]:
        del os.environ[name]
    yield
    os.environ.clear()
    os.environ.update(before)
