"""``recover`` and ``restore``: inspect the managers, ask for confirmation and force a new cluster."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.recovery.backup import default_file, format_counts
from proxmox_swarm.operations.recovery.passphrase import backup_passphrase, verify_passphrase
from proxmox_swarm.operations.recovery.unlock import unlock_keys
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.run import Say
from proxmox_swarm.settings.role_labels import CAN_BECOME_MANAGER, may_manage
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery import backup, force_new_cluster
from proxmox_swarm.swarm.recovery import restore as restoring
from proxmox_swarm.swarm.recovery.backup_file import Contents, write_backup
from proxmox_swarm.swarm.recovery.state_files import Packed
from proxmox_swarm.swarm.recovery.survey import OFF, ManagerObservation, Survey, survey
from proxmox_swarm.swarm.services import homing

#: A function that shows a prompt and returns the user's input.
Ask = Callable[[str], str]


@dataclass(frozen=True)
class Choices:
    """The options of ``recover`` and ``restore``. If the unlock ``key`` is None, the stack's outputs provide the keys."""

    yes: bool = False
    others_offline: bool = False
    discard_newer: bool = False
    key: str | None = field(default=None, repr=False)
    overwrite_state: bool = False
    overwrite_settings: bool = False


@dataclass(frozen=True)
class _Inspection:
    """The state of the managers, and the ``power`` state of each manager's VM."""

    survey: Survey
    power: Mapping[str, str]


def recover(stack: str, project: Path, to: Path | None, choices: Choices, say: Say, ask: Ask) -> None:
    """Force a new cluster from the manager with the newest Raft log. Raises CommandError, OperationError.

    The prompt comes before the cluster is locked, so that an unanswered prompt blocks no other run. The managers are
    inspected again under the lock, and nothing is changed unless the result matches what the user confirmed.
    """
    nodes = read_inventory(stack, project)
    passphrase = _usable_passphrase(stack, project)
    confirmed = None if choices.yes else _confirm_survivor(nodes, choices, say, ask)
    say_once = say if choices.yes else _quiet
    with cluster_lock(nodes.cluster_id, f"recovering swarm {nodes.cluster_id}"):
        found = _inspect(nodes, say_once)
        unfinished = found.survey.unfinished
        observations = found.survey.observations
        keys = (
            _unlock_keys(stack, project, choices)
            if any(s.disk is not None and s.disk.locked for s in observations)
            else []
        )
        if unfinished is not None and force_new_cluster.was_forced(unfinished, nodes.cluster_id, keys):
            say(f"forced    an earlier run forced the new cluster on {unfinished.target.node}; finishing that recovery")
            _finish(nodes, unfinished, keys, {}, say)
            return
        if unfinished is not None and found.survey.working is not None:
            moved_to = force_new_cluster.abort(unfinished)
            say(
                f"undone    {unfinished.target.node} rejoins its swarm, which has a leader again{_moved_note(moved_to)}"
            )
            say(f"next: {_up_command(nodes)}")
            return
        survivor = _choose_survivor(nodes, found, choices, say_once)
        _require_confirmed(survivor, confirmed, choices)
        force_new_cluster.force(
            survivor,
            nodes.cluster_id,
            lambda packed: _back_up_survivor(nodes, survivor, packed, to, passphrase, say),
            keys=keys,
            data_path=nodes.data_path(survivor.target),
        )
        say(f"forced    {survivor.target.node} is the leader of swarm {nodes.cluster_id[:4]}, and its only manager")
        _finish(nodes, survivor, keys, {}, say)


def _confirm_survivor(nodes: Inventory, choices: Choices, say: Say, ask: Ask) -> Target | None:
    """Ask the user to confirm the survivor, and return it. Return None without a prompt to finish an earlier recovery."""
    found = _inspect(nodes, say)
    unfinished = found.survey.unfinished
    if unfinished is not None and (found.survey.working or force_new_cluster.was_forced(unfinished, nodes.cluster_id)):
        return None
    survivor = _choose_survivor(nodes, found, choices, say)
    _confirm(nodes, ask)
    return survivor.target


def _choose_survivor(nodes: Inventory, found: _Inspection, choices: Choices, say: Say) -> ManagerObservation:
    """Choose the manager to force the new cluster from. Raises RecoveryRefused, NoManager, CommandError."""
    found.survey.require_quorum_lost()
    barred = {name for name, node in nodes.settings.nodes.items() if not may_manage(node.labels)}
    survivor = found.survey.unfinished or found.survey.survivor(barred)
    force_new_cluster.require_off(found.survey.possibly_running(survivor, found.power), given_up=choices.others_offline)
    if survivor.target.node in nodes.settings.hosts:
        force_new_cluster.require_own_address(survivor)
    nodes.data_path(survivor.target)  # raises now, before the prompt, if it would fail later
    if skipped := sorted(
        barred & {observation.target.node for observation in found.survey.with_raft_state} - {survivor.target.node}
    ):
        say(f'skipped   {", ".join(skipped)}: {CAN_BECOME_MANAGER} is "false". Of the other managers:')
    say(
        f"survivor  {survivor.target.node} has the newest Raft log. It becomes the only manager; its containers restart."
    )
    say("          Any recent changes that reached only the other managers are lost.")
    return survivor


def restore_swarm(stack: str, project: Path, saved: Contents, node: str, choices: Choices, say: Say, ask: Ask) -> None:
    """Restore a backup's Raft state on its node and force a new cluster from it. Raises CommandError, OperationError.

    As in :func:`recover`, the prompt comes before the lock, and the managers are inspected again under the lock.
    """
    nodes = read_inventory(stack, project)
    manifest, content = saved.manifest, saved.swarm
    restoring.check(manifest, nodes.cluster_id, node)
    if node not in nodes.targets.keys() & {manager.name for manager in nodes.settings.managers}:
        raise CommandError(f"{node} is not a declared manager. Declare it as a manager again first")
    keys = _unlock_keys(stack, project, choices) if manifest.autolock else []
    clear = restoring.clear_key(manifest, content, keys)

    def restore_target(found: _Inspection, say: Say) -> ManagerObservation:
        observation = found.survey.of(node)
        make_machine = _up_command(nodes, first=node) if node in nodes.settings.vms else ""
        restoring.refuse(
            found.survey, observation, manifest, discard_newer=choices.discard_newer, make_machine=make_machine
        )
        force_new_cluster.require_off(
            found.survey.possibly_running(observation, found.power), given_up=choices.others_offline
        )
        nodes.data_path(observation.target)
        say(f"backup    of {manifest.taken}, from {manifest.node}: {format_counts(manifest.contents)}")
        say(f"          {node} becomes the only manager, with the swarm as of the backup. Later changes are lost.")
        return observation

    def is_already_forced(found: _Inspection, with_keys: list[str]) -> bool:
        observation = found.survey.of(node)
        return found.survey.working in (None, observation) and force_new_cluster.was_forced(
            observation, nodes.cluster_id, with_keys
        )

    confirmed = None
    say_once = say if choices.yes else _quiet
    if not choices.yes:
        found = _inspect(nodes, say)
        if not is_already_forced(found, []):
            confirmed = restore_target(found, say).target
            _confirm(nodes, ask)
    with cluster_lock(nodes.cluster_id, f"restoring swarm {nodes.cluster_id}"):
        found = _inspect(nodes, say_once)
        if is_already_forced(found, keys):
            say(f"forced    an earlier run forced the new cluster on {node}; finishing that restore")
            _finish(nodes, found.survey.of(node), keys, manifest.contents, say)
            return
        observation = restore_target(found, say_once)
        _require_confirmed(observation, confirmed, choices)
        data_path = nodes.data_path(observation.target)
        moved_to = restoring.put(observation, nodes.cluster_id, manifest, content, clear, data_path=data_path)
        say(
            f"restored  {node} is the leader of swarm {nodes.cluster_id[:4]}, and its only manager{_moved_note(moved_to)}"
        )
        _finish(nodes, observation, keys, manifest.contents, say)


def _unlock_keys(stack: str, project: Path, choices: Choices) -> list[str]:
    """Return the unlock keys to try: the key that the user gave, else the keys in the stack's secret outputs."""
    return [key for key in unlock_keys(stack, project, choices.key) if key]


def _inspect(nodes: Inventory, say: Say) -> _Inspection:
    """Inspect the managers and their machines, and print one line for each."""
    found = _Inspection(survey(Swarm(nodes.possible_managers, nodes.cluster_id)), _power_states(nodes))
    for observation in found.survey.observations:
        power = found.power.get(observation.target.node, "unknown")
        machine = "" if observation.disk is not None else f"; machine {power}"
        other = f"; of swarm {observation.cluster_id}" if observation.cluster_id not in ("", nodes.cluster_id) else ""
        say(f"{observation.target.node}  {observation.target.address}  {observation}{other}{machine}")
    return found


def _power_states(nodes: Inventory) -> dict[str, str]:
    """Return the power state of each manager's VM. If a manager's VM id was edited, both VMs must be off to count as off."""
    first: dict[str, int] = {}
    other: dict[str, int] = {}
    for node, vm_id in nodes.manager_machines:
        (other if node in first else first)[node] = vm_id
    power = machines.power_states(nodes.settings, first)
    edited = machines.power_states(nodes.settings, other)
    return power | {node: word for node, word in edited.items() if word not in OFF}


def _quiet(_: str) -> None:
    """Print nothing: the findings were shown before the prompt."""


def _confirm(nodes: Inventory, ask: Ask) -> None:
    prefix = nodes.cluster_id[:4]
    if ask(f"This cannot be undone. Type {prefix}, the start of the swarm's id, to continue") != prefix:
        raise CommandError("not confirmed: nothing was changed")


def _require_confirmed(current: ManagerObservation, confirmed: Target | None, choices: Choices) -> None:
    """Raise CommandError if the chosen manager is no longer the manager that the user confirmed."""
    if not choices.yes and current.target != confirmed:
        raise CommandError(
            f"the managers changed during the prompt: the survivor would now be {current.target}. Nothing was changed. "
            "Run this again"
        )


def _usable_passphrase(stack: str, project: Path) -> str | None:
    """Return the passphrase for the survivor's backup, or None if it is missing or wrong. That must not stop a recovery."""
    try:
        if (passphrase := backup_passphrase(os.environ)) is not None:
            verify_passphrase(open_stack(stack, project), os.environ)
    except CommandError:
        return None
    return passphrase


def _back_up_survivor(
    nodes: Inventory, survivor: ManagerObservation, packed: Packed, to: Path | None, passphrase: str | None, say: Say
) -> None:
    """Back up the survivor's Raft state before the new cluster is forced. The backups of earlier runs are kept."""
    manifest = backup.describe(survivor.target, nodes.cluster_id, packed, None, {})
    file = write_backup(to or default_file(nodes, survivor.target.node), Contents(manifest, packed.data), passphrase)
    say(f"backup    {file}: the Raft state of {survivor.target.node}, including the swarm's private keys and secrets")


def _finish(
    nodes: Inventory, survivor: ManagerObservation, keys: list[str], before: Mapping[str, int], say: Say
) -> None:
    outcome = force_new_cluster.finish(survivor, nodes.cluster_id, keys)
    say(f"verified  {format_counts(outcome.contents)}")
    different = [
        counted(count, kind.removesuffix("s"), kind)
        for kind, count in before.items()
        if outcome.contents[kind] != count
    ]
    if different:
        say(f"          this differs from the backup, which had {', '.join(different)}")
    missing = f"; still offline: {', '.join(outcome.missing)}" if outcome.missing else ""
    say(f"nodes     {len(outcome.ready)} ready{missing}")
    if before:
        _warn_of_later_moves(nodes, survivor.target, say)
    say(f"next: {_up_command(nodes)}    (managers that come back online rejoin automatically within a minute)")


def _warn_of_later_moves(nodes: Inventory, manager: Target, say: Say) -> None:
    """Name the data that may have moved since the backup, whose services now use the outdated copy."""
    swarm = nodes.swarm.through([manager])
    try:
        found = homing.other_copies(swarm, [*nodes.targets.values()])
    except OperationError as error:
        say(f"warning: could not check whether data has moved since the backup: {error.cause}")
        return
    for home, copies in found.items():
        move = hints.command(
            nodes.settings.stack, "volumes", "move", shlex.quote(home.key), "--to", "NODE", "--existing"
        )
        say(
            f"warning: services use the {mounts.describe(home.key)} on {home.node}, and there is also a copy on "
            f"{', '.join(copies)}. If you moved it after the backup, select the newer copy with `{move}`"
        )


def _up_command(nodes: Inventory, first: str = "") -> str:
    """Return the `up` command to suggest, optionally with a node to update ``first``."""
    stack = nodes.settings.stack
    if not first:
        return hints.up(stack)
    return hints.exec_command(stack, "env", f"PROXMOX_SWARM_FIRST={first}", "pulumi", "up", "--refresh", "-s", stack)


def _moved_note(moved_to: str | None) -> str:
    return f"; its previous Raft state is saved in {moved_to}" if moved_to else ""
