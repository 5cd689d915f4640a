"""Commands complete the environment of their own process: what one test leaves there is not the next one's."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

#: What a developer's shell may say about a stack of theirs.
PREFIXES = ("PULUMI_", "PROXMOX_", "XDG_")


@pytest.fixture(autouse=True)
def clean_environment() -> Iterator[None]:
    before = dict(os.environ)
    for name in [name for name in os.environ if name.startswith(PREFIXES)]:
        del os.environ[name]
    yield
    os.environ.clear()
    os.environ.update(before)
