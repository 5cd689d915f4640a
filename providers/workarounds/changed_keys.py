"""Pulumi's Python SDK cannot report which inputs of a dynamic resource changed, so ``--diff`` prints all inputs.

The protocol has ``DiffResponse.diffs`` for that. The SDK (pulumi/dynamic/__main__.py, 3.259) builds the response from three
fields of the provider's result, so the changed keys are attached to one of those fields, ``replaces``.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import Any

from proxmox_swarm.providers.workarounds import private_names


class Replaces(list[str]):
    """The inputs that replace a resource. The attribute ``changed`` lists all changed inputs."""

    def __init__(self, replaces: Iterable[str], *, changed: Iterable[str]) -> None:
        super().__init__(replaces)
        self.changed = list(changed)


def report() -> None:
    """Make this process send the changed keys with each diff. The results of other providers are not affected."""
    if (original := private_names.find("pulumi.runtime.proto:DiffResponse")) is not None:
        vars(sys.modules["pulumi.runtime.proto"])["DiffResponse"] = _Response(original)


class _Response:
    """A substitute for the ``DiffResponse`` class, which the SDK calls and reads constants from."""

    def __init__(self, original: Any) -> None:
        self._original = original

    def __call__(self, **fields: Any) -> Any:
        if isinstance(replaces := fields.get("replaces"), Replaces):
            fields.setdefault("diffs", replaces.changed)
        return self._original(**fields)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)
