"""Released commands and imports keep working under their old names, even if those are now hidden."""

from __future__ import annotations

import ast
import importlib
import re
import subprocess
from functools import cache
from itertools import chain
from typing import Any

import pytest

from tests.upgrade.compare import recorded
from tests.upgrade.describe import arguments, command_of
from tests.upgrade.released import ROOT

OLD = recorded("interface.json")
#: Internal classes that a user's program cannot use on their own.
INTERNAL = {
    "proxmox_swarm.components.images.HostImages",
    "proxmox_swarm.components.membership.NodeArgs",
}
#: Fields with a new name. tests/unit/components/test_former_names.py shows that the former names still work.
RENAMED = {"SwarmRef": {"gone_with": "deleted_with"}, "VirtualMachineArgs": {"first": "prerequisites"}}
#: A sample value for each parameter type.
SAMPLES = {"bool": None, "int": "3", "float": "1.5"}


@cache
def parser(program: str) -> Any:
    return command_of(program)


@pytest.fixture(autouse=True)
def _no_stack_is_set_up(monkeypatch, tmp_path):
    """Parsing chooses the default stack, and other tests set up `prod` in the session's home."""
    monkeypatch.setenv("HOME", str(tmp_path))


def parsed(words: list[str]) -> Any:
    """Parse a command line without running it. Raises ``SystemExit`` or the parser's error if it is invalid."""
    context = parser(words[0]).make_context(words[0], words[1:])
    while hasattr(context.command, "commands"):
        rest = [*context._protected_args, *context.args]
        name, command, arguments = context.command.resolve_command(context, rest)
        context = command.make_context(name, arguments, parent=context)
    return context


def command_lines(words: str) -> list[list[str]]:
    """Return command lines without options, with each single option, and with all options."""
    options, required = [], []
    for parameter in OLD["commands"][words]:
        value = [sample] if (sample := SAMPLES.get(parameter["type"], "text")) else []
        if parameter["kind"] == "argument":
            required += value
        elif parameter["required"]:
            required = [parameter["names"][0], *value, *required]
        else:
            options += [[name, *value] for name in parameter["names"]]
            options += [options[-1] * 2] if parameter["several"] else []
    argv = words.split()
    return [[*argv, *option, *required] for option in [[], *options, [*chain(*options)]]]


@pytest.mark.parametrize("words", sorted(OLD["commands"]))
def test_a_released_command_is_accepted_with_each_of_its_flags(words: str) -> None:
    for line in command_lines(words):
        assert parsed(line) is not None, line


def test_extra_arguments_are_still_passed_through() -> None:
    assert "--diff" in parsed(["proxmox-swarm", "preview", "--stack", "prod", "--diff"]).args
    around = parsed(["proxmox-swarm", "around", "-s", "prod", "--leave", "a", "--leave", "b", "--", "up", "--yes"])
    assert around.args == ["up", "--yes"]
    assert parsed(["lab", "exec", "--", "docker", "node", "ls", "-q"]).args == ["docker", "node", "ls", "-q"]


def test_an_unknown_command_or_flag_is_refused() -> None:
    """Otherwise the tests above would prove nothing."""
    with pytest.raises((Exception, SystemExit)):
        parsed(["proxmox-swarm", "up", "--no-such-flag"])
    with pytest.raises((Exception, SystemExit)):
        parsed(["proxmox-swarm", "no-such-command"])


def incompatibilities(old: list[dict[str, Any]], new: list[dict[str, Any]]) -> list[str]:
    """Return the reasons why a call written for the old signature would break with the new one."""
    new_by_name = {entry["name"]: entry for entry in new}
    kinds = {entry["kind"] for entry in new}
    found = []
    for old_argument in old:
        name = old_argument["name"]
        if old_argument["kind"].startswith("VAR_"):
            found += [f"{name}: gone"] if old_argument["kind"] not in kinds else []
        elif name not in new_by_name:
            found += [f"{name}: gone"] if "VAR_KEYWORD" not in kinds else []
        elif old_argument["kind"] != new_by_name[name]["kind"] and new_by_name[name]["kind"] != "POSITIONAL_OR_KEYWORD":
            found.append(f"{name}: {old_argument['kind']} → {new_by_name[name]['kind']}")
        elif old_argument["default"] not in (None, new_by_name[name]["default"]):
            found.append(f"{name}: by default {old_argument['default']} → {new_by_name[name]['default']}")
    positional = [entry["name"] for entry in old if entry["kind"] == "POSITIONAL_OR_KEYWORD"]
    if [entry["name"] for entry in new][: len(positional)] != positional:
        found.append(f"order: {positional} → {list(new_by_name)}")
    known = {entry["name"] for entry in old}
    required = [e["name"] for e in new if e["default"] is None and not e["kind"].startswith("VAR_")]
    return found + [f"{name}: has to be given" for name in required if name not in known]


@pytest.mark.parametrize("path", sorted(OLD["classes"].keys() - INTERNAL))
def test_a_released_class_keeps_its_import_path_and_arguments(path: str) -> None:
    module, _, name = path.rpartition(".")
    old = [
        {**old_argument, "name": RENAMED.get(name, {}).get(old_argument["name"], old_argument["name"])}
        for old_argument in OLD["classes"][path]
    ]
    assert incompatibilities(old, arguments(getattr(importlib.import_module(module), name))) == []


def test_the_imports_of_the_released_program_still_resolve():
    program = ast.parse((ROOT / "tests/upgrade/record/main.txt").read_text())
    imported = [
        (node.module, name.name) for node in program.body if isinstance(node, ast.ImportFrom) for name in node.names
    ]
    assert ("proxmox_swarm.components.swarm_cluster", "SwarmCluster") in imported
    for module, name in imported:
        assert callable(getattr(importlib.import_module(module), name)), f"{module}.{name}"


@pytest.mark.parametrize("path", sorted(OLD["lab"]))
def test_the_python_api_of_the_lab_is_backward_compatible(path: str, tmp_path: Any) -> None:
    from proxmox_swarm.lab import Lab

    target: Any = Lab
    if path != "Lab":
        target = Lab(tmp_path)
        for name in path.split(".")[1:]:
            target = getattr(target, name)
    assert incompatibilities(OLD["lab"][path], arguments(target)) == []


@pytest.mark.parametrize("target", OLD["make"]["targets"])
def test_a_released_make_target_still_exists(target: str) -> None:
    done = subprocess.run(["make", "--dry-run", target], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_released_make_variables_are_still_used() -> None:
    text = (ROOT / "Makefile").read_text()
    assert [name for name in OLD["make"]["variables"] if not re.search(rf"\$\((or \$\()?{name}\b", text)] == []


def test_make_up_still_excludes_the_nodes_in_leave() -> None:
    words = ["make", "--dry-run", "up", "STACK=lab", "LEAVE=docker-app-1 docker-app-2"]
    shown = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    (line,) = [line for line in shown.splitlines() if "proxmox-swarm up" in line]
    argv = line[line.index("proxmox-swarm up") :].split()
    given = [value for values in parsed(argv).params.values() if isinstance(values, list | tuple) for value in values]
    assert given == ["docker-app-1", "docker-app-2"]


def test_released_environment_variables_are_still_read() -> None:
    folders = {path for path in ROOT.iterdir() if path.is_dir() and path.name not in ("tests", "docs")}
    code = "\n".join(
        file.read_text()
        for folder in folders
        if not folder.name.startswith(".")
        for pattern in ("*.py", "*.sh")
        for file in folder.rglob(pattern)
    )
    assert [name for name in OLD["variables"] if name not in code] == []
