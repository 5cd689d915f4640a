"""Pulumi's state names each provider as ``proxmox_swarm.providers.<file>.<class>``, without the folder that it is in.

So a file may move between these folders, and no state changes. Its name and its provider's have to stay.
"""

from __future__ import annotations

import importlib
from collections.abc import Sequence
from functools import partial
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType

PACKAGE = "proxmox_swarm.providers"
FOLDERS = ("nodes", "swarm", "workloads")


def in_state(module: str) -> str:
    """The name that the state has for a module."""
    package, _, file = module.rpartition(".")
    return f"{PACKAGE}.{file}" if package.removeprefix(f"{PACKAGE}.") in FOLDERS else module


def _real(name: str) -> str:
    """The module that the state means by a name; empty where there is none."""
    package, _, file = name.rpartition(".")
    folders = FOLDERS if package == PACKAGE else ()
    here = Path(__file__).parent
    return next((f"{PACKAGE}.{folder}.{file}" for folder in folders if (here / folder / f"{file}.py").exists()), "")


class Finder(MetaPathFinder, Loader):
    """Imports a module by the name that the state has for it."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Asked only for what Python has not found by itself."""
        return ModuleSpec(name, self) if _real(name) else None

    def exec_module(self, module: ModuleType) -> None:
        """Stand for the real module, which is not run a second time: each class exists once."""
        vars(module)["__getattr__"] = partial(getattr, importlib.import_module(_real(module.__name__)))
