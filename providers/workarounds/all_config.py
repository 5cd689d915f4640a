"""``pulumi.Config`` cannot list its keys, so a program could not report a misspelled key (pulumi/config.py, 3.259)."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

import pulumi

from proxmox_swarm.providers.workarounds import private_names
from proxmox_swarm.settings.parse import SECTIONS


def values() -> dict[str, Any]:
    """Return the program's whole configuration, by ``<namespace>:<key>``, or else the project's known keys."""
    if isinstance(whole := private_names.find("pulumi.runtime.config:CONFIG"), ContextVar):
        return dict(whole.get())
    config = pulumi.Config()
    return {config.full_key(key): value for key in SECTIONS if (value := config.get(key)) is not None}
