"""``stacks import``: write Compose files for running services, so that the next ``up`` adopts them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.compose.export import compose_file, credentials, differences, running
from proxmox_swarm.compose.export.differences import Difference
from proxmox_swarm.compose.export.running import Running
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.declared import is_in_program
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.stack_settings import project_name
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.toolchain import docker_cli

FILE = "compose.yaml"
#: Fields that may contain passwords. Only their keys are printed, never their values.
_SENSITIVE_FIELDS = frozenset({"env", "command", "entrypoint", "healthcheck"})


@dataclass(frozen=True)
class Options:
    """The options of ``stacks import``. ``under`` is the Docker stack for all services; ``folder`` is for its file."""

    under: str = ""
    folder: str = ""
    overwrite: bool = False


def import_stacks(stack: str, project: Path, names: Sequence[str], say: Say, options: Options = Options()) -> None:
    """Write each stack's Compose file, then print the settings to add and what Compose cannot express.

    Nothing in the swarm is changed. Raises CommandError, OperationError.
    """
    if options.under and not re.fullmatch(r"[a-zA-Z0-9][\w-]*", options.under, re.ASCII):
        raise CommandError(
            f"--as {options.under}: a stack name may only contain letters, digits, hyphens and underscores"
        )
    nodes = read_inventory(stack, project)
    found = running.read_running(nodes.swarm)
    stacks = found.stacks(names, options.under)
    if options.folder and len(stacks) > 1:
        raise CommandError(
            f"--to works for only one Docker stack, but {len(stacks)} were selected: {', '.join(stacks)}"
        )
    files = {name: Path(options.folder or f"stacks/{name}") / FILE for name in stacks}
    if not options.overwrite:
        declared = [name for name in stacks if name in nodes.settings.stacks]
        if declared:
            raise CommandError(
                f"{', '.join(declared)} {form(declared, 'is', 'are')} already declared in {nodes.settings.source}. "
                "Nothing was written. To replace the Compose file with the running services, add --overwrite"
            )
        if existing := [str(file) for file in files.values() if (project / file).exists()]:
            raise CommandError(
                f"{', '.join(existing)} already {form(existing, 'exists', 'exist')}. Nothing was written. Add --to FOLDER "
                "to write to another folder, or --overwrite to replace the file"
            )
    for name, services in stacks.items():
        secret = {service: credentials.in_environment(found.services[service].get("env")) for service in services}
        text = compose_file.text(name, services, found)
        spec = _write(name, project / files[name], text, private=any(secret.values()))
        say(f"{name}: {counted(services, 'service')} in {files[name]}")
        for line in [*_notes(name, services, spec, found), *_secret_warnings(stack, name, secret)]:
            say(f"  {line}")
    in_file = not is_in_program(project, stack)
    say(f"For Pulumi.{stack}.yaml, under config:" if in_file else "Declare these settings in the Pulumi program:")
    for line in _settings(f"{project_name(project)}:stacks" if in_file else "stacks", files):
        say(f"  {line}")
    say(f"Then `{hints.command(stack, 'preview')}` shows what `up` takes over")


def _write(name: str, file: Path, text: str, *, private: bool) -> StackSpec:
    """Write the file if the Docker CLI accepts it, and return the resulting specs."""
    file.parent.mkdir(parents=True, exist_ok=True)
    try:
        with atomic.writing(file, text, mode=atomic.PRIVATE if private else 0o644, follow_links=False) as draft:
            spec = read_stack(name, draft, {}, docker_cli.program())
    except StackUnreadable as error:
        raise CommandError(f"{name} cannot be expressed as a Compose file. Nothing was written", str(error)) from None
    return spec


def _settings(key: str, files: Mapping[str, Path]) -> list[str]:
    stacks = {name: {} if file == Path("stacks", name, FILE) else {"file": str(file)} for name, file in files.items()}
    text: str = yaml.safe_dump({key: stacks}, sort_keys=False, allow_unicode=True)
    return text.splitlines()


def _notes(stack: str, services: Sequence[str], spec: StackSpec, found: Running) -> list[str]:
    """Describe what the next `up` will change."""
    notes = []
    different = differences.of_services(stack, services, spec, found)
    for name in services:
        new = differences.name_in(stack, name, spec)
        changes = [difference for difference in different if difference.service == name]
        if new != name:
            ports = found.services[name].get("ports")
            order = (
                "before that `up`, because both publish the same ports" if ports else "once the new service is running"
            )
            notes.append(
                f"{name}: a service cannot be renamed, so `up` creates {new} beside it. "
                f"Remove the old service {order}: `docker service rm {name}`"
            )
        elif any(difference.restarts for difference in changes):
            notes.append(f"{name}: the next `up` restarts its tasks, according to its update policy, because of:")
        notes += [f"{name}: {_difference(difference)}" for difference in changes]
    for name, difference in differences.of_networks(spec, found).items():
        notes.append(
            f"network {name}: a Compose file cannot express all its options, so `up` would reject it: {difference}"
        )
    return notes


def _difference(difference: Difference) -> str:
    """Describe a field that will change, and what to do about it."""
    live, declared = (_format_value(difference.field, side) for side in (difference.live, difference.declared))
    if not difference.live:
        return f"{difference.field} will have {declared}, which `docker stack deploy` adds"
    if difference.declared:
        return f"{difference.field} is {live} and will be {declared}: a Compose file cannot express the current value"
    return (
        f"{difference.field} is {live} and will be removed, because Compose has no key for it. If the service needs it, "
        "remove the service from the file and keep managing it manually"
    )


def _format_value(field: str, value: Any) -> str:
    if field in _SENSITIVE_FIELDS:
        return ", ".join(value) if isinstance(value, Mapping) else "(not shown: it may contain passwords)"
    return yaml.safe_dump(value, default_flow_style=True, width=10_000).removesuffix("\n...\n").strip()


def _secret_warnings(stack: str, name: str, found: Mapping[str, Sequence[str]]) -> list[str]:
    """Return warnings about variables that look like passwords, and instructions to encrypt them."""
    lines = [
        f"{service}: {', '.join(variables)} {form(variables, 'looks like a password', 'look like passwords')}"
        for service, variables in found.items()
        if variables
    ]
    if not lines:
        return []
    variable = next(variable for variables in found.values() for variable in variables)
    command = hints.command(stack, "secret", "set", variable, "--env", name)
    return [
        *lines,
        "The Compose file contains such values in plain text and is readable only by you. Do not commit it yet. To "
        f"encrypt a value, write {variable}: ${{{variable}}} in the file, then run `{command}`",
    ]
