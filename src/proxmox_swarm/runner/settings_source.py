"""Decide whether a cluster is declared in its stack file or in Python, without running the program.

The stack file alone cannot tell. It may have the user's own key ``nodes``, or settings that the program no longer reads.
"""

from __future__ import annotations

import ast
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import project_name, read_settings, top_level
from proxmox_swarm.settings import SettingsError, read_stack_file
from proxmox_swarm.settings.record import Record

PACKAGE = "proxmox_swarm"
#: The names with which a program reads the stack file, and those with which it declares a cluster itself.
_READERS = {"main", "declare", "declared", "read_settings", "read_stack_file", "from_pulumi_config"}
_CLUSTER, _ARGUMENTS = "SwarmCluster", "SwarmClusterArgs"
_NOT_THE_PROGRAM = ("tests", "node_modules", "__pycache__")


def is_in_program(project: Path, stack: str, recorded: Callable[[], Record | None] = lambda: None) -> bool:
    """Return whether the cluster is declared in Python. ``recorded`` is called only if the project leaves a doubt."""
    used = _names_in_use(project)
    reads, declares = bool(used & _READERS), bool(used & {_CLUSTER, _ARGUMENTS})
    if reads != declares:
        return declares
    has_cluster = _has_cluster_keys(project, stack)
    if reads:  # Some Pulumi stacks have a stack file and others do not, or the program passes the settings on.
        return not has_cluster and (_ARGUMENTS in used or ((last := recorded()) is not None and not last.from_file))
    # The code is elsewhere: in an installed package, or in an inline program of the Automation API.
    if has_cluster and not program_file(project).exists() and _is_valid(project, stack):
        return False
    return (last := recorded()) is not None and not (has_cluster and last.from_file)


def program_file(project: Path) -> Path:
    """Return the file that Pulumi runs. It does not exist for an inline program."""
    file = project / "Pulumi.yaml"
    main = project / str((top_level(file).get("main") if file.exists() else None) or "")
    return main if main.suffix == ".py" else main / "__main__.py"


def _has_cluster_keys(project: Path, stack: str) -> bool:
    try:
        values = read_stack_file(project / f"Pulumi.{stack}.yaml", project_name(project))
    except FileNotFoundError:
        return False
    except (OSError, SettingsError, CommandError):  # The reader of the settings reports it.
        return True
    return any(values.get(name) for name in ("include", "proxmox", "nodes", "pools"))


def _is_valid(project: Path, stack: str) -> bool:
    with suppress(CommandError):
        return bool(read_settings(project, stack))
    return False


def _names_in_use(project: Path) -> set[str]:
    """Return the names of our package that the program uses. Its other files are read only if the first leaves a doubt."""
    if not (first := program_file(project)).exists():
        return set()
    if (names := _names_in(first)) & {*_READERS, _ARGUMENTS}:
        return names
    return names.union(*map(_names_in, _files(first.parent)))


def _files(top: Path) -> Iterator[Path]:
    for folder, below, files in os.walk(top):
        is_own = folder == str(top) or not {"pyvenv.cfg", "Pulumi.yaml"} & {*files}
        below[:] = [name for name in below if is_own and name[0] != "." and name not in (*_NOT_THE_PROGRAM, PACKAGE)]
        yield from (Path(folder, name) for name in files if is_own and name.endswith(".py"))


def _names_in(file: Path) -> set[str]:
    """Return the names that a file imports from our package, and the attributes of those names."""
    try:
        nodes = list(ast.walk(ast.parse(text))) if PACKAGE.encode() in (text := file.read_bytes()) else []
    except (OSError, SyntaxError, ValueError):  # Pulumi reports it.
        return set()
    imported = [
        alias
        for node in nodes
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
        if (getattr(node, "module", None) or alias.name).partition(".")[0] == PACKAGE
    ]
    roots = {alias.asname or alias.name.partition(".")[0] for alias in imported}
    attributes = (node for node in nodes if isinstance(node, ast.Attribute))
    return {alias.name for alias in imported} | {
        a.attr for a in attributes if ast.unparse(a).partition(".")[0] in roots
    }
