"""``stacks up``, ``stacks down`` and ``stacks restart``.

``up`` and ``down`` run through Pulumi, so the state stays correct even after a kill. ``up`` does not use ``--target``:
Pulumi reports an untargeted resource as a duplicate if its dependencies have changed (pulumi issue 24303; measured).
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import progress_line
from proxmox_swarm.operations.plan import describe
from proxmox_swarm.operations.stacks.selection import select_stacks
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.declared import current_settings
from proxmox_swarm.runner.operations.destroy import destroy
from proxmox_swarm.runner.operations.up import Report
from proxmox_swarm.runner.operations.up import up as up_all
from proxmox_swarm.runner.run import Confirm, Say
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import Kind
from proxmox_swarm.state.urn import pattern_of
from proxmox_swarm.swarm.data import volume_names
from proxmox_swarm.swarm.services import own_volumes, restart_loss
from proxmox_swarm.swarm.services import restart as domain
from proxmox_swarm.swarm.services.of_stack import services_of


def up(stack: Stack, names: Sequence[str], say: Say, confirm: Confirm | None, report: Report | None = None) -> None:
    """Run `up`. Of the Docker stacks that are down, deploy only the named stacks and their dependencies.

    Raises CommandError.
    """
    settings = current_settings(stack)
    chosen = select_stacks(names, settings, {name: declared.after for name, declared in settings.stacks.items()})
    _say_others(chosen, names, "required by the selected stacks", say)
    if names:
        selected = {*chosen, *(_deployed_stacks(stack) & settings.stacks.keys())}
        options = replace(RunOptions.of(stack.environment), stacks=tuple(sorted(selected)))
        stack = stack.with_options(options)
    up_all(stack, say, confirm=confirm, report=report, describe=describe)


def down(stack: Stack, names: Sequence[str], say: Say, confirm: Confirm | None, *, remove_volumes: bool) -> None:
    """Remove the named stacks, or all, and the stacks that depend on them. ``remove_volumes`` also removes their volumes.

    Shared overlay networks and secrets are kept. Raises CommandError, OperationError.
    """
    settings = current_settings(stack)
    followers: dict[str, list[str]] = {name: [] for name in settings.stacks}
    for name, declared in settings.stacks.items():
        for before in declared.after:
            followers[before].append(name)
    chosen = select_stacks(names, settings, followers)
    _say_others(chosen, names, "dependent on the selected stacks", say)
    cleared = [name for name in chosen if remove_volumes or settings.stacks[name].remove_volumes]
    specs = read_compose_files(stack.project, settings) if cleared else {}
    others = [body for name, spec in specs.items() if name not in cleared for body in spec.service_specs.values()]
    kept = {volume for body in others for volume in volume_names.mounted_by(body)}
    owned = volume_names.owned_by(body for name in cleared for body in specs[name].service_specs.values())
    if to_delete := {volume: owner for volume, owner in owned.items() if volume not in kept}:
        say(f"volumes to delete, with their data: {', '.join(sorted(to_delete))}")
    deployed = _deployed_stacks(stack)
    if found := [name for name in chosen if name in deployed]:
        targets = [word for name in found for word in ("--target", pattern_of(Kind.STACK, name))]
        destroy(stack, say, options=["--target-dependents", *targets], confirm=confirm)
    elif to_delete and confirm:
        confirm(f"Delete {counted(to_delete, 'volume')} from stack {stack.name}? This cannot be undone.")
    if remaining := _deployed_stacks(stack) & {*chosen}:
        raise CommandError(f"still deployed after the removal: {', '.join(sorted(remaining))}. No volume was removed")
    if to_delete:
        nodes = read_inventory(stack.name, stack.project)
        hosts = [target for name, target in nodes.targets.items() if name in settings.nodes]
        for host in own_volumes.remove(nodes.swarm, to_delete, kept, hosts):
            say(f"{host} is unreachable, so its volumes were not removed. Run this again when it is online")
    say(f"down: {', '.join(chosen) or 'there are no stacks'}")


def restart(stack: str, project: Path, names: Sequence[str], say: Say) -> None:
    """Restart the services of the named stacks, or of all, one at a time in stack order.

    Stop at the first service that does not converge. Raises CommandError, OperationError.
    """
    nodes = read_inventory(stack, project)
    settings = nodes.settings
    for name in select_stacks(names, settings):
        services = services_of(nodes.swarm, name)
        if not services:
            say(f"{name}: not deployed; `{hints.command(stack, 'stacks', 'up', name)}` deploys it")
            continue
        restarted = [service.name for service in services if not service.is_job]
        for losing, data in restart_loss.prepare_restart(nodes.swarm, restarted, list(nodes.targets.values())).items():
            for mount in data:
                say(f"{losing} {'will' if mount.per_task else 'may'} restart WITHOUT the data in {mount}")
        for service in services:
            if service.is_job:
                say(f"{service.name}: a job, not run again")
                continue
            started = time.monotonic()
            timeout = settings.stacks[name].timeout
            status = domain.restart(nodes.swarm, service.name, timeout=timeout, report=say)
            say(progress_line("restart", f"{service.name}: {status.progress}", time.monotonic() - started))


def _say_others(chosen: Sequence[str], names: Sequence[str], reason: str, say: Say) -> None:
    if others := [name for name in chosen if names and name not in names]:
        say(f"including {', '.join(others)}: {reason}")


def _deployed_stacks(stack: Stack) -> set[str]:
    """Return the names of the Docker stacks in Pulumi's state."""
    return set(stack.state().named(Kind.STACK))
