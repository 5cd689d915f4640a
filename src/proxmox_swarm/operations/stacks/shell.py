"""``shell``: find a running container of a service, and the command that enters it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.stacks import lookup
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.services.rollout import health

SHELL = ("sh", "-c", "if command -v bash >/dev/null; then exec bash; else exec sh; fi")


@dataclass(frozen=True)
class Container:
    """A task's container. ``replica`` is None for a global service."""

    id: str
    service: str
    replica: int | None
    target: Target

    def __str__(self) -> str:
        return f"{self.service}{f'.{self.replica}' if self.replica else ''} on {self.target.node}"


def find_container(declared: Declaration, name: str, *, replica: int | None = None, node: str = "") -> Container:
    """Return the matching running container with the lowest replica number. Raises CommandError, OperationError."""
    swarm = declared.inventory.swarm
    found = lookup.snapshot(swarm)
    service = lookup.one_service(name, found, declared)
    members = lookup.members(declared, found)
    # A task is "starting" until its health check passes, and the user may want to debug that health check.
    tasks = [t for t in found.tasks_of(service) if t.state in ("running", "starting") and t.container_id]
    tasks.sort(key=lambda t: (t.desired_state != "running", not t.is_running, t.slot))
    placed = [(task, member) for task in tasks if (member := members.get(task.node_id)) and not member.down]
    running = [
        Container(task.container_id, service.name, task.slot or None, member.target)
        for task, member in placed
        if member.target is not None
    ]
    if placed and not running:
        foreign = ", ".join(sorted({member.name for _, member in placed}))
        raise CommandError(f"{service.name} runs only on {foreign}, which this stack does not manage")
    if not running:
        (status,) = health.compute_statuses([service], found.tasks, found.nodes)
        reason = ": ".join(filter(None, (status.progress, status.reason)))
        raise CommandError(
            f"{service.name} has no running container ({reason}). `logs` shows the output of earlier containers"
        )
    matching = [
        container
        for container in running
        if replica in (None, container.replica) and node in ("", container.target.node)
    ]
    if not matching:
        raise CommandError(f"no container matches --replica and --node. Running: {', '.join(map(str, running))}")
    return _first_reachable(matching, swarm.access)


def exec_command(container: Container, command: Sequence[str], *, terminal: bool, user: str = "") -> list[str]:
    """Return the ``docker exec`` command to run on the container's node. The default ``command`` is bash, else sh."""
    sudo = [] if container.target.user == "root" else ["sudo", "-n", "--"]
    options = ["--interactive", *(["--tty"] if terminal else []), *([f"--user={user}"] if user else [])]
    return [*sudo, "docker", "exec", *options, container.id, *(command or SHELL)]


def _first_reachable(containers: Sequence[Container], access: Access) -> Container:
    """Return the first container on a reachable node. A failed node's tasks count as running until its heartbeat expires."""
    *first, last = dict.fromkeys(container.target for container in containers)
    chosen = next((target for target in first if _is_reachable(target, access)), last)
    return next(container for container in containers if container.target == chosen)


def _is_reachable(target: Target, access: Access) -> bool:
    try:
        access.engine(target).info()
    except HostError:
        return False
    return True
