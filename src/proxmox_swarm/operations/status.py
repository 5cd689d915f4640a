"""``status``: compare a swarm with its declaration."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.operations.recovery.backup_age import backup_warnings
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.run import Say
from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import answers_within
from proxmox_swarm.swarm.services.expected import compare
from proxmox_swarm.swarm.status.collect import look
from proxmox_swarm.swarm.status.report import Status

#: Seconds that Proxmox VE gets to say what machines that do not answer are at.
POWER = 10.0


def cluster_status(declared: Declaration) -> Status:
    """Compare the swarm with its declaration. Compose files are read while the nodes are queried."""
    deployed = declared.deployed
    pool = ThreadPoolExecutor(1)
    reading = pool.submit(declared.services)
    pool.shutdown(wait=False)
    found = look(declared.nodes, deployed.cluster_id, managers=declared.managers, deployed=deployed.services)
    expected, warnings = reading.result()
    services = None if found.services is None else compare(found.services, expected)
    if declared.settings is not None and found.services is not None:
        warnings += backup_warnings(declared.settings, Swarm(declared.managers, deployed.cluster_id))
    found = replace(
        found,
        services=services,
        down=declared.down,
        warnings=(*declared.warnings, *warnings),
        unconfirmed=bool(declared.warnings),
    )
    return found if declared.settings is None else _with_power(found, declared.settings)


def _with_power(status: Status, settings: Settings) -> Status:
    """Add the power state of unreachable machines, if Proxmox VE reports it in time."""
    vm_ids = {
        n.name: n.declared.vm_id for n in status.silent if n.declared is not None and n.declared.vm_id is not None
    }
    if not vm_ids:
        return status
    (power,) = answers_within(lambda asked: machines.power_states(settings, asked), [vm_ids], POWER)
    known = {name: word for name, word in (power or {}).items() if word in ("running", "stopped", "absent")}
    return status.with_power(known)


#: Seconds that `up` waits at its end for tasks that are starting, and for those that the swarm has yet to place or restart.
STARTING = 120.0


PLACING = 20.0


def settled_status(declared: Declaration, say: Say, clock: Clock) -> Status:
    """Wait for tasks that a drain or rebuild stopped, which no resource waits for, and return the status."""
    deployed, begun, said = declared.deployed, clock.now(), False
    while True:
        found = look(
            declared.nodes, deployed.cluster_id, managers=declared.managers, deployed=deployed.services, hosts=False
        )
        if found.services is None:  # a manager that is starting its first containers can be slow to accept a login
            if clock.now() - begun >= STARTING:
                return found
            if not said:
                say(f"{'waiting':<10}for a manager: {found.why}")
                said = True
            clock.sleep(1.0)
            continue
        services = compare(found.services, deployed.services)
        coming = [s for s in services if not (s.whole or s.stopped or s.stuck or s.needs_up)]
        nodes_ok = all(node.verdict in ("ok", "offline") for node in found.nodes if node.declared is not None)
        timeout = STARTING if any(s.starting for s in coming) else PLACING if coming and nodes_ok else 0.0
        if clock.now() - begun >= timeout:
            return replace(found, services=services)
        if not said:
            say(f"{'waiting':<10}for the tasks of {', '.join(s.name for s in coming)}")
            said = True
        clock.sleep(1.0)
