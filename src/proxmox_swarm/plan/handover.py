"""Add handovers to a plan. Pulumi's steps do not show that a service or network takes over from a predecessor."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from proxmox_swarm.plan.model import Change, Impact, Step
from proxmox_swarm.state import Kind


def with_handovers(changes: Iterable[Change], steps: Sequence[Step]) -> Iterator[Change]:
    """Yield the changes, adding the effect of each handover to the description of the predecessor."""
    removed = {(step.kind, step.name) for step in steps if step.operation == "delete"}
    notes: dict[tuple[str, str], list[str]] = {}
    stopped = set()
    for step in steps:
        predecessors = _mapping(step.new.get("predecessors"))
        if step.kind == Kind.SERVICE:
            for old, taken_over in _mapping(predecessors.get("removed")).items():
                notes.setdefault(("service", old), []).append(
                    f"before {step.name} starts, which takes over its {taken_over}"
                )
            for holder, ports in _mapping(predecessors.get("ports")).items():
                words = f"port {', '.join(ports)} is closed until {step.name} publishes it"
                notes.setdefault(("service", holder), []).append(words)
        elif step.kind == Kind.NETWORK:
            for old, details in predecessors.items():
                notes.setdefault(("network", old), []).append(f"{step.name} takes over its subnet")
                stopped |= {name for name in details.get("services") or () if (Kind.SERVICE, name) not in removed}
    for change in changes:
        if change.impact is Impact.NEW:  # the predecessor is in the state, but the refresh did not find it
            yield change
            continue
        name = change.names[0] if len(change.names) == 1 else ""
        if change.kind == "service" and name in stopped and change.impact > Impact.DOWN:
            change = replace(change, impact=Impact.DOWN, words="recreated: all tasks stop, then start")
        if added := notes.get((change.kind, name)):
            change = replace(change, words="; ".join([change.words, *dict.fromkeys(added)]))
        yield change


def _mapping(value: Any) -> Mapping[str, Any]:
    """Return the value if it is a mapping, else an empty mapping. A preview replaces a secret value with a string."""
    return value if isinstance(value, Mapping) else {}
