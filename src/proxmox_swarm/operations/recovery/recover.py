"""``recover`` and ``restore``: inspect the managers, ask for confirmation and force a new cluster."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.recovery.backup import default_file, format_counts
from proxmox_swarm.operations.recovery.passphrase import backup_passphrase, verify_passphrase
from proxmox_swarm.operations.recovery.unlock import KEYS
from proxmox_swarm.project.stack_nodes import StackNodes, stack_nodes
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.run import Say
from proxmox_swarm.settings.role_labels import CAN_BECOME_MANAGER, may_manage
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery import backup, force_new_cluster
from proxmox_swarm.swarm.recovery import restore as restoring
from proxmox_swarm.swarm.recovery.backup_file import Contents, write_backup
from proxmox_swarm.swarm.recovery.state_files import Packed
from proxmox_swarm.swarm.recovery.survey import OFF, ManagerObservation, Survey, survey

#: Asks a person to type something; returns what was typed.
Ask = Callable[[str], str]


@dataclass(frozen=True)
class Choices:
    """The command's options. ``key`` is an unlock key; None uses those in the stack's outputs."""

    yes: bool = False
    others_offline: bool = False
    discard_newer: bool = False
    key: str | None = field(default=None, repr=False)
    overwrite_state: bool = False
    overwrite_settings: bool = False


@dataclass(frozen=True)
class _Inspection:
    """The state of the managers, and the ``power`` state of each one's machine."""

    survey: Survey
    power: Mapping[str, str]


def recover(stack: str, project: Path, to: Path | None, chosen: Choices, say: Say, ask: Ask) -> None:
    """Force a new cluster from the manager with the newest Raft log. Raises CommandError, OperationError.

    A person is asked before the cluster's lock is taken, so that one who does not answer holds nobody up; under it all is
    looked at again, and what was agreed to is done or nothing.
    """
    nodes = stack_nodes(stack, project)
    passphrase = _usable_passphrase(stack, project)
    agreed = None if chosen.yes else _confirm_survivor(nodes, chosen, say, ask)
    say_once = say if chosen.yes else _quiet
    with cluster_lock(nodes.cluster_id, f"recovering swarm {nodes.cluster_id}"):
        found = _inspect(nodes, say_once)
        begun = found.survey.begun
        sights = found.survey.sights
        keys = _unlock_keys(stack, project, chosen) if any(s.disk is not None and s.disk.locked for s in sights) else []
        if begun is not None and force_new_cluster.was_forced(begun, nodes.cluster_id, keys):
            say(f"forced    {begun.target.node} was forced before; what is left is to finish")
            _finish(nodes, begun, keys, {}, say)
            return
        if begun is not None and found.survey.working is not None:
            aside = force_new_cluster.give_up(begun)
            say(f"undone    {begun.target.node} goes back into its swarm, which has a leader again{_moved_note(aside)}")
            say(f"next: {_up_command(nodes)}")
            return
        survivor = _choose_survivor(nodes, found, chosen, say_once)
        _require_confirmed(survivor, agreed, chosen)
        force_new_cluster.force(
            survivor,
            nodes.cluster_id,
            lambda packed: _back_up_survivor(nodes, survivor, packed, to, passphrase, say),
            keys=keys,
            data_path=nodes.data_path(survivor.target),
        )
        say(f"forced    {survivor.target.node} is the leader of swarm {nodes.cluster_id[:4]}, and its only manager")
        _finish(nodes, survivor, keys, {}, say)


def _confirm_survivor(nodes: StackNodes, chosen: Choices, say: Say, ask: Ask) -> Target | None:
    """Ask to force the survivor and return it. Returns None without asking if an earlier recovery is to be finished."""
    found = _inspect(nodes, say)
    begun = found.survey.begun
    if begun is not None and (found.survey.working or force_new_cluster.was_forced(begun, nodes.cluster_id)):
        return None
    survivor = _choose_survivor(nodes, found, chosen, say)
    _confirm(nodes, ask)
    return survivor.target


def _choose_survivor(nodes: StackNodes, found: _Inspection, chosen: Choices, say: Say) -> ManagerObservation:
    """Choose the manager to force the new cluster from. Raises RecoveryRefused, NoManager, CommandError."""
    found.survey.refuse_while_alive()
    barred = {name for name, node in nodes.settings.nodes.items() if not may_manage(node.labels)}
    survivor = found.survey.begun or found.survey.survivor(barred)
    force_new_cluster.require_off(found.survey.not_shown_off(survivor, found.power), given_up=chosen.others_offline)
    if survivor.target.node in nodes.settings.hosts:
        force_new_cluster.require_own_address(survivor)
    nodes.data_path(survivor.target)  # what would stop it later is told before anybody is asked
    if passed := sorted(barred & {sight.target.node for sight in found.survey.mine} - {survivor.target.node}):
        say(f'skipped   {", ".join(passed)}: {CAN_BECOME_MANAGER} is "false". Of the others:')
    say(f"survivor  {survivor.target.node} knows the most. It becomes the only manager; its containers restart.")
    say("          What only the others know is lost: the changes of the last moments, if any.")
    return survivor


def restore_swarm(stack: str, project: Path, saved: Contents, node: str, chosen: Choices, say: Say, ask: Ask) -> None:
    """Restore a backup's Raft state on its node and force a new cluster from it. Raises CommandError, OperationError.

    As with :func:`recover`, a person is asked before the lock is taken, and all is looked at again under it.
    """
    nodes = stack_nodes(stack, project)
    manifest, content = saved.manifest, saved.swarm
    restoring.check(manifest, nodes.cluster_id, node)
    if node not in {target.node for target in nodes.managers}:
        raise CommandError(f"{node} is no declared manager: declare it as one again first")
    keys = _unlock_keys(stack, project, chosen) if manifest.autolock else []
    clear = restoring.clear_key(manifest, content, keys)

    def to_restore(found: _Inspection, say: Say) -> ManagerObservation:
        sight = found.survey.of(node)
        make_machine = _up_command(nodes, first=node) if node in nodes.settings.vms else ""
        restoring.refuse(found.survey, sight, manifest, discard_newer=chosen.discard_newer, make_machine=make_machine)
        force_new_cluster.require_off(found.survey.not_shown_off(sight, found.power), given_up=chosen.others_offline)
        nodes.data_path(sight.target)
        say(f"backup    of {manifest.taken}, from {manifest.node}: {format_counts(manifest.contents)}")
        say(f"          {node} becomes the only manager, with the swarm as it was then. What changed since is lost.")
        return sight

    def done_before(found: _Inspection, with_keys: list[str]) -> bool:
        sight = found.survey.of(node)
        return found.survey.working in (None, sight) and force_new_cluster.was_forced(
            sight, nodes.cluster_id, with_keys
        )

    agreed = None
    say_once = say if chosen.yes else _quiet
    if not chosen.yes:
        found = _inspect(nodes, say)
        if not done_before(found, []):
            agreed = to_restore(found, say).target
            _confirm(nodes, ask)
    with cluster_lock(nodes.cluster_id, f"restoring swarm {nodes.cluster_id}"):
        found = _inspect(nodes, say_once)
        if done_before(found, keys):
            say(f"forced    {node} was forced before; what is left is to finish")
            _finish(nodes, found.survey.of(node), keys, manifest.contents, say)
            return
        sight = to_restore(found, say_once)
        _require_confirmed(sight, agreed, chosen)
        data_path = nodes.data_path(sight.target)
        aside = restoring.put(sight, nodes.cluster_id, manifest, content, clear, data_path=data_path)
        say(f"restored  {node} is the leader of swarm {nodes.cluster_id[:4]}, and its only manager{_moved_note(aside)}")
        _finish(nodes, sight, keys, manifest.contents, say)


def _unlock_keys(stack: str, project: Path, chosen: Choices) -> list[str]:
    """The unlock keys to try: the one that was given, else those in the stack's secret outputs."""
    if chosen.key is not None:
        return [chosen.key]
    outputs = open_stack(stack, project).outputs(secrets=True)
    return [str(outputs[name]) for name in KEYS if outputs.get(name)]


def _inspect(nodes: StackNodes, say: Say) -> _Inspection:
    """Inspect the managers and their machines, and print one line for each."""
    found = _Inspection(survey(Swarm(nodes.all_managers, nodes.cluster_id)), _power_states(nodes))
    for sight in found.survey.sights:
        machine = "" if sight.disk is not None else f"; machine {found.power.get(sight.target.node, 'not known')}"
        other = f"; of swarm {sight.cluster_id}" if sight.cluster_id not in ("", nodes.cluster_id) else ""
        say(f"{sight.target.node}  {sight.target.address}  {sight}{other}{machine}")
    return found


def _power_states(nodes: StackNodes) -> dict[str, str]:
    """The power state of each manager's VM. If its id was edited, the other VM counts unless it is off."""
    first: dict[str, int] = {}
    other: dict[str, int] = {}
    for node, vm_id in nodes.manager_machines:
        (other if node in first else first)[node] = vm_id
    power = machines.power_states(nodes.settings, first)
    edited = machines.power_states(nodes.settings, other)
    return power | {node: word for node, word in edited.items() if word not in OFF}


def _quiet(_: str) -> None:
    """Print nothing: the findings were shown before the prompt."""


def _confirm(nodes: StackNodes, ask: Ask) -> None:
    prefix = nodes.cluster_id[:4]
    if ask(f"This cannot be taken back. Type {prefix}, the beginning of the swarm's id, to go on") != prefix:
        raise CommandError("not confirmed: nothing was changed")


def _require_confirmed(now: ManagerObservation, agreed: Target | None, chosen: Choices) -> None:
    """Raise CommandError if the manager to force is no longer the confirmed one."""
    if not chosen.yes and now.target != agreed:
        raise CommandError(
            f"it changed while you were asked: now {now.target} would go on. Nothing was changed: run again"
        )


def _usable_passphrase(stack: str, project: Path) -> str | None:
    """The passphrase for the survivor's backup. A lost or mistyped one must not stop a recovery: it is not used."""
    try:
        if (passphrase := backup_passphrase(os.environ)) is not None:
            verify_passphrase(open_stack(stack, project), os.environ)
    except CommandError:
        return None
    return passphrase


def _back_up_survivor(
    nodes: StackNodes, survivor: ManagerObservation, packed: Packed, to: Path | None, passphrase: str | None, say: Say
) -> None:
    """Back up the survivor's state before it is forced, keeping the backups of earlier runs."""
    manifest = backup.describe(survivor.target, nodes.cluster_id, packed, {}, {})
    file = write_backup(to or default_file(nodes, survivor.target.node), Contents(manifest, packed.data), passphrase)
    say(f"backup    {file}: what {survivor.target.node} has now, with the swarm's private keys and secrets")


def _finish(
    nodes: StackNodes, survivor: ManagerObservation, keys: list[str], before: Mapping[str, int], say: Say
) -> None:
    outcome = force_new_cluster.finish(survivor, nodes.cluster_id, keys)
    say(f"verified  {format_counts(outcome.contents)}")
    other = [f"{kind} were {count}" for kind, count in before.items() if outcome.contents[kind] != count]
    if other:
        say(f"          not as when the backup was taken: {', '.join(other)}")
    missing = f"; not back: {', '.join(outcome.missing)}" if outcome.missing else ""
    say(f"nodes     {len(outcome.ready)} ready{missing}")
    say(f"next: {_up_command(nodes)}    (managers whose machines come back join again by themselves within a minute)")


def _up_command(nodes: StackNodes, first: str = "") -> str:
    """The `up` command to suggest, optionally with a node to update ``first``."""
    stack = nodes.settings.stack
    if not first:
        return hints.up(stack)
    return hints.exec_command(stack, "env", f"PROXMOX_SWARM_FIRST={first}", "pulumi", "up", "--refresh", "-s", stack)


def _moved_note(aside: str | None) -> str:
    return f"; what was there is in {aside}" if aside else ""
