"""Describe the public interface by introspection: commands with their flags, and classes with their arguments.

This module runs with the released code to record it, and with the current code to compare.
"""

from __future__ import annotations

import importlib
import inspect
import json
import os
import pkgutil
import sys
from collections.abc import Iterator
from importlib.metadata import entry_points
from typing import Any
from unittest import mock

import typer
import typer.main

PROGRAMS = ("proxmox-swarm", "lab")


def command_of(program: str) -> Any:
    """Return the parser that an installed program's ``main`` would run, wherever it is defined."""
    (entry,) = entry_points(group="console_scripts", name=program)
    found: list[typer.Typer] = []
    with (
        mock.patch.object(typer.Typer, "__call__", lambda app, *_, **__: found.append(app)),
        mock.patch.object(sys, "argv", [program, "--help"]),
        mock.patch.dict(os.environ),  # main records how it was started, which would change later tests' hints
    ):
        entry.load()()
    return typer.main.get_command(found[0])


def commands(program: str) -> dict[str, list[dict[str, Any]]]:
    """Every command, as it is typed, with its parameters."""

    def walk(words: str, command: Any) -> Iterator[tuple[str, Any]]:
        if hasattr(command, "commands"):
            for name, child in sorted(command.commands.items()):
                yield from walk(f"{words} {name}", child)
        else:
            yield words, command

    return {words: [_parameter(p) for p in command.params] for words, command in walk(program, command_of(program))}


def _parameter(parameter: Any) -> dict[str, Any]:
    default = parameter.default
    annotation = parameter.type_descriptor.annotation
    return {
        "kind": parameter.param_type_name,
        "names": [*parameter.opts, *parameter.secondary_opts],
        "type": annotation.__name__ if isinstance(annotation, type) else str(annotation),
        "default": default if isinstance(default, str | int | float | bool | None) else str(default),
        "required": parameter.required,
        "several": bool(getattr(parameter, "multiple", False) or parameter.nargs != 1),
        "flag": bool(getattr(parameter, "is_flag", False)),
    }


def arguments(target: Any) -> list[dict[str, Any]]:
    """Return a callable's parameters in order, each with its kind and default."""
    found = [p for p in inspect.signature(target).parameters.values() if p.name != "self"]
    return [
        {"name": p.name, "kind": p.kind.name, "default": None if p.default is p.empty else _format_default(p.default)}
        for p in found
    ]


def _format_default(default: Any) -> str:
    return "(made)" if "factory" in repr(default) else getattr(default, "__name__", repr(default))


def classes(package: str) -> dict[str, Any]:
    """The classes of a package's own modules, by their path."""
    found = {}
    for module in pkgutil.iter_modules(importlib.import_module(package).__path__, f"{package}."):
        for name, value in vars(importlib.import_module(module.name)).items():
            if isinstance(value, type) and value.__module__ == module.name and not name.startswith("_"):
                found[f"{module.name}.{name}"] = arguments(value)
    return found


def methods(cls: type) -> dict[str, Any]:
    """The public methods of a class."""
    return {
        name: arguments(value)
        for name, value in vars(cls).items()
        if inspect.isfunction(value) and not name.startswith("_")
    }


def main() -> None:
    """Print the interface as JSON."""
    from proxmox_swarm.lab import Lab
    from proxmox_swarm.lab.lab import Faults

    lab = {"Lab": arguments(Lab), **{f"Lab.{name}": value for name, value in methods(Lab).items()}}
    lab |= {f"Lab.faults.{name}": value for name, value in methods(Faults).items()}
    interface = {
        "commands": {words: found for program in PROGRAMS for words, found in commands(program).items()},
        "classes": classes("proxmox_swarm.components"),
        "lab": lab,
    }
    json.dump(interface, sys.stdout, indent=1, sort_keys=True)


if __name__ == "__main__":
    main()
