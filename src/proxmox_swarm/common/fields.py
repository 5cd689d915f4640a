"""List the changed values of a resource."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

#: Pulumi's placeholder for a value that is known only after ``up`` (pulumi.runtime.rpc.UNKNOWN).
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"
#: The text that a plan shows for such a value.
KNOWN_AFTER_UP = "(known after up)"
#: Pulumi's placeholder for a secret value.
HIDDEN = "[secret]"
MAX_LENGTH = 200


@dataclass(frozen=True)
class Field:
    """A changed value. ``old`` is None for an added value, and ``new`` is None for a removed value."""

    path: str
    old: str | None
    new: str | None

    def hidden(self) -> Field:
        """Return the field without its values."""
        return Field(self.path, self.old and HIDDEN, self.new and HIDDEN)


def changed(old: Any, new: Any, path: str = "") -> Iterator[Field]:
    """Yield each value that differs, with its path. Unknown values are included, because they may differ."""
    if (isinstance(old, Mapping) and isinstance(new, Mapping)) or (path == "" and (old is None or new is None)):
        for key in sorted({*(old or {}), *(new or {})}):
            if not key.startswith("__"):
                yield from changed((old or {}).get(key), (new or {}).get(key), f"{path}.{key}" if path else key)
    elif old != new:
        yield Field(path, _format_value(old), _format_value(new))


def _format_value(value: Any) -> str | None:
    """Format a value as one line of limited length. Return None for an absent value."""
    if value is None:
        return None
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    text = " ".join(text.replace(UNKNOWN, KNOWN_AFTER_UP).split())
    text = text or json.dumps(value)[:MAX_LENGTH]  # an empty or blank value is shown in quotes
    return text if len(text) <= MAX_LENGTH else f"{text[:MAX_LENGTH]}…"
