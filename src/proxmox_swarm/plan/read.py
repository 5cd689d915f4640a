"""Build a plan from the output of ``pulumi preview --json``, with the recorded effects under the key ``effects``."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.plan.handover import with_handovers
from proxmox_swarm.plan.model import Change, Impact, Plan, Step
from proxmox_swarm.plan.nodes import of_node
from proxmox_swarm.plan.others import of_others
from proxmox_swarm.plan.pinned import Outages, in_state
from proxmox_swarm.plan.services import of_services
from proxmox_swarm.plan.volumes import of_removed_stacks
from proxmox_swarm.runner.diagnostics import PROBLEM, is_noise
from proxmox_swarm.settings.derive import natural
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.resource import Json, changes_protection
from proxmox_swarm.state.steps import PreviewStep, steps_of
from proxmox_swarm.state.swarm import RecordedCluster

#: Options for ``pulumi preview``. Without the replacement steps, Pulumi omits a resource that is deleted with a dependency.
OPTIONS = ("--json", "--non-interactive", "--show-replacement-steps")
#: Operations that do not change a resource.
NO_CHANGE = {"same", "read", "refresh"}
#: Operations that are part of a replacement. The replacement also has a step of its own.
_REPLACEMENT_STEPS = {
    "create-replacement",
    "delete-replaced",
    "read-replacement",
    "discard-replaced",
    "remove-pending-replace",
}
#: The topics of effects that only qualify a step, and never get a line of their own.
_PART_OF_A_STEP = (Topic.TAKEOVER, Topic.NO_RESTART, Topic.HELD, Topic.REMARK)
_EXCEPTION = re.compile(r"[\w.]*(Error|Exception)")
#: The name under which providers log messages about the whole swarm.
SWARM = "swarm"
MANAGER = "manager"
#: The order of the kinds within one impact. Other kinds follow alphabetically.
KIND_ORDER = ("node", SWARM, "service", "volume", "path", "network", "secret", "config")


def read(
    stack: str,
    preview: Json,
    state: State,
    renamed: Mapping[str, str] | None = None,
    find_pinned: Callable[[State], Outages] = in_state,
) -> Plan:
    """Build the plan of a stack. ``renamed`` maps the old names of nodes, which ``state`` still has, to the new names.

    ``find_pinned`` is called with the state, and only if a node goes out of service.
    """
    all_steps = steps_of(preview)
    listed = list(_changing(all_steps))
    by_node, others = _steps(listed, state)
    effects = list(dict.fromkeys(Effect.of(found) for found in preview.get("effects") or []))
    messages, refused, warnings = _diagnostics(preview, {str(effect) for effect in effects})
    effects = [effect for effect in effects if effect.topic is not Topic.SKIPPED]
    for name, lines in messages.items():  # a message that is not an effect never raises an impact
        subject = ("node", name) if name in by_node else (SWARM, "") if name == SWARM else ("note", name)
        effects += [Effect(*subject, Impact.CHANGE, line) for line in lines]
    former = {node: before for before, node in (renamed or {}).items()}
    for node, before in former.items():
        # A refresh finds the old host name, and reports it as drift.
        kept = [effect for effect in effects if (effect.name, effect.topic) != (node, Topic.DRIFT)]
        words = f"renamed from {before}; keeps its machine, data disk and volumes"
        effects = [Effect("node", node, Impact.CHANGE, words), *kept]
    has_quorum = not any(isinstance(step.old, RecordedCluster) and step.old.verdict == "unreachable" for step in listed)
    pinned = cache(partial(find_pinned, state))

    def pinned_to(node: str) -> Sequence[str]:
        return pinned().notes(former.get(node, node))

    of_nodes = [e for e in effects if e.kind == "node" and e.name in by_node and e.topic is not Topic.UPDATE]
    changes = [
        of_node(node, steps, [e for e in of_nodes if e.name == node], partial(pinned_to, node), has_quorum=has_quorum)
        for node, steps in by_node.items()
    ]
    members = [step for steps in by_node.values() for step in steps if step.kind == Kind.MEMBER]
    imports = any(m.new.get("adopted") and m.new.get("proxmox") and m.new["role"] == MANAGER for m in members)
    changes += [*of_others(others, effects, imports=imports), *with_handovers(of_services(others, effects), others)]
    changes += [Change.of(e) for e in effects if e not in of_nodes and e.topic not in _PART_OF_A_STEP]
    changes += _managers(state, members, renamed or {})
    changes += _protection(all_steps)
    changes += of_removed_stacks(listed, state)
    return Plan(stack, tuple(_grouped(dict.fromkeys(filter(None, changes)))), refused, warnings)


def _steps(listed: Iterable[PreviewStep], state: State) -> tuple[dict[str, list[Step]], list[Step]]:
    """Return the steps of each node, and the other steps."""
    by_node: dict[str, list[Step]] = {}
    others: list[Step] = []
    unfinished = {resource.urn for resource in state.resources if resource.pending_replacement}
    for entry in listed:
        resource, old, new = entry.resource, entry.old, entry.new
        if not resource.custom:
            continue
        step = Step(
            entry.operation,
            resource.type,
            resource.name,
            old.inputs if old else {},
            new.inputs if new else {},
            keys=entry.changed_keys,
            triggers=(old.trigger if old else "", new.trigger if new else ""),
            unfinished=resource.urn in unfinished,
            on_existing_host=resource.on_existing_host,
            is_foreign=not (resource.is_dynamic or resource.is_proxmox or resource.is_builtin),
        )
        if resource.node is not None:
            by_node.setdefault(resource.node, []).append(step)
        elif not _records_login(step) or (old and old.init_errors):
            others.append(step)
    return by_node, others


def _records_login(step: Step) -> bool:
    """Return whether a step only records changed SSH logins, which the change of their nodes already shows."""
    if step.operation != "update" or not step.keys or not {*step.keys} <= {"managers", "nodes"}:
        return False
    lists = [step.new.get(key) for key in step.keys]
    return not any(lists) or any(  # A workload's inputs have no logins.
        isinstance(login, dict) and login.get("ssh_port")
        for logins in lists
        if isinstance(logins, list)
        for login in logins
    )


def _changing(steps: Sequence[PreviewStep]) -> Iterable[PreviewStep]:
    """Yield one step per changed resource. A resource that a replacement deletes and does not recreate counts as deleted."""
    main_steps = [step for step in steps if step.operation not in _REPLACEMENT_STEPS | NO_CHANGE]
    declared = {(step.old or step.resource).urn for step in main_steps}
    yield from main_steps
    for step in steps:
        # A pending deletion is left over from an earlier replacement.
        old = step.old
        if step.operation == "delete-replaced" and old and old.urn not in declared and not old.pending_deletion:
            yield replace(step, operation="delete")


def _protection(steps: Sequence[PreviewStep]) -> Iterable[Change]:
    """Return the changes of deletion protection. A node and its data disk count as one change."""
    found: dict[Change, None] = {}
    for step in steps:
        if step.operation in ("same", "update") and changes_protection(step.old, step.new):
            resource = step.resource
            words = f"{'' if resource.protected else 'no longer '}protected from deletion"
            if node := resource.node:
                found[Change(Impact.CHANGE, "node", (node,), words)] = None
            elif resource.type in (Kind.CLUSTER, Kind.CA_ROTATION):
                found[Change(Impact.CHANGE, SWARM, (), words)] = None
            else:
                found[Change(Impact.CHANGE, resource.type, (resource.name,), words)] = None
    return found


def _managers(state: State, members: Iterable[Step], renamed: Mapping[str, str]) -> Iterable[Change]:
    """Yield a change if the number of managers changes, with the number of failures that the quorum then tolerates."""
    before = {renamed.get(name, name) for name, member in state.members.items() if member.is_manager}
    after = set(before)
    for step in members:
        (after.add if step.new.get("role") == MANAGER else after.discard)(step.name)
    if before and len(before) != len(after):
        words = f"managers {len(after)} instead of {len(before)}, can lose {(len(after) - 1) // 2}"
        yield Change(Impact.CHANGE, SWARM, (), words)


def _diagnostics(
    preview: Json, announced: Collection[str]
) -> tuple[dict[str, list[str]], tuple[str, ...], tuple[str, ...]]:
    """Return the providers' messages by resource name, the errors that would stop `up`, and the warnings.

    ``announced`` has the sentences of the effects, which are left out.
    """
    messages: dict[str, list[str]] = defaultdict(list)
    refused: list[str] = []
    warnings: list[str] = []
    for entry in preview.get("diagnostics") or []:
        text = str(entry["message"]).strip().replace(f", {Path.cwd()}/", ", ")  # files as the repository has them
        if entry["severity"] == "error":
            if not is_noise(text):
                text = text.removeprefix("error: ").removeprefix("Exception calling application: ")
                text = text.partition(PROBLEM)[2] or text
                refused += [text] if "urn" in entry else _reasons(text)
        elif entry["severity"] == "warning":
            warnings += {text.removeprefix("warning: ")}.difference(announced)
        elif entry["severity"] == "info#err":
            for line in text.splitlines():
                if line.removeprefix("warning: ") in announced:
                    continue
                name, colon, words = line.partition(": ")
                if colon and _EXCEPTION.fullmatch(name):  # the last line of a traceback from a thread
                    warnings.append(line)
                elif name == "warning":  # a provider can report a warning only on standard error
                    warnings += [] if words in warnings else [words]
                elif (
                    colon and " " not in name and words not in messages[name]
                ):  # with a refresh, Pulumi calls diff twice
                    messages[name].append(words)
    return messages, tuple(refused), tuple(warnings)


def _reasons(error: str) -> list[str]:
    """Split an error of the program into reasons. Each reason starts a line, and its details are indented."""
    return [error] if "Traceback" in error else re.split(r"\n(?! )", error)


def _grouped(changes: Iterable[Change]) -> Sequence[Change]:
    """Sort the changes by impact, most disruptive first, and merge equal changes to objects of the same kind."""
    found: dict[Change, list[str]] = {}
    for change in sorted(changes, key=lambda change: change.impact):
        found.setdefault(replace(change, names=()), []).extend(change.names)
    for change, names in found.items():
        # Nodes that go down or restart keep their rolling order. Pulumi's order of the rest varies between runs.
        if change.kind != "node" or change.impact not in (Impact.DOWN, Impact.RESTART):
            names.sort(key=natural)
    merged = [replace(change, names=tuple(names)) for change, names in found.items()]
    return sorted(merged, key=_position)


def _position(change: Change) -> tuple[object, ...]:
    """Return the sort key of a change: impact, kind and name. Existing nodes keep the order in which `up` changes them."""
    rank = KIND_ORDER.index(change.kind) if change.kind in KIND_ORDER else len(KIND_ORDER)
    names = () if change.kind == "node" and change.impact is not Impact.NEW else change.names
    return change.impact, rank, change.kind, [natural(name) for name in names]
