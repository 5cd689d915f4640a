"""Map provider modules to their names in the Pulumi state: ``proxmox_swarm.providers.<file>.<class>``, without a folder.

A file can therefore move between the folders without changing any state. The names of the file and class must not change.
"""

from __future__ import annotations

from pathlib import Path

PACKAGE = "proxmox_swarm.providers"
FOLDERS = ("nodes", "swarm", "workloads")


def state_name(module: str) -> str:
    """Return the name that a provider module has in the Pulumi state."""
    package, _, file = module.rpartition(".")
    return f"{PACKAGE}.{file}" if package.removeprefix(f"{PACKAGE}.") in FOLDERS else module


def real_module(name: str) -> str:
    """Return the import path of the module that has this name in the state, or "" if there is no such module."""
    package, _, file = name.rpartition(".")
    folders = FOLDERS if package == PACKAGE else ()
    here = Path(__file__).parent
    return next((f"{PACKAGE}.{folder}.{file}" for folder in folders if (here / folder / f"{file}.py").exists()), "")
