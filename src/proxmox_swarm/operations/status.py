"""``status``: compare a swarm with its declaration."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.operations.recovery.backup_age import backup_warnings
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.run import Say
from proxmox_swarm.settings import Settings
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.services import restart, restart_loss
from proxmox_swarm.swarm.services.expected import compare
from proxmox_swarm.swarm.status.collect import look
from proxmox_swarm.swarm.status.report import Status

#: Seconds to wait for Proxmox VE to report the power state of unreachable VMs.
POWER_TIMEOUT = 10.0


def cluster_status(declared: Declaration) -> Status:
    """Compare the swarm with its declaration. Compose files are read while the nodes are queried."""
    deployed = declared.deployed
    pool = ThreadPoolExecutor(1)
    reading = pool.submit(declared.services)
    pool.shutdown(wait=False)
    found = look(
        declared.inventory.expected,
        deployed.cluster_id,
        managers=declared.inventory.managers,
        deployed=deployed.services,
    )
    expected, warnings = reading.result()
    services = None if found.services is None else compare(found.services, expected)
    if declared.settings is not None and found.services is not None:
        warnings += backup_warnings(declared.settings, declared.inventory.swarm)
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
    (power,) = map_with_timeout(lambda asked: machines.power_states(settings, asked), [vm_ids], POWER_TIMEOUT)
    known = {name: word for name, word in (power or {}).items() if word in ("running", "stopped", "absent")}
    return status.with_power(known)


#: Seconds that `up` waits at its end for tasks that are starting.
STARTING_TIMEOUT = 120.0
#: Seconds that `up` waits at its end for tasks that the swarm has not yet placed or restarted.
PLACING_TIMEOUT = 20.0


def settled_status(inventory: Inventory, say: Say, clock: Clock) -> Status:
    """Wait for the tasks that a drain or rebuild stopped, and return the status. No Pulumi resource waits for those tasks."""
    deployed, started, reported, repaired = inventory.deployed, clock.now(), False, False
    while True:
        found = look(
            inventory.expected,
            deployed.cluster_id,
            managers=inventory.managers,
            deployed=deployed.services,
            hosts=False,
        )
        if found.services is None:  # a manager that is starting its first containers can be slow to accept a login
            if clock.now() - started >= STARTING_TIMEOUT:
                return found
            if not reported:
                say(f"{'waiting':<10}for a manager: {found.why}")
                reported = True
            clock.sleep(1.0)
            continue
        if found.lacking_files and not repaired:
            _replace_tasks(inventory, found.lacking_files, say)
            started, repaired = clock.now(), True
            continue
        services = compare(found.services, deployed.services)
        pending = [s for s in services if not (s.healthy or s.stopped or s.stuck or s.needs_up or s.data)]
        pending = [s for s in pending if all(problem.subject != s.name for problem in found.probed)]
        nodes_ok = all(node.verdict in ("ok", "offline") for node in found.nodes if node.declared is not None)
        timeout = (
            STARTING_TIMEOUT if any(s.starting for s in pending) else PLACING_TIMEOUT if pending and nodes_ok else 0.0
        )
        if clock.now() - started >= timeout:
            return replace(found, services=services)
        if not reported:
            say(f"{'waiting':<10}for the tasks of {', '.join(s.name for s in pending)}")
            reported = True
        clock.sleep(1.0)


def _replace_tasks(inventory: Inventory, names: Sequence[str], say: Say) -> None:
    """Restart the project's services that lack their secrets, unless that loses data. The status shows a failure."""
    own = [service.name for service in inventory.deployed.services if service.name in names]
    with suppress(OperationError):
        for name, at_risk in (
            restart_loss.prepare_restart(inventory.swarm, own, inventory.joined).items() if own else ()
        ):
            if at_risk:
                own.remove(name)
                say(f"warning: {name} is not restarted, because it would lose the data in {at_risk[0]}")
        for name in own:
            say(f"{'repair':<10}restarting {name}, because a task lacks its secrets or configs")
            restart.restart(inventory.swarm, name, timeout=inventory.settings.deadlines.deploy)
