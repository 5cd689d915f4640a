"""``run``: run a command in a new task with a service's image, variables, secrets and networks."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from dataclasses import replace

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.locate import login_address
from proxmox_swarm.operations.nodes.connect import ssh_command
from proxmox_swarm.operations.stacks import lookup
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.objects.placement import is_schedulable
from proxmox_swarm.swarm.services import one_off
from proxmox_swarm.swarm.transfer.move import jobs
from proxmox_swarm.swarm.transfer.move.request import Cluster


def run(declared: Declaration, name: str, command: Sequence[str], *, write: bool) -> int:
    """Run the command, print its output, and return its exit status. Raises CommandError, OperationError."""
    swarm = declared.inventory.swarm
    found = lookup.snapshot(swarm)
    service, members = lookup.one_service(name, found, declared), lookup.members(declared, found)
    if not command:
        jobs.run_again(Cluster(swarm, declared.inventory.joined, print), service)
        return 0
    eligible = {n.id: host for n in found.nodes if is_schedulable(service.spec, n) and (host := members[n.id].target)}
    if not eligible:
        raise CommandError(f"no managed node can run {service.name} now. `proxmox-swarm status` shows why")
    # A node that has run the service has its image. The engine does not reveal the service's registry login.
    tasks = [task for task in found.tasks_of(service) if task.container_id and task.node_id in eligible]
    node_id = max(tasks, key=lambda task: (task.is_running, task.created_at)).node_id if tasks else min(eligible)
    target = replace(eligible[node_id], address=login_address(eligible[node_id]))

    def follow(container: str) -> None:
        logs = [*(() if target.user == "root" else ("sudo", "-n", "--")), "docker", "logs", "--follow", container]
        subprocess.run(ssh_command(target, logs, os.environ, terminal=False), stdin=subprocess.DEVNULL, check=False)

    return one_off.run(swarm, one_off.spec_for(service.spec, command, node_id, write=write), follow)
