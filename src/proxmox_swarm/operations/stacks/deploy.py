"""``deploy``: save the given variables, and deploy one Docker stack with what it needs."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.compose import full_names
from proxmox_swarm.compose.compose import Faults, StackSpec, read_declared
from proxmox_swarm.operations.context import prepare_run
from proxmox_swarm.operations.stacks.selection import select_stacks
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.runner import attempts
from proxmox_swarm.runner.background import Background
from proxmox_swarm.runner.declared import current_settings, is_in_program, require_in_file
from proxmox_swarm.runner.environment import use_environment
from proxmox_swarm.runner.operations import confirmation
from proxmox_swarm.runner.operations.deploy import deploy as run_deploy
from proxmox_swarm.runner.run import Confirm, Run, Say, lock_stack
from proxmox_swarm.runner.stack_settings import file_errors, project_name, read_settings
from proxmox_swarm.settings import Settings, edit, stackfile
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.resource import Json
from proxmox_swarm.toolchain import docker_cli

if TYPE_CHECKING:
    from proxmox_swarm.plan.model import Plan


class _DryRun(Exception):
    """The signal that the plan was shown, and the run ends."""


def deploy(
    stack: str,
    name: str,
    env: Mapping[str, str],
    say: Say,
    confirm: Confirm | None,
    *,
    dry_run: bool,
    wait: float = 0,
    ahead: Background | None = None,
) -> Plan | None:
    """Deploy a Docker stack, and the stacks in its ``after`` that are down. Raises CommandError.

    ``env`` is saved under the lock before the deployment starts, because a failed one may have applied part of it.
    The run waits up to ``wait`` seconds for the lock. ``ahead`` is an export of the state that has already started.
    Returns the plan, if one was shown.
    """

    def attempt(is_first: bool) -> Plan | None:
        return _deploy(stack, name, env, say, confirm, dry_run=dry_run, is_first=is_first, ahead=ahead)

    return attempts.repeat(attempt, lambda: prepare_run(stack, say), say, wait)


def _deploy(
    stack: str,
    name: str,
    env: Mapping[str, str],
    say: Say,
    confirm: Confirm | None,
    *,
    dry_run: bool,
    is_first: bool,
    ahead: Background | None,
) -> Plan | None:
    use_environment(stack, os.environ)  # `include` may use its variables
    project, file = Path.cwd(), Path.cwd() / f"Pulumi.{stack}.yaml"
    if stack == hints.LAB:
        from proxmox_swarm.operations.lab.settings import stack_file  # other stacks do not import the lab

        file = stack_file(project)
    if env:
        require_in_file(project, stack, f"Set {', '.join(env)} in the `env` of {name} in the Pulumi program")
    in_program = is_in_program(project, stack)
    settings = current_settings(prepare_run(stack, say)) if in_program else read_settings(project, stack, file)
    select_stacks([name], settings)
    env = {key: value for key, value in env.items() if settings.stacks[name].env.get(key) != value}
    _check_variables(settings, name, env)
    settings = settings.with_variables({name: env})

    def read(names: Iterable[str]) -> dict[str, StackSpec]:
        return read_compose_files(project, replace(settings, stacks={one: settings.stacks[one] for one in names}))

    plan: Plan | None = None

    def describe(stack: str, preview: Json, state: State) -> str:
        from proxmox_swarm.operations.plan import plan_of_preview  # `deploy --yes` shows no plan
        from proxmox_swarm.plan.render import as_text

        nonlocal plan
        plan = plan_of_preview(stack, preview, state)
        return as_text(plan)

    def review(previewed: Run, preview: Json) -> None:
        confirmation.review(previewed, preview, describe, confirm or (lambda _: None))
        if dry_run:
            raise _DryRun
        _save(file, name, env, say)

    own = read([name])
    if invalid := [str(found) for key, found in own[name].variables.findings.items() if found.blocks or key in env]:
        raise CommandError("\n".join(f"{message}. Nothing was changed" for message in invalid))
    _check_names(project, settings, own)
    shows_plan, unsaved = dry_run or confirm is not None, env
    if stack == hints.LAB and not hints.in_lab():
        from proxmox_swarm.operations.lab.images import fill_running_registry
        from proxmox_swarm.operations.lab.settings import while_idle

        if env and not shows_plan:  # The lab's file is read-only once this process has entered the lab.
            with while_idle(project):
                _save(file, name, env, say)
            unsaved = {}
        fill_running_registry(own.values(), say)
    opened = prepare_run(stack, say)
    opened.reading.ahead = ahead
    with lock_stack(opened, say, pulumi_first=is_first and not (shows_plan or env)) as run, suppress(_DryRun):
        if run is None:
            raise CommandError(hints.not_up_yet(stack))
        deployed = run.state.named(Kind.STACK)
        names = select_stacks([name], settings, {n: {*s.after} - deployed.keys() for n, s in settings.stacks.items()})
        if others := [other for other in names if other != name]:
            say(f"including {', '.join(others)}: required by {name}, and not deployed")
        _check_names(project, settings, required := read(others))
        if not shows_plan:
            _save(file, name, unsaved, say)
        run_deploy(run, settings, required | own, {name: env}, review if shows_plan else None)
    return plan


def _check_names(project: Path, settings: Settings, specs: Mapping[str, StackSpec]) -> None:
    """Compare the full names with those of the other declared stacks, which the program of `deploy` does not read."""
    near = {other for name in specs for other in full_names.may_collide(name, settings.stacks)} - specs.keys()
    if not near:
        return
    others: Mapping[str, StackSpec]
    try:
        others = read_declared({name: settings.stacks[name] for name in sorted(near)}, project, docker_cli.program())
    except Faults as error:
        others = error.readable
    if refused := refusals_in(full_names.among(specs.values(), others.values())):
        raise CommandError("\n".join(refused))


def _check_variables(settings: Settings, name: str, env: Mapping[str, str]) -> None:
    for key in env:
        if not (key.isascii() and key.isidentifier()):
            raise CommandError(f"--env: {key} is not a variable's name. Use letters, digits and underscores")
        if settings.stacks[name].env.get(key) == stackfile.ENCRYPTED:
            command = hints.command(settings.stack, "secret", "set", key, "--env", name)
            raise CommandError(f"{key} is a secret, and --env would store it unencrypted. Run `{command}`")


def _save(file: Path, name: str, env: Mapping[str, str], say: Say) -> None:
    if not env:
        return
    with file_errors(file):
        edit.require_own_sections(stackfile.read(file, project_name(file.parent)), [("stacks",)])
        text = edit.read(file)
    for key, value in env.items():
        text = edit.with_setting(text, project_name(file.parent), ("stacks", name, "env", key), value)
    try:
        edit.write(file, text)
    except OSError as error:
        fix = "Run this without `lab exec`" if hints.in_lab() else "Check its permissions and those of its folder"
        raise CommandError(f"{file.name} cannot be written: {error.strerror}. {fix}") from None
    say(f"saved     {', '.join(env)} in stacks.{name}.env. Commit {file.name}, or other clones deploy the old value")
