"""Pulumi passes integers to providers as floats, and unknown values in two forms. This module normalizes both.

Empty values may arrive as None, and the pickled provider is one of the properties.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pulumi

from proxmox_swarm.common.fields import UNKNOWN

#: The property in which Pulumi stores the pickled provider.
PROVIDER_KEY = "__provider"


class Properties(dict[str, Any]):
    """A resource's properties, with whole numbers as ``int`` and a default for each key that may be missing.

    Only ``props[key]`` returns a default. Copies, ``in`` and ``get`` do not, so defaults never reach the state or a diff.
    """

    def __init__(self, values: Mapping[str, Any], defaults: Mapping[str, Any]) -> None:
        super().__init__(values if isinstance(values, Properties) else _with_integers(values))
        self._defaults = defaults

    def __getitem__(self, key: str) -> Any:
        if key in self._defaults and self.get(key) is None:
            return self._defaults[key]
        return super().__getitem__(key)


def _with_integers(value: Any) -> Any:
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, dict):
        return {k: _with_integers(v) for k, v in value.items()}
    return [_with_integers(v) for v in value] if isinstance(value, list) else value


def is_unknown(value: object) -> bool:
    """Return whether a value, or any part of it, is unknown in this preview."""
    if isinstance(value, type(pulumi.UNKNOWN)) or value == UNKNOWN:
        return True
    if isinstance(value, Mapping):
        return any(is_unknown(v) for v in value.values())
    if isinstance(value, list | tuple):
        return any(is_unknown(v) for v in value)
    return False


def plain(value: Any) -> Any:
    """Return properties as they were declared: with integers, and without None values and the pickled provider."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, Mapping):
        return {k: plain(v) for k, v in value.items() if v is not None and k != PROVIDER_KEY}
    if isinstance(value, list | tuple):
        return [plain(v) for v in value]
    return value
