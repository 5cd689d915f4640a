"""``destroy``: delete what a stack created, all of it or a part.

Protection is overridden for one Pulumi run and never removed from the state, so whatever a failure leaves is still
protected. Neither the program nor a refresh runs: both can fail on a stack that is half deleted.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner import engine, killed_run, machines, state_updates
from proxmox_swarm.runner.known_hosts import unpinning
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Confirm, Run, Say, clear_killed_run, lock_stack, say_excluded
from proxmox_swarm.runner.scope import deletion, exclusions
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.scope.protection import Ask
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.runner.state import Json, host_of, known_hosts, name_of, own_vms, recorded_hosts, resources_of
from proxmox_swarm.settings.model import Settings

#: Pulumi's options that select a part of the stack. Only Pulumi knows what goes with that part.
PARTS = ("--target", "-t", "--exclude", "-x", "--exclude-protected")


def destroy(
    stack: Stack,
    say: Say,
    *,
    exclude: Sequence[str] = (),
    options: Sequence[str] = (),
    confirm: Confirm | None = None,
    ask: Ask | None = None,
    confirmed: str | None = None,
) -> None:
    """Delete everything the stack created, except nodes to ``exclude``; further ``options`` go to ``pulumi destroy``.

    Protected resources are deleted only if the stack is named: as ``confirmed``, or in answer to ``ask``. ``confirm``
    asks yes or no instead. Raises CommandError, ProxmoxError.
    """
    if confirmed not in (None, stack.name):
        raise CommandError(f"--confirm names {confirmed!r}, but the stack is {stack.name}. Nothing was destroyed")
    settings = read_settings(stack.project, stack.name)
    with lock_stack(stack.with_lenient_rules(), say) as run:
        if run is None or not resources_of(run.state):
            say(f"stack {stack.name} {'is empty' if run else 'does not exist'}: nothing to destroy")
            return
        excluded = exclusions.with_requested(settings, run.state, Exclusions(), exclude)
        say_excluded(excluded, say)
        selected = any(option.partition("=")[0] in PARTS for option in options)
        protected = [name_of(r) for r in resources_of(run.state) if r.get("protect") and not excluded.covers(r)]
        if stack.name == hints.LAB and not protected:
            ask = None  # the lab is for experiments
        named = confirmed is not None or ask is not None
        if protected and not named and not selected:
            why, what = (" (proxmox.protect)", "its VMs and data disks") if settings.vms else ("", "its swarm")
            raise CommandError(
                f"stack {stack.name} is protected{why}: {', '.join(dict.fromkeys(protected))}. Nothing was "
                f"destroyed. To delete {what}: "
                f"`{hints.command(stack.name, 'destroy')} --confirm {stack.name}`"
            )
        vms, offline = _survey(run, settings, excluded, selected=selected)
        override = ["--ignore-protect"] if named and protected and "--exclude-protected" not in options else []
        words = ["destroy", *excluded.options, *options, *override]

        if not excluded and not selected:
            say(f"Destroying stack {stack.name} deletes{', with all data' if settings.vms or vms else ''}:")
            for row in deletion.summary(run.state, vms):
                say(row)
        elif ask or confirm:
            _preview(run, words)
        if ask and ask(f"This cannot be undone. Type the name of the stack ({stack.name})").strip() != stack.name:
            raise CommandError(f"that is not {stack.name}. Nothing was destroyed")
        if confirm and not named:
            confirm(f"Destroy this part of stack {stack.name}? This cannot be undone.")

        clear_killed_run(run, settings, offline)
        state_updates.update(run.stack, settings, run.state, lambda state: _prepare(state, vms, selected=selected))
        with unpinning(run.stack, known_hosts(run.state)):
            _delete(run, settings, words)
        if not excluded and not selected:
            say(f"stack {stack.name} is destroyed")


def _survey(
    run: Run, settings: Settings, excluded: Exclusions, *, selected: bool
) -> tuple[list[machines.Vm], Exclusions]:
    """The VMs that may be deleted, and what is on offline hosts. Refuses what would fail half-way."""
    hosts = recorded_hosts(run.state)
    if not hosts:
        return [], Exclusions()
    offline = exclusions.on_hosts(run.state, machines.offline_hosts(settings, hosts))
    if killed_run.pending_urns(run.state):  # a VM that is being deleted is still listed
        machines.wait_for_tasks(run.state, settings, offline.hosts)
    reachable = [r for r in own_vms(run.state) if not excluded.covers(r) and host_of(r) not in offline.hosts]
    if selected:  # usually services: a VM that cannot be looked up is no obstacle
        try:
            return machines.look_up(settings, run.state, reachable), offline
        except machines.ProxmoxError:
            return [], offline
    if any(node not in excluded.requested for node in offline.nodes):
        raise CommandError(_offline(run.stack, offline))
    vms = machines.look_up(settings, run.state, reachable)
    machines.require_deletable(settings, vms, run.say)
    return vms, offline


def _prepare(state: Json, vms: Sequence[machines.Vm], *, selected: bool) -> None:
    state.pop("pending_operations", None)
    deletion.record(state, vms)
    if not selected:  # a selection is usually services, and the VMs stay
        state_updates.purge(state, {vm.resource["urn"] for vm in vms})


def _delete(run: Run, settings: Settings, words: Sequence[str]) -> None:
    progress = Progress(settings, run.say)
    with BOARD.phase("destroy", "deleting resources"):
        ended = engine.run(run.stack, run.record, [*words, "--yes", "--skip-preview"], progress)
    if ended.code != 0:
        where = f" at {', '.join(sorted(progress.failed))}" if progress.failed else ""
        raise CommandError(
            f"pulumi destroy of stack {run.stack.name} failed{where}. What is left is protected as before. "
            "Fix the cause and run this again",
            ended.output if not progress.errors or os.environ.get("PROXMOX_SWARM_DEBUG") else "",
        )


def _preview(run: Run, words: Sequence[str]) -> None:
    """List what Pulumi would delete."""
    with BOARD.phase("plan", "finding what depends on the selected resources"):
        steps = ResourceSteps(run.say, changes=False)
        ended = engine.run(run.stack, run.record, [*words, "--preview-only", "--json"], steps)
    try:
        preview = json.loads(ended.stdout)
    except ValueError:
        raise CommandError("the preview failed. Nothing was destroyed", ended.output) from None
    if ended.code != 0:
        errors = [entry["message"] for entry in preview.get("diagnostics") or [] if entry["severity"] == "error"]
        raise CommandError("the preview failed. Nothing was destroyed", "".join(errors) or ended.output)
    run.say(f"This deletes from stack {run.stack.name}:")
    for row in deletion.part(preview.get("steps") or []):
        run.say(row)


def _offline(stack: Stack, offline: Exclusions) -> str:
    in_lab = stack.name == hints.LAB or hints.in_lab()
    back = "Bring the host back" + (" (`lab fault clear`); `lab down --purge` deletes all there is" if in_lab else "")
    gone = "" if in_lab else f"; if it is gone for good: `{hints.command(stack.name, 'forget-host', 'HOST')}`"
    return f"{offline} cannot be destroyed. Nothing of stack {stack.name} was deleted. {back}{gone}"
