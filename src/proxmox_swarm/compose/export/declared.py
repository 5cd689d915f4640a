"""What services of a Compose file refer to: its networks, volumes, secrets and configs, each under a key of its own."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from typing import Any, Literal

Kind = Literal["networks", "volumes", "secrets", "configs"]
#: What a key may not have in it (docker/cli cli/compose/schema); names in the swarm may.
_NO_KEY = re.compile(r"[^a-zA-Z0-9._-]+")


class Declared:
    """Collects top-level objects while services are written. ``found`` has them by kind and key."""

    def __init__(self, stack: str) -> None:
        self.stack = stack
        self.found: dict[Kind, dict[str, dict[str, Any]]] = {
            "networks": {},
            "volumes": {},
            "secrets": {},
            "configs": {},
        }

    def external(self, kind: Kind, name: str) -> str:
        """The key of an existing object that the stack only uses."""
        return self._key(kind, name, {"external": True}, name)

    def own(self, kind: Kind, name: str, body: Mapping[str, Any]) -> str:
        """The key of an object that the stack creates if it is missing."""
        return self._key(kind, name, body, f"{self.stack}_")

    def _key(self, kind: Kind, name: str, body: Mapping[str, Any], prefix: str) -> str:
        short = _NO_KEY.sub("-", name.removeprefix(f"{self.stack}_")) or "unnamed"
        there = self.found[kind]
        for number in itertools.count(1):
            key = short if number == 1 else f"{short}-{number}"
            implied = key if body.get("external") else prefix + key
            entry = {**body, **({"name": name} if name != implied else {})}
            if there.setdefault(key, entry) == entry:
                return key
        raise AssertionError("numbers do not end")
