"""Build a plan from the output of ``pulumi preview --json``."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.plan.handover import with_handovers
from proxmox_swarm.plan.model import Change, Impact, Plan
from proxmox_swarm.plan.nodes import Step, of_node
from proxmox_swarm.plan.others import of_others
from proxmox_swarm.plan.services import of_services, pinned
from proxmox_swarm.plan.volumes import is_notice, of_volumes
from proxmox_swarm.runner.diagnostics import PROBLEM, is_noise
from proxmox_swarm.runner.state import CLUSTER, MEMBER, OURS, Json, changes_protection, name_of, node_of, resources_of
from proxmox_swarm.settings.derive import natural

#: For ``pulumi preview``. Without the replacement steps it omits a resource that is deleted with one it depends on.
OPTIONS = ("--json", "--non-interactive", "--show-replacement-steps")
#: Steps that change nothing that is there.
IDLE = {"same", "read", "refresh"}
#: Steps that are part of a replacement, which has a step of its own.
_PARTS = {"create-replacement", "delete-replaced", "read-replacement", "discard-replaced", "remove-pending-replace"}
_EXCEPTION = re.compile(r"[\w.]*(Error|Exception)")
#: What is said of the swarm as a whole.
SWARM = "swarm"
MANAGER = "manager"


def read(stack: str, preview: Json, state: Json, renamed: Mapping[str, str] | None = None) -> Plan:
    """Build the plan of a stack. In ``state``, ``renamed`` nodes still have their old names."""
    listed = list(_changing(preview.get("steps") or []))
    by_node: dict[str, list[Step]] = defaultdict(list)
    others: list[Step] = []
    for entry in listed:
        resource = entry.get("newState") or entry["oldState"]
        if not resource.get("custom"):
            continue
        old, new = (entry.get(side) or {} for side in ("oldState", "newState"))
        inputs = (old.get("inputs") or {}, new.get("inputs") or {})
        step = Step(entry["op"], resource["type"], name_of(resource), *inputs, tuple(entry.get("diffReasons") or ()))
        node = node_of(resource)
        if node is not None:
            by_node[node].append(step)
        elif not _records_login(step):
            others.append(step)
    said, refused, warnings = _diagnostics(preview)
    for before, node in (renamed or {}).items():
        # A refresh finds the old host name, and reports it as drift.
        others_said = [words for words in said[node] if f"host name {before}," not in words]
        said[node] = [f"renamed from {before}; keeps its machine, data disk and volumes", *others_said]
    only_on = pinned(state)
    changes = [of_node(node, steps, said.pop(node, ()), only_on(node), warnings) for node, steps in by_node.items()]
    changes += [Change(Impact.CHANGE, SWARM, (), words) for words in said.pop(SWARM, ())]
    members = [step for steps in by_node.values() for step in steps if step.kind == MEMBER]
    changes += _managers(state, members, renamed or {})
    changes += [*of_others(others), *with_handovers(of_services(others), others)]
    changes += _protection(preview.get("steps") or [])
    changes += of_volumes({**preview, "steps": listed}, state)
    warnings = tuple(warning for warning in warnings if not is_notice(warning))
    changes += [Change(Impact.CHANGE, "note", (name,), words) for name, lines in said.items() for words in lines]
    return Plan(stack, tuple(_grouped(change for change in changes if change is not None)), refused, warnings)


def _records_login(step: Step) -> bool:
    """Whether a step only records another login of an existing host. The host's own change shows that."""
    if step.operation != "update" or not step.keys or not {*step.keys} <= {"managers", "nodes"}:
        return False
    lists = (step.new.get(key) for key in step.keys)
    return any(isinstance(at, dict) and at.get("ssh_port") for ats in lists if isinstance(ats, list) for at in ats)


def _changing(steps: Sequence[Json]) -> Iterable[Json]:
    """One step for each resource that changes. An undeclared one that goes with a replacement counts as deleted."""

    def urn(step: Json) -> str:
        return str((step.get("oldState") or step["newState"])["urn"])

    whole = [step for step in steps if step["op"] not in _PARTS | IDLE]
    declared = {urn(step) for step in whole}
    yield from whole
    for step in steps:
        # ``delete`` marks the remains of an earlier replacement.
        if step["op"] == "delete-replaced" and urn(step) not in declared and not step["oldState"].get("delete"):
            yield {**step, "op": "delete"}


def _protection(steps: Sequence[Json]) -> Iterable[Change]:
    """What becomes protected from deletion, or stops being so. A node counts once, with its data disk."""
    found: dict[Change, None] = {}
    for step in steps:
        if step["op"] in ("same", "update") and changes_protection(step.get("oldState"), step.get("newState")):
            resource = step["newState"]
            words = f"{'' if resource.get('protect') else 'no longer '}protected from deletion"
            if node := node_of(resource):
                found[Change(Impact.CHANGE, "node", (node,), words)] = None
            elif resource["type"] in (CLUSTER, f"{OURS}CaRotation"):
                found[Change(Impact.CHANGE, SWARM, (), words)] = None
            else:
                found[Change(Impact.CHANGE, resource["type"], (name_of(resource),), words)] = None
    return found


def _managers(state: Json, members: Iterable[Step], renamed: Mapping[str, str]) -> Iterable[Change]:
    """The effect of a change in the number of managers."""
    before = {name_of(r) for r in resources_of(state) if r["type"] == MEMBER and r["inputs"].get("role") == MANAGER}
    before = {renamed.get(name, name) for name in before}
    after = set(before)
    for step in members:
        (after.add if step.new.get("role") == MANAGER else after.discard)(step.name)
    if before and len(before) != len(after):
        words = f"managers {len(after)} instead of {len(before)}, can lose {(len(after) - 1) // 2}"
        yield Change(Impact.CHANGE, SWARM, (), words)


def _diagnostics(preview: Json) -> tuple[dict[str, list[str]], tuple[str, ...], tuple[str, ...]]:
    """The providers' messages by resource name, the reasons for a refusal, and other warnings."""
    said: dict[str, list[str]] = defaultdict(list)
    refused, warnings = [], []
    for entry in preview.get("diagnostics") or []:
        text = str(entry["message"]).strip().replace(f", {Path.cwd()}/", ", ")  # files as the repository has them
        if entry["severity"] == "error":
            if not is_noise(text):
                text = text.removeprefix("error: ").removeprefix("Exception calling application: ")
                text = text.partition(PROBLEM)[2] or text
                refused += [text] if "urn" in entry else _reasons(text)
        elif entry["severity"] == "warning":
            warnings.append(text.removeprefix("warning: "))
        elif entry["severity"] == "info#err":
            for line in text.splitlines():
                name, colon, words = line.partition(": ")
                if colon and _EXCEPTION.fullmatch(name):  # the end of a traceback in some thread
                    warnings.append(line)
                elif name == "warning":  # a provider's, which has only its standard error
                    warnings += [] if words in warnings else [words]
                elif colon and " " not in name and words not in said[name]:  # a refresh asks twice
                    said[name].append(words)
    return said, tuple(refused), tuple(warnings)


def _reasons(error: str) -> list[str]:
    """What the program itself refuses: one reason a line, with more about it on indented ones."""
    return [error] if "Traceback" in error else re.split(r"\n(?! )", error)


def _grouped(changes: Iterable[Change]) -> Sequence[Change]:
    """Sort the changes worst first, and merge equal changes to subjects of one kind."""
    found: dict[Change, list[str]] = {}
    for change in sorted(changes, key=lambda one: one.impact):
        found.setdefault(replace(change, names=()), []).extend(change.names)
    for change, names in found.items():
        # Nodes that are taken out go in turn. Of all else Pulumi's order is another one each time.
        if change.kind != "node" or change.impact not in (Impact.DOWN, Impact.RESTART):
            names.sort(key=natural)
    merged = [replace(change, names=tuple(names)) for change, names in found.items()]
    new_nodes = [change for change in merged if (change.kind, change.impact) == ("node", Impact.NEW)]
    by_name = iter(sorted(new_nodes, key=lambda change: natural(change.names[0])))
    return [next(by_name) if change in new_nodes else change for change in merged]
