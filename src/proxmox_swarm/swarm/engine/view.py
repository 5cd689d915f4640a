"""The base classes of the typed, read-only views of the engine's JSON objects."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Self

Json = dict[str, Any]


@dataclass(frozen=True)
class View:
    """A read-only view of a JSON object from the engine. Views of the same class and content are equal.

    Attributes:
        raw: The object as the engine returned it, for building the next spec: an update replaces a whole spec,
            including the fields that no view knows. It can contain secrets, so ``repr`` omits it.
    """

    raw: Json = field(repr=False)

    @classmethod
    def of(cls, value: Self | Json) -> Self:
        """Return a view of the argument of a public function, which accepts a dictionary too."""
        return cls(value) if isinstance(value, dict) else value

    def _at(self, *path: str) -> Any:
        """Return the value at a path of keys, or None. The engine omits some empty fields and sends null for others."""
        value: Any = self.raw
        for key in path:
            value = (value or {}).get(key)
        return value

    def _text(self, *path: str) -> str:
        return str(self._at(*path) or "")

    def _number(self, *path: str) -> int:
        return int(self._at(*path) or 0)

    def _flag(self, *path: str) -> bool:
        return bool(self._at(*path))

    def _object(self, *path: str) -> Json:
        return self._at(*path) or {}

    def _list(self, *path: str) -> list[Any]:
        return list(self._at(*path) or ())


class SwarmObject(View):
    """An object in the managers' store: a node, a service, a task, a secret, a config or the swarm itself."""

    @property
    def id(self) -> str:
        """The object's ID."""
        return self._text("ID")

    @property
    def version(self) -> int:
        """The version that an update must name. The engine rejects the update if the object has changed since."""
        return self._number("Version", "Index")

    @property
    def created_at(self) -> str:
        """The time of creation, in RFC 3339 format."""
        return self._text("CreatedAt")

    @property
    def updated_at(self) -> str:
        """The time of the last change, in RFC 3339 format."""
        return self._text("UpdatedAt")

    @property
    def labels(self) -> Mapping[str, str]:
        """The labels in the object's spec."""
        return self._object("Spec", "Labels")

    @property
    def raw_spec(self) -> Json:
        """The whole spec, as the body of an update."""
        return self._object("Spec")

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id!r})"
