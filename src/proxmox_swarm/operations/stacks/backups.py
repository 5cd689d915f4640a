"""``volumes backup`` and ``volumes restore``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks.move import declared_specs, target_labels
from proxmox_swarm.project.declaration import Declaration, read_declaration
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.run import Confirm, Say, lock_stack
from proxmox_swarm.swarm.transfer.backups import catalog, run
from proxmox_swarm.swarm.transfer.backups import restore as procedure
from proxmox_swarm.swarm.transfer.backups.agents import Agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.selection import Restore, keys_of
from proxmox_swarm.swarm.transfer.move.request import Cluster


def back_up(stack: str, project: Path, names: Sequence[str], say: Say, *, verify: bool) -> None:
    """Back up the named volumes, paths and Docker stacks, or all data. Raises CommandError, OperationError."""
    cluster, agents, keys = _open(stack, project, names, say)
    failures = run.back_up(cluster, agents, keys)
    if verify and not failures:
        with lock_stack(open_stack(stack, project), say):  # A restore and a move use the same scratch space.
            failures = run.verify(cluster, agents, keys)
    if failures:
        raise CommandError("\n".join(map(str, failures)))


def start_fresh(stack: str, project: Path, names: Sequence[str], say: Say) -> None:
    """Keep the present data instead of an earlier cluster's backups. Raises CommandError, OperationError."""
    run.start_fresh(*_open(stack, project, names, say))


def list_backups(stack: str, project: Path, names: Sequence[str], say: Say) -> list[Backup]:
    """Return the backups of the named data, or all, by name and time. Raises CommandError, OperationError."""
    _, agents, keys = _open(stack, project, names, say)
    found = agents.backups()
    return sorted(
        [one for key in keys for one in catalog.of_key(found, key)] if names else found, key=lambda one: one.key
    )


def restore(project: Path, request: Restore, say: Say, confirm: Confirm | None) -> None:
    """Run a restore under the stack's lock. Raises CommandError, OperationError."""
    declared = _declaration(request.stack, project, say)
    labels = target_labels(declared, request) if request.to else {}
    request = replace(request, declared_labels=labels, declared=declared_specs(declared, say))
    with lock_stack(open_stack(request.stack, project), say):
        procedure.restore(Cluster(declared.inventory.swarm, declared.inventory.joined, say), request, confirm)


def _open(stack: str, project: Path, names: Sequence[str], say: Say) -> tuple[Cluster, Agents, list[str]]:
    declared = _declaration(stack, project, say)
    cluster = Cluster(declared.inventory.swarm, declared.inventory.joined, say)
    specs = declared_specs(declared, say) if {*names} & {*declared.down} else {}
    keys = {key for name in names for key in keys_of(cluster, name, specs) or [name]}
    return cluster, Agents(cluster.before, cluster.hosts), sorted(keys)


def _declaration(stack: str, project: Path, say: Say) -> Declaration:
    declared = read_declaration(stack, project)
    for warning in declared.warnings:
        say(f"warning: {warning}")
    return declared
