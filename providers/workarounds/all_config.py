"""``pulumi.Config`` cannot list its keys, so a program could not report a misspelled key (pulumi/config.py, 3.259)."""

from __future__ import annotations

from typing import Any

from pulumi.runtime.config import CONFIG


def values() -> dict[str, Any]:
    """Return the program's whole configuration, by ``<namespace>:<key>``."""
    return CONFIG.get()
