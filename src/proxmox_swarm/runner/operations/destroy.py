"""``destroy``: delete all or some of a stack's resources.

Protection is overridden for one Pulumi run and never removed from the state, so the resources that remain after a
failure are still protected. Neither the program nor a refresh runs: both can fail on a partly deleted stack.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner import engine, machines, state_updates
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.known_hosts import unpin_removed_nodes
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Confirm, Run, Say, clear_killed_run, lock_stack, say_excluded
from proxmox_swarm.runner.scope import deletion, exclusions
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.scope.protection import Ask, require_no_option
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.steps import steps_of

#: Pulumi's options that select a part of the stack. Only Pulumi knows which resources depend on that part.
SELECTION_OPTIONS = ("--target", "-t", "--exclude", "-x", "--exclude-protected")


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
    """Delete the stack's resources, except the nodes in ``exclude``. ``options`` are passed to ``pulumi destroy``.

    Protected resources are deleted only if the user gives the stack's name, as ``confirmed`` or at the ``ask`` prompt.
    Without either, ``confirm`` asks a yes/no question. Raises CommandError, ProxmoxError.
    """
    if confirmed not in (None, stack.name):
        raise CommandError(f"--confirm is {confirmed!r}, but the stack is named {stack.name}. Nothing was destroyed")
    with lock_stack(stack.with_lenient_rules(), say) as run:
        if run is None or not run.state.resources:
            say(f"stack {stack.name} {'is empty' if run else 'does not exist'}: nothing to destroy")
            return
        settings = last_settings(stack.project, stack.name, run.state)
        excluded = exclusions.with_requested(settings, run.state, Exclusions(), exclude)
        say_excluded(excluded, say)
        selected = any(option.partition("=")[0] in SELECTION_OPTIONS for option in options)
        if "--exclude-protected" not in options:
            require_no_option(stack.name, run.state, f"{'a part of ' if selected else ''}stack {stack.name}")
        protected = [r.name for r in run.state.resources if r.protected and not excluded.covers(r)]
        if stack.name == hints.LAB and not protected:
            ask = None  # the lab is for experiments
        confirms_by_name = confirmed is not None or ask is not None
        if protected and not confirms_by_name and not selected:
            why, what = (" (proxmox.protect)", "its VMs and data disks") if settings.vms else ("", "its swarm")
            raise CommandError(
                f"stack {stack.name} is protected{why}: {', '.join(dict.fromkeys(protected))}. Nothing was "
                f"destroyed. To delete {what}, run "
                f"`{hints.command(stack.name, 'destroy')} --confirm {stack.name}`"
            )
        vms, offline = _inspect_vms(run, settings, excluded, selected=selected)
        override = (
            ["--ignore-protect"] if confirms_by_name and protected and "--exclude-protected" not in options else []
        )
        args = ["destroy", *excluded.options, *options, *override]

        if not excluded and not selected:
            say(
                f"Destroying stack {stack.name} deletes the following{', including all data' if settings.vms or vms else ''}:"
            )
            for row in deletion.summary(run.state, vms):
                say(row)
        elif ask or confirm:
            _preview(run, args)
        if ask and ask(f"This cannot be undone. Type the name of the stack ({stack.name})").strip() != stack.name:
            raise CommandError(f"the name you typed is not {stack.name}. Nothing was destroyed")
        if confirm and not confirms_by_name:
            confirm(f"Destroy this part of stack {stack.name}? This cannot be undone.")

        clear_killed_run(run, settings, offline)
        state_updates.update(
            run.stack, settings, run.state, lambda state: _prepare_state(state, vms, selected=selected)
        )
        with unpin_removed_nodes(run.stack, run.state.known_hosts):
            _delete(run, settings, args)
        if not excluded and not selected:
            say(f"stack {stack.name} is destroyed")


def _inspect_vms(
    run: Run, settings: Settings, excluded: Exclusions, *, selected: bool
) -> tuple[list[machines.Vm], Exclusions]:
    """Return the VMs to delete and the resources on offline hosts. Raises CommandError if deletion would fail midway."""
    hosts = run.state.proxmox_hosts
    if not hosts:
        return [], Exclusions()
    offline = exclusions.on_hosts(run.state, machines.offline_hosts(settings, hosts))
    if run.state.pending:  # a VM that is being deleted is still listed
        machines.wait_for_tasks(run.state, settings, offline.hosts)
    reachable = [r for r in run.state.own_vms if not excluded.covers(r) and r.host not in offline.hosts]
    if selected:  # a selection is usually services, so a failed VM lookup does not block it
        try:
            return machines.look_up(settings, run.state, reachable), offline
        except machines.ProxmoxError:
            return [], offline
    if any(node not in excluded.requested for node in offline.nodes):
        raise CommandError(_offline_message(run.stack, offline))
    vms = machines.look_up(settings, run.state, reachable)
    machines.require_deletable(settings, vms, run.say)
    return vms, offline


def _prepare_state(state: State, vms: Sequence[machines.Vm], *, selected: bool) -> None:
    state.remove_pending(lambda _: True)
    deletion.record(state, vms)
    if not selected:  # a selection is usually services, and the VMs stay
        state_updates.purge(state, {vm.resource.urn for vm in vms})


def _delete(run: Run, settings: Settings, args: Sequence[str]) -> None:
    progress = Progress(settings, run.say)
    with BOARD.phase("destroy", "deleting resources"):
        result = engine.run(run.stack, run.record, [*args, "--yes", "--skip-preview"], progress)
    if result.code != 0:
        where = f" at {', '.join(sorted(progress.failed))}" if progress.failed else ""
        raise CommandError(
            f"pulumi destroy of stack {run.stack.name} failed{where}. The remaining resources keep their protection. "
            "Fix the cause and run the command again",
            result.output if not progress.errors or os.environ.get("PROXMOX_SWARM_DEBUG") else "",
        )


def _preview(run: Run, args: Sequence[str]) -> None:
    """Print the resources that Pulumi would delete."""
    with BOARD.phase("plan", "finding what depends on the selected resources"):
        steps = ResourceSteps(run.say, changes=False)
        result = engine.run(run.stack, run.record, [*args, "--preview-only", "--json"], steps)
    try:
        preview = json.loads(result.stdout)
    except ValueError:
        raise CommandError("the preview failed. Nothing was destroyed", result.output) from None
    if result.code != 0:
        errors = [entry["message"] for entry in preview.get("diagnostics") or [] if entry["severity"] == "error"]
        raise CommandError("the preview failed. Nothing was destroyed", "".join(errors) or result.output)
    run.say(f"This deletes from stack {run.stack.name}:")
    for row in deletion.partial_summary(steps_of(preview)):
        run.say(row)


def _offline_message(stack: Stack, offline: Exclusions) -> str:
    in_lab = stack.name == hints.LAB or hints.in_lab()
    fix = "Bring the host online" + (
        " (`lab fault clear`), or delete the lab with `lab down --purge`" if in_lab else ""
    )
    lost = "" if in_lab else f". If it is permanently lost, run `{hints.command(stack.name, 'forget-host', 'HOST')}`"
    return f"cannot destroy stack {stack.name}: {offline}. Nothing was deleted. {fix}{lost}"
