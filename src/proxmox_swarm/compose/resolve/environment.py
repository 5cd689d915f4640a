"""Compute a service's variables from its ``environment`` and ``env_file``.

Sources: compose-go types/project.go, WithServicesEnvironmentResolved; docker/cli cli/compose/loader, resolveEnvironment.
"""

from __future__ import annotations

import os
from collections import ChainMap
from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.compose import document, env_files
from proxmox_swarm.compose.document import Invalid, Items, Node, Place, Refused, Scalar, Table, is_null, is_text, listed
from proxmox_swarm.compose.env_files import Entry
from proxmox_swarm.compose.interpolation import InterpolationError
from proxmox_swarm.compose.resolve.variables import Variables


def with_passed_variables(service: Table, variables: Variables) -> Table:
    """Return the service with the stack's values for the variables that it lists without a value."""
    environment, passed = service.table("environment"), dict[str, Node]()
    for name, value in environment.entries.items():
        counts_as_unset = is_null(value) or (not variables.as_compose and is_text(value) and not value.text)
        if counts_as_unset and name in variables.values:
            variables.budget.spend(value.place, 0, len(variables.values[name]))
            passed[name] = Scalar(variables.values[name], value.place)
    return service.updated({"environment": environment.updated(passed)}) if passed else service


def with_env_files(service: Table, variables: Variables) -> Table:
    """Return the service with all of its variables in ``environment``. Only errors remain in ``env_file``."""
    service = with_passed_variables(service, variables)
    files, own = service.entries.get("env_file"), service.entries.get("environment", Table({}, service.place))
    if not isinstance(files, Items) or not isinstance(own, Table):
        return service
    found: dict[str, Node] = {}
    earlier: dict[str, str] = {}
    errors: list[Node] = []
    given = {name: value.text for name, value in own.entries.items() if is_text(value)}
    available = ChainMap(dict(variables.values), given, earlier)
    for entry in (entry for file in listed(files) for entry in _entries(file, variables, errors)):
        if entry.value is not None:
            try:
                earlier[entry.name] = entry.resolve(available)
            except InterpolationError as error:
                found[entry.name] = Invalid.at(entry.place, f"the value of {entry.name} {error.why}", error.hint)
                continue
        elif entry.name in available:
            earlier[entry.name] = available[entry.name]
        else:
            variables.report.warn(entry.place, env_files.NO_VALUE)
            continue
        variables.budget.spend(entry.place, 1, max(0, len(earlier[entry.name]) - len(entry.value or "")))
        found[entry.name] = Scalar(earlier[entry.name], entry.place)
    service = service.without("env_file").updated({"environment": Table(found | own.entries, own.place)})
    service = service.updated({"env_file": Items(errors, files.place)}) if errors else service
    return with_passed_variables(service, variables)


def _entries(declared: Node, variables: Variables, errors: list[Node]) -> Iterator[Entry]:
    def refuse(place: Place, why: str, hint: str) -> None:
        errors.append(Invalid.at(place, why, hint))

    path = declared.entries.get("path") if isinstance(declared, Table) else None
    if isinstance(path, Invalid):
        errors.append(path)
        return
    if not isinstance(declared, Table) or not is_text(path) or "\0" in path.text:
        refuse(declared.place, "env_file requires a path", "Write env_file: NAME.env.")
        return
    # Path.exists raises for a name that is too long.
    if not declared.flag("required", default=True) and not os.path.exists(path.text):  # noqa: PTH110
        return
    file = Path(path.text)
    try:
        text = document.text_of(file)
    except OSError as error:
        refuse(path.place, f"env_file {file}: {error.strerror}", "Create the file, or correct its path.")
        return
    except Refused as error:
        refuse(error.place, error.why, error.hint)
        return
    variables.budget.spend(path.place, 0, len(text))
    env_files.check_line_endings(text, file, variables.report)
    is_raw = declared.text("format") == "raw" or not variables.as_compose
    yield from (env_files.parse_raw if is_raw else env_files.parse)(text, file, refuse)
