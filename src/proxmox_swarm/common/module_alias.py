"""Import a module under a second name, such as the name that it had before it moved."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType


def install(real_name: Callable[[str], str]) -> None:
    """Make aliases importable. ``real_name`` returns the module that a name stands for, or "" for any other name."""
    sys.meta_path.append(_Finder(real_name))


class _Finder(MetaPathFinder, Loader):
    """An import hook that Python asks after the normal import has failed."""

    def __init__(self, real_name: Callable[[str], str]) -> None:
        self._real_name = real_name

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if self._real_name(name) else None

    def exec_module(self, module: ModuleType) -> None:
        # Both names get the same module, so each class exists only once.
        sys.modules[module.__name__] = importlib.import_module(self._real_name(module.__name__))
