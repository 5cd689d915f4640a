"""Read a stack's settings. The Pulumi program and all commands use this module, so they accept the same files."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.settings import errors, includes, limits, stackfile
from proxmox_swarm.settings.errors import Problem, SettingsError
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.resolve import load, resolve
from proxmox_swarm.settings.stackfile import ENCRYPTED, StackFile
from proxmox_swarm.settings.yaml_file import OverLimit
from proxmox_swarm.settings.yaml_values import Document


def read_settings(
    file: Path, *, project: str, stack: str, base: Path, from_pulumi: Mapping[str, object] | None = None
) -> Settings:
    """Read the settings in a stack file. Raises OSError, and SettingsError with the file and line of every problem.

    A Pulumi program passes its configuration as ``from_pulumi``. Those values are decrypted, and may come from another
    file (``--config-file``). The stack file is still checked, because Pulumi does not report what it ignored or converted.
    """
    if from_pulumi is not None and not file.exists():
        return replace(load(from_pulumi, project=project, stack=stack, base=base), from_file=True)
    stack_file = stackfile.read(file, project)
    encrypted = set(stackfile.encrypted_paths(stack_file.values))
    given = stack_file.values if from_pulumi is None else from_pulumi
    values = {name: value for name, value in given.items() if name not in stack_file.own_keys}
    included: list[Document] = []
    with _with_locations(stack_file, included, lambda problem: _explain_encrypted(problem, encrypted)):
        if problems := limits.check_stack_file(stack_file.values):
            raise SettingsError(problems, project=project, stack=stack)
        # Validate with the encrypted values masked first, because the commands cannot decrypt them.
        masked = {name: _masked(value, (name,), encrypted) for name, value in values.items()}
        merged = includes.with_includes(masked, project=project, stack=stack, base=base, documents=included)
        settings = resolve(merged, project=project, stack=stack)
    if masked != values:
        with _with_locations(stack_file, included, lambda problem: replace(problem, value=None, hint="")):
            settings = load(values, project=project, stack=stack, base=base)
    return replace(settings, raw=merged, from_file=True)  # The state records ``raw``, so encrypted values stay masked.


def check_limits(file: Path, *, project: str, stack: str, base: Path) -> None:
    """Raise SettingsError if a stack's settings exceed a limit. Raises OSError.

    Other problems are ignored, because ``status`` must work with a broken file, and the file may belong to another program.
    """
    try:
        stack_file = stackfile.read(file, project)
    except SettingsError as error:
        if isinstance(error.__cause__, OverLimit):
            raise
        return
    found = includes.read_includes(stack_file.values, base, os.environ)
    with _with_locations(stack_file, found.documents, lambda problem: problem):
        if problems := found.over_limit or limits.check_stack_file(stack_file.values) or limits.check(found.values):
            raise SettingsError(problems, project=project, stack=stack)


def _masked(value: object, path: errors.Path, encrypted: set[errors.Path]) -> object:
    if path in encrypted:
        return ENCRYPTED
    if isinstance(value, dict):
        return {key: _masked(item, (*path, key), encrypted) for key, item in value.items()}
    if isinstance(value, list):
        return [_masked(item, (*path, index), encrypted) for index, item in enumerate(value)]
    return value


@contextmanager
def _with_locations(
    stack_file: StackFile, included: Sequence[Document], change: Callable[[Problem], Problem]
) -> Iterator[None]:
    """Re-raise a SettingsError after applying ``change`` to each problem and adding the problem's file and line."""
    try:
        yield
    except SettingsError as error:
        problems = [_locate(change(problem), stack_file, included) for problem in error.problems]
        raise SettingsError(problems, project=error.project, stack=error.stack) from None


def _explain_encrypted(problem: Problem, encrypted: set[errors.Path]) -> Problem:
    """Return a problem that names the real cause if the rejected value is the placeholder of an encrypted value."""
    if problem.path not in encrypted or problem.why == "no such key":
        return problem
    hint = (
        "Set it without --secret. To encrypt a secret or a variable of a Docker stack, use `proxmox-swarm secret set`"
    )
    return Problem(
        problem.path, None, "the value is encrypted, but commands must be able to read it without Pulumi", "", hint
    )


def _locate(problem: Problem, stack_file: StackFile, included: Sequence[Document]) -> Problem:
    """Add the file and line to a problem. The file with the longest part of its path wins, then the overriding file."""
    if problem.file or not problem.path:
        return problem
    places = []
    if entry := stack_file.sections.get(str(problem.path[0])):
        depth, line = stack_file.document.line(entry[1], problem.path[1:])
        places.append((depth + 1, line or entry[0], stack_file.document.name))
    places += [(*document.line(document.root, problem.path), document.name) for document in reversed(included)]
    depth, line, name = max(places, key=lambda place: place[0], default=(0, 0, ""))
    return replace(problem, file=name if depth else stack_file.document.name, line_number=line)
