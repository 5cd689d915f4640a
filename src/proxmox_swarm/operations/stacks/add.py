"""``stacks add``: copy Docker stacks into the project and declare them. Nothing is deployed."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.compose import checks, deployed
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.operations.secrets import set_secret
from proxmox_swarm.project.catalog import files
from proxmox_swarm.project.catalog.addition import Addition, Answers, addition
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.runner.declared import require_in_file
from proxmox_swarm.runner.environment import use_environment
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.stack_settings import file_errors, project_name, read_settings
from proxmox_swarm.settings import Settings, edit, stackfile

_DATA = "dataFolders"


class Invalid(CommandError):
    """The project would be invalid with the Docker stacks added."""


def add(stack: str, project: Path, names: Sequence[str], answers: Answers, say: Say) -> None:
    """Add shipped Docker stacks, or the user's own in ``stacks/NAME``. After a CommandError, nothing has changed."""
    use_environment(stack, os.environ)  # `include` may use its variables
    require_in_file(project, stack, "Add the Docker stack to the cluster's `stacks` in the Pulumi program")
    file = project / f"Pulumi.{stack}.yaml"
    if stack == hints.LAB:
        from proxmox_swarm.operations.lab.settings import stack_file  # other stacks do not import the lab

        file = stack_file(project)
    settings = read_settings(project, stack, file)
    found = addition(project, settings, names, answers)
    new = {
        keys[1]: body for keys, body in found.settings.items() if keys[:-1] == ("stacks",) and isinstance(body, dict)
    }
    added: list[StackSpec] = []
    specs: dict[str, StackSpec] = {}
    if answers.data_folders and not new:
        raise CommandError(
            f"--data applies only to a new stack. Add the folder to stacks.NAME.dataFolders in {file.name}"
        )
    if found.stacks:
        with files.copied(project, found.files):
            for entry in new.values():
                entry[_DATA] = list(answers.data_folders)
            try:
                specs = _check(project, _settings_with(found, file, stack), new)
            except CommandError as error:
                raise Invalid(
                    f"nothing was added: with {', '.join(found.stacks)}, `up` would reject the project", str(error)
                ) from None
            added = [specs[name] for name in new]
            _record_data_folders(added, new, answers.data_folders)
            _write(found, file, stack, say)
    for name in sorted(answers.secrets.keys() & settings.secrets.keys()):
        say(f"kept      secret {name}; `{hints.command(stack, 'secret', 'set', name)}` changes it")
    for spec in added:
        for translation in spec.translations:
            say(f"note      {translation}")
        for warning in (*spec.warnings, *warnings_in(deployed.examine(spec, {}))):
            say(f"warning   {warning}")
    for warning in warnings_in(checks.unmatched_entries(specs.values())):
        say(f"warning   {warning}")
    _report(found, names, file, stack, say)


def _changed(file: Path, settings: Mapping[edit.Keys, object]) -> str:
    text = edit.read(file)
    for path, value in settings.items():
        text = edit.with_setting(text, project_name(file.parent), path, value)
    return text


def _settings_with(found: Addition, file: Path, stack: str) -> Settings:
    """Return the settings with the addition applied, read from a temporary copy of the stack file."""
    placeholders: dict[edit.Keys, object] = {("secrets", name): {"secure": "-"} for name in found.secrets}
    with tempfile.TemporaryDirectory() as folder, file_errors(file):
        changes = {**found.settings, **placeholders}
        edit.require_own_sections(stackfile.read(file, project_name(file.parent)), changes)
        with suppress(FileNotFoundError):
            shutil.copy(file.with_name("Pulumi.yaml"), folder)
        copy = Path(folder, file.name)
        copy.write_bytes(_changed(file, changes).encode())
        return read_settings(file.parent, stack, copy)


def _check(project: Path, settings: Settings, new: Collection[str]) -> dict[str, StackSpec]:
    """Run the preview's checks that need no cluster: Compose files, ports, placement and policy. Return all stacks."""
    specs = read_compose_files(project, settings)
    findings = [finding for name in new for finding in deployed.examine(specs[name], {})]
    if objections := refusals_in([*findings, *checks.examine(settings, specs, declared_nodes(settings))]):
        raise CommandError("\n".join(objections))
    return specs


def _record_data_folders(
    specs: Sequence[StackSpec], entries: Mapping[str, dict[str, object]], given: Sequence[str]
) -> None:
    """List each stack's data folders in its entry, so that files which appear in them later change nothing."""
    mounted = {os.path.normpath(folder.path) for spec in specs for folder in spec.folders}
    if unknown := [folder for folder in given if os.path.normpath(folder) not in mounted]:
        raise CommandError(
            f"nothing was added: no service mounts {', '.join(unknown)}. Give --data the path as the Compose file has it"
        )
    for spec in specs:
        del entries[spec.name][_DATA]
        if folders := sorted({folder.path for folder in spec.folders if folder.is_data}):
            entries[spec.name][_DATA] = folders


def _write(found: Addition, file: Path, stack: str, say: Say) -> None:
    """Write the secrets and then the settings, so that an interruption never leaves a stack without its secrets."""
    before = edit.read(file)
    try:
        for name, value in found.secrets.items():
            set_secret(stack, name, value.encode(errors="surrogateescape"), say)
        edit.write(file, _changed(file, found.settings))
    except BaseException as error:
        if edit.read(file) != before:
            edit.write(file, before)
        if isinstance(error, OSError):
            raise CommandError(f"{file.name} cannot be written: {error.strerror}. Nothing was added") from None
        raise


def _report(found: Addition, names: Sequence[str], file: Path, stack: str, say: Say) -> None:
    for name in dict.fromkeys(names):
        if name not in found.stacks:
            say(f"kept      stack {name}: it is declared already")
    for folder in dict.fromkeys(path.parts[0] for path in found.files):
        say(f"copied    stacks/{folder}/")
    for path in found.kept:
        say(f"kept      your stacks/{path}, which differs from the shipped one")
    for keys, value in found.settings.items():
        say(f"added     {'.'.join(keys)}: {edit.flow(value)}")
    for name in found.secrets:
        say(f"added     secrets.{name}, encrypted")
    if found.stacks:
        section = f"#{found.shipped[0]}" if len(found.shipped) == 1 else ""
        read = f"read {manual.page(f'shipped-stacks{section}')}, " if found.shipped else ""
        say(f"next: {read}review {file.name}, then run `{hints.up(stack)}`")
