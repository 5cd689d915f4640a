"""``doctor``: check the settings, the backend, Proxmox VE, the nodes and their tasks."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.components.planning.checks import from_state
from proxmox_swarm.host import engine_faults
from proxmox_swarm.host.locate import locate_all
from proxmox_swarm.operations import host_checks
from proxmox_swarm.operations.stacks.update import recorded_images
from proxmox_swarm.project.catalog import upgrade
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.runner.backend import belongs_to_state, require_backend
from proxmox_swarm.runner.declared import current_settings
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.project_file import require_optional
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.state.marker import with_recorded
from proxmox_swarm.swarm.cluster import quick_look
from proxmox_swarm.swarm.data.locations import ask_each
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.services import image_check, images
from proxmox_swarm.swarm.status import checkup
from proxmox_swarm.swarm.status.collect import look
from proxmox_swarm.swarm.transfer.backups.agents import REPORT_TIMEOUT, Agents


def findings(stack: str, project: Path) -> Iterator[Finding]:
    """Yield the result of each check as it finishes."""
    settings = current_settings(Stack(stack, project, os.environ))
    yield Finding(f"settings of stack {stack}")
    try:
        require_optional(project, stack)
    except CommandError as error:
        yield Finding("Pulumi.yaml", str(error))
    yield from upgrade.examine(project)
    yield (backend := _backend(stack, project))
    state = None
    try:
        if not backend.problem:
            state = opened.state() if (opened := open_stack(stack, project)).exists() else State()
    except CommandError as error:
        yield Finding("Pulumi's state", str(error))
    recorded = state or State()
    settings = with_recorded(settings, recorded)
    yield from from_state.examine(settings, recorded)
    if settings.vms:
        renew = hints.for_lab("up") if stack == hints.LAB else hints.command(stack, "setup")
        yield from preflight.checks(settings, renew, unchanged=from_state.with_unchanged_devices(settings, recorded))
    yield from _nodes(stack, settings, state)
    if deployed := Deployed.of(recorded):
        yield from _workloads(stack, Inventory.of(stack, deployed, settings), opened, recorded)


def _workloads(stack: str, inventory: Inventory, opened: Stack, state: State) -> Iterator[Finding]:
    """Run the probes of `status`, and those that are too slow for it. Without a manager, only `status` can help."""
    if not (swarm := quick_look.find(locate_all(inventory.managers), inventory.deployed.cluster_id)):
        return
    status = look(inventory.expected, swarm.id, managers=inventory.managers, hosts=False, thorough=True)
    hosts = [
        host
        for host in inventory.joined
        if any(n.name == host.node and n.entry and n.entry.is_ready for n in status.nodes)
    ]
    for node, local in ask_each(hosts, lambda host: swarm.access.engine(host).info()).items():
        yield from engine_faults.examine(node, local.version, limits_memory=local.limits_memory)
    for problem in status.probed:
        fix = status.advice(stack, problem.remedy) if problem.remedy else ""
        yield Finding(f"{problem.kind} {problem.subject}", problem.text, fix)
    if status.services and not status.probed:
        yield Finding("secrets, storage, networks and names of the running tasks")
    yield from map(Finding.note, status.probe_notes)
    yield from _logins(opened, state, swarm)
    try:
        agents = Agents(Snapshot.read(swarm.manager(swarm.deadline(REPORT_TIMEOUT)).engine), hosts)
        if agents.service:
            yield Finding(f"backup repository, with {counted(agents.backups(REPORT_TIMEOUT), 'backup')}")
    except OperationError as error:
        yield Finding("backup repository", f"{error.action}: {error.cause}", error.hint)


def _logins(stack: Stack, state: State, swarm: Swarm) -> Iterator[Finding]:
    """Report the deployed logins that a registry rejects. A node would find that out only when a task moves."""
    if not (names := [name for name, service in state.services.items() if service.inputs.get("auth")]):
        return
    try:
        recorded = recorded_images(stack, names)
        engine = swarm.manager(swarm.deadline(image_check.MANAGER_TIMEOUT)).engine
    except (CommandError, OperationError) as error:
        yield Finding.note(f"the registry logins were not checked: {error}")
        return
    users: dict[tuple[str, str], list[str]] = {}
    for name, (image, auth, _) in recorded.items():
        if auth and not images.is_built(image):
            users.setdefault((image, auth), []).append(name)
    answers = map_with_timeout(
        lambda pull: image_check.login_rejection(engine, *pull), list(users), image_check.NODE_TIMEOUT
    )
    for services, answer in zip(users.values(), answers, strict=True):
        if answer:
            yield Finding(
                f"registry login of {', '.join(services)}",
                f"the registry rejects it on {engine.where}: {answer}",
                f"store the current password with `{hints.command(stack.name, 'secret', 'set', 'NAME')}`, "
                f"using the secret's name from `registries`, then run `{hints.up(stack.name)}`",
            )


def _nodes(stack: str, settings: Settings, state: State | None) -> Iterator[Finding]:
    """Check the existing hosts, the nodes that have joined, and those that an unfinished `up` has booted."""
    known = {target.node: target for target in state.booted} if state else {}
    if state and (deployed := Deployed.of(state)):
        known |= {
            target.node: target for target in Inventory.of(stack, deployed, settings).joined if target.node in known
        }
    for name, found in host_checks.examine(settings, state).items():
        yield from found
        if found[0].problem:
            known.pop(name, None)
    targets = [known[name] for name in settings.nodes if name in known]
    yield from checkup.examine(settings, targets, f"`{hints.command(stack, 'status')}`")


def _backend(stack: str, project: Path) -> Finding:
    """Check that Pulumi has a backend and a passphrase."""
    try:
        if not hints.in_lab():
            require_backend(stack, project, terminal=False, set_up=False)
    except CommandError as error:
        fix = "" if belongs_to_state(stack, project) else f"{hints.up(stack)} offers to create a backend"
        return Finding("Pulumi's backend", str(error), fix)
    return Finding("Pulumi's backend")
