"""List the changed values of a resource."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from proxmox_swarm.plan.model import Field

#: How a value travels that is known only after ``up`` (pulumi.runtime.rpc.UNKNOWN).
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"
#: What a plan shows for it.
LATER = "(known after up)"
LONGEST = 200


def changed(old: Any, new: Any, path: str = "") -> Iterator[Field]:
    """Every value that differs, by its path. A value that is unknown may differ, and is listed too."""
    if (isinstance(old, Mapping) and isinstance(new, Mapping)) or (path == "" and (old is None or new is None)):
        for key in sorted({*(old or {}), *(new or {})}):
            if not key.startswith("__"):
                yield from changed((old or {}).get(key), (new or {}).get(key), f"{path}.{key}" if path else key)
    elif old != new:
        yield Field(path, _shown(old), _shown(new))


def _shown(value: Any) -> str | None:
    """A value on one line."""
    if value is None:
        return None
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    text = " ".join(text.replace(UNKNOWN, LATER).split())
    text = text or json.dumps(value)[:LONGEST]  # an empty or blank value is shown in quotes
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}…"
