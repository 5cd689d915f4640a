"""``volumes move`` and ``stacks move``: move a volume or a bind-mounted path to another node."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.compose.compose import StackSpec, services_of
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.project.declaration import Declaration, read_declaration
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.run import Say, lock_stack
from proxmox_swarm.swarm.engine.nodes import NAME_LABEL
from proxmox_swarm.swarm.transfer.backups import catalog
from proxmox_swarm.swarm.transfer.backups.agents import REPORT_TIMEOUT, Agents
from proxmox_swarm.swarm.transfer.move import procedure, selection
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request
from proxmox_swarm.toolchain.errors import ToolchainError

R = TypeVar("R", bound=Request)


def move(project: Path, request: Request, say: Say) -> None:
    """Run a move under the stack's lock. Raises CommandError, OperationError."""
    declared = read_declaration(request.stack, project)
    for warning in declared.warnings:
        say(f"warning: {warning}")
    request = with_declaration(request, declared, say)
    with lock_stack(open_stack(request.stack, project), say):
        procedure.move(declared.inventory.swarm, declared.inventory.joined, request, say)
    if request.mode == "copy":
        _continue_backups(declared, request, say)
    if request.manual:
        # An existing host's host name may differ from its node name, and may not be unique.
        is_host = declared.settings is not None and request.to in declared.settings.hosts
        pin = f"node.labels.{NAME_LABEL}" if is_host else "node.hostname"
        say(
            "If the service is pinned to its old node, remove that constraint before you start it, or change it: "
            f"deploy.placement.constraints: [{pin} == {request.to}]"
        )


def _continue_backups(declared: Declaration, request: Request, say: Say) -> None:
    """Let the moved data continue its backups, which would otherwise be kept forever as those of lost data."""
    with suppress(OperationError):
        cluster = Cluster(declared.inventory.swarm, declared.inventory.joined, say)
        agents, key = Agents(cluster.before, cluster.hosts), selection.key_of(cluster, request)
        agent, backups = agents.require(request.to), agents.backups(REPORT_TIMEOUT)
        for named in (home for home in cluster.homes if (home.key, home.node) == (key, request.to)):
            for home in selection.together(cluster, request, named):
                if own := [one for one in catalog.of_key(backups, home.key) if one.node in (home.node, *home.copies)]:
                    agent.adopt(cluster.mount(home.key, home.node).key, own[-1])


def target_labels(declared: Declaration, request: Request) -> dict[str, str]:
    """Return ``Request.declared_labels``. Raises CommandError if the target is not a deployed node."""
    deployed, wanted = (
        {node.name: node.labels for node in nodes} for nodes in (declared.deployed.nodes, declared.inventory.expected)
    )
    if request.to in deployed:
        return {**dict.fromkeys(deployed[request.to], ""), **wanted.get(request.to, deployed[request.to])}
    if request.to in wanted:
        raise CommandError(
            f"{request.to} is not deployed yet. Run `{hints.up(request.stack)}` to add it, while the settings and the "
            "constraints still allow the data's current node"
        )
    raise CommandError(f"stack {request.stack} has no node {request.to}. Its nodes are: {', '.join(deployed)}")


def with_declaration(request: R, declared: Declaration, say: Say) -> R:
    """Return the request with what the settings and the Compose files declare. Raises CommandError."""
    labels, stacks = target_labels(declared, request) if request.to else {}, declared_stacks(declared, say)
    after = {name: awaited for stack in stacks for name, awaited in stack.after.items()}
    return replace(request, declared_labels=labels, declared=services_of(stacks), after=after)


def declared_stacks(declared: Declaration, say: Say) -> list[StackSpec]:
    """Return the Docker stacks in the Compose files, or none if those cannot be read."""
    try:
        return list(read_compose_files(declared.project, declared.settings).values()) if declared.settings else []
    except (CommandError, ToolchainError, OSError) as error:
        say(f"warning: cannot read the Compose files, so only the deployed services count: {error}")
        return []
