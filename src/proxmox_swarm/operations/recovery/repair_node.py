"""``repair --node``: bring a node back under management after its VM was restored or changed in Proxmox VE."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.host.ssh.connection import wait_for_ssh
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.proxmox.api.client import open_client
from proxmox_swarm.proxmox.data_disk import PAGE, ActualDisk, Condition
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.proxmox.restored_vm import RestoredVm
from proxmox_swarm.runner import engine, machines
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Confirm, Run, Say, lock_stack, refresh_state
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import DataDisk, Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.recovery.stale_manager import set_aside_stale_log


def repair_nodes(
    stack: Stack, names: Sequence[str], say: Say, confirm: Confirm | None, *, cancelled: bool = False
) -> None:
    """Repair the nodes' disks, start their VMs, and set outdated Raft logs aside. An ``up`` must follow.

    It is safe to run this again after an interruption. Raises CommandError, ProxmoxError, OperationError.
    """
    settings = last_settings(stack.project, stack.name)
    with lock_stack(stack, say, cancelled=cancelled) as run:
        if run is None:
            raise CommandError(hints.not_up_yet(stack.name))
        nodes = read_inventory(stack.name, stack.project)
        names = [nodes.target(nodes.declared(name).name).node for name in dict.fromkeys(names)]
        vms = [_examine(run, settings, name) for name in names if name in settings.vms]
        if confirm is not None:
            confirm(f"Repair {', '.join(names)}? A VM whose disks change is restarted without a drain")
        for vm in vms:
            if not settings.vms[vm.node].adopted:
                with BOARD.phase("repair", f"repairing the VM of {vm.node}"):
                    _repair_vm(run, settings, vm)
            machines.start(settings, [vm.node], say)
        for name in names:
            with BOARD.phase("repair", f"waiting for {name}"):
                _repair_raft(nodes, name, say)
        _refresh(run, settings)


def _examine(run: Run, settings: Settings, name: str) -> RestoredVm:
    """Return a node's VM, and print what is wrong with its data disk. Raises if it cannot be repaired."""
    node, client = settings.vms[name], open_client(settings.proxmox)
    client.require_all_guests_visible()
    guest, timeout = client.guest(node.vm_id), settings.deadlines.boot
    if guest is None:
        raise CommandError(
            f"VM {node.vm_id} of {name} does not exist. Restore its backup under that ID (see {manual.page(PAGE)}), or "
            f"run `{hints.up(settings.stack)}` to create a new VM"
        )
    claim = run.state.claims.get(name)
    for vm in filter(None, [guest, client.guest(node.data.holder_id) if node.data else None]):
        client.wait_unlocked(vm, timeout=timeout, say=run.say)
        marker = Marker.find(str(client.config(vm).get("description", "")))
        if marker is None or claim is None or marker.claim != claim.claim_id:
            raise CommandError(
                f"{vm} does not belong to {name}: its notes lack this node's ownership marker. Nothing was changed. "
                "Check that you restored the right backup under this ID"
            )
    if not _has_vm(run.state, name):
        raise CommandError(
            f"{guest} is not in the Pulumi state, because a refresh ran while it was deleted. Nothing was changed. Back "
            f"the VM up and delete it, run `{hints.up(settings.stack)}`, restore that backup over the new VM, then run "
            "this command again"
        )
    restored = RestoredVm(client, guest, name, settings.stack, timeout, run.say)
    if node.data and (found := restored.require_repairable(node.data).finding(name, settings.stack)).problem:
        run.say(f"{found.what}: {found.problem}")
    return restored


def _repair_vm(run: Run, settings: Settings, vm: RestoredVm) -> None:
    node = settings.vms[vm.node]
    file = run.state.snippets.get(node.name)
    vm.repair_boot(node.datastore, file.id if file else None)
    if node.data is None or (disk := vm.disk(node.data)).condition is Condition.ABSENT:
        return
    if disk.of_holder is None or not _has_vm(run.state, node.data.holder_name):
        _create_holder(run, settings, vm, node.data, disk)
    if spares := vm.repair_data_disk(node.data).spares:
        run.say(f"{node.name}: holder VM {node.data.holder_id} also keeps the unused {', '.join(spares)}")


def _create_holder(run: Run, settings: Settings, vm: RestoredVm, data: DataDisk, disk: ActualDisk) -> None:
    """Let Pulumi create a deleted holder VM, and nothing else, so that the state has it."""
    vm.move_to_declared_storage(data)  # the refresh must be able to read the disk
    if disk.of_holder == {} and (holder := vm.client.guest(data.holder_id)):  # restored, and without any disk
        vm.client.destroy(holder, timeout=vm.timeout)
    _refresh(run, settings)
    if holder := vm.client.guest(data.holder_id):
        raise CommandError(
            f"{holder} has disks, but is not in the Pulumi state. Reassign its disks to another VM in Proxmox VE, then "
            "run this command again"
        )
    urn = run.state.vms[vm.node].urn.renamed(data.holder_name)
    stack = run.stack.with_options(replace(RunOptions.of(run.stack.environment), rules_refuse=False, prepared=True))
    result = engine.run(stack, run.record, ("up", "--yes", "--skip-preview", "--target", urn), ResourceSteps(run.say))
    if result.code != 0:
        raise stack.failed("up", result.output)
    run.say(f"{vm.node}: created holder VM {data.holder_id} again, with an empty disk that will stay unused")


def _repair_raft(nodes: Inventory, name: str, say: Say) -> None:
    target = nodes.target(name)
    wait_for_ssh(target, nodes.settings.deadlines.boot)
    if nodes.managers == [target]:
        say(f"{name} is the only manager: if it was restored, the swarm is as it was then. See {manual.page(PAGE)}")
    try:
        if path := set_aside_stale_log(nodes.swarm, target):
            say(f"{name}: its Raft log does not work with the other managers. It is kept in {path}; the node rejoins")
    except NoManager:
        say(f"{name}: its Raft log stays in place, because the other managers have no quorum")


def _refresh(run: Run, settings: Settings) -> None:
    run = replace(run, state=run.stack.state())
    refresh_state(run, settings, exclusions.find(settings, run.state, declared=False))


def _has_vm(state: State, name: str) -> bool:
    """Return whether the state has the VM with this name as an existing VM."""
    vm = state.vms.get(name)
    return vm is not None and not vm.pending_replacement
