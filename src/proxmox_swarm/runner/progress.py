"""Summarize ``pulumi up`` in one line for each finished group: machines, managers, workers, stacks."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.steps import BUILD, OUTAGE, OUTPUT, RESTARTING, UPDATE_FAILED, progress_line
from proxmox_swarm.common.text import printable
from proxmox_swarm.runner.diagnostics import PROBLEM, is_noise, reason
from proxmox_swarm.runner.machines import advice
from proxmox_swarm.runner.resource_steps import ResourceSteps, resource_in
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, Resource, Urn
from proxmox_swarm.state.resource import Json, changes_protection

#: Pulumi's colour directives, such as <{%reset%}>.
COLOUR = re.compile(r"<\{%.*?(?:%\}>|\Z)", re.DOTALL)
QUIET = {"same", "read", "refresh"}
#: Steps that do not complete a resource. A replacement emits delete-replaced, replace, and finally create-replacement.
UNFINISHED = {"delete", "delete-replaced", "discard", "replace"}
#: The subjects of provider messages that are printed as progress lines: the swarm as a whole, hooks, builds and outages.
SHOWN = ("swarm", "hook", BUILD, OUTAGE)
WARNING = "warning: "
#: The tags of provider messages that are always printed: container output, warnings, restarts and rollbacks.
NOTABLE = (OUTPUT, WARNING, RESTARTING, UPDATE_FAILED)
ALL_NEW = {"machines": "booted", "workers": "joined, labeled, active"}
#: Replaces "booted" for an existing host.
PREPARED = "prepared"
_MEMBER = {"create": "joined", "update": "changed", "create-replacement": "rejoined"}
RESULT_LABELS = {
    "machines": {"create": "booted", "update": "settings changed", "create-replacement": "rebuilt"},
    "managers": _MEMBER,
    "workers": _MEMBER,
}


@dataclass
class Progress:
    """A listener that turns Pulumi's engine events into progress lines, and passes them to ``say``."""

    settings: Settings
    say: Callable[[str], None]
    started: float = field(default_factory=time.monotonic)
    #: the operation that failed, by resource name
    failed: dict[str, str] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    changed: int = 0
    #: the URNs of failed or rejected resources; "" represents an error in the program
    failed_urns: set[str] = field(default_factory=set)
    #: the last finished step that changed a resource, by URN
    steps: dict[str, str] = field(default_factory=dict)
    #: the warnings that were already printed, by this run or with its plan
    warned: set[str] = field(default_factory=set)
    #: the resources with a printed error
    _named: set[str] = field(default_factory=set)
    _advised: list[str] = field(default_factory=list)
    _done: dict[str, dict[str, str]] = field(default_factory=dict)
    _phase_start: float = 0.0
    #: the outcome of each changed service, by the names of its Docker stack and of the service
    _outcomes: dict[str, dict[str, str]] = field(default_factory=dict)
    #: the start and end times of the steps that change a resource, by its type and name
    _times: dict[tuple[str, str], list[float]] = field(default_factory=dict)
    #: the sentences of the effects that are printed from their records
    _announced: set[str] = field(default_factory=set)
    _taken_over: set[str] = field(default_factory=set)
    _restarted: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._phase_start = self.started
        self._steps = ResourceSteps(self._say)
        self._waiting = [
            ("machines", Kind.HOST_STATE, list(self.settings.nodes)),
            ("managers", Kind.MEMBER, [node.name for node in self.settings.managers]),
            ("workers", Kind.MEMBER, [node.name for node in self.settings.workers]),
        ]

    def feed(self, line: str | bytes) -> None:
        """Process one line of the event log."""
        event = json.loads(line)
        self._steps.take(event)
        step = (event.get("resourcePreEvent") or event.get("resOutputsEvent") or {}).get("metadata")
        if step and step["op"] not in QUIET:
            self._times.setdefault((step["type"], Urn(step["urn"]).name), []).append(time.monotonic())
        if finished := event.get("resOutputsEvent"):
            self._finished(finished["metadata"])
        elif failure := event.get("resOpFailedEvent"):
            self.failed_urns.add(failure["metadata"]["urn"])
            self.failed[Urn(failure["metadata"]["urn"]).name] = failure["metadata"]["op"]
        elif diagnostic := event.get("diagnosticEvent"):
            self._diagnostic(diagnostic)
        elif found := event.get("effect"):
            self._effect(Effect.of(found))

    def _effect(self, effect: Effect) -> None:
        if (effect.kind, effect.topic) == ("node", Topic.TAKEOVER):
            self._taken_over.add(effect.name)
        if effect.topic is Topic.SKIPPED:
            self._skip(effect.name)
        elif effect.topic is Topic.RESTARTED:
            self._restarted.add(effect.name)
        elif effect.impact is Impact.DATA or effect.topic in (Topic.TAKEOVER, Topic.NOTABLE):
            self._announced.add(str(effect))
            if self._is_new(str(effect)):
                self._say(f"{WARNING if effect.impact is Impact.DATA else ''}{effect}")

    def _say(self, text: str) -> None:
        self.say(printable(text))

    def _finished(self, metadata: Json) -> None:
        resource = resource_in(metadata)
        operation, kind, name = metadata["op"], resource.type, resource.name
        # Ignore the default providers that Pulumi creates on demand, such as when stack outputs are first read.
        if operation not in QUIET and not resource.is_provider:
            self.changed += 1
            self.steps[metadata["urn"]] = operation
        elif operation == "same" and changes_protection(*_old_and_new(metadata)):
            self.changed += 1
        if kind == Kind.STACK:
            self._report_stack(name)
        if not resource.is_dynamic or operation in UNFINISHED:
            return
        if kind == Kind.SERVICE:
            old, new = map(_deployment, _old_and_new(metadata))
            if operation == "update" and new is not None and new == old:
                return  # the step deployed nothing, so the recorded outcome is that of an earlier run
            if operation not in QUIET:
                self._outcomes.setdefault(resource.parent.name, {})[name] = (new or {}).get("outcome") or "applied"
        self._done.setdefault(kind, {})[name] = operation
        while self._waiting and self._report_next_group():
            self._waiting.pop(0)

    def _report_stack(self, stack: str) -> None:
        """Print the line for a Docker stack. Its outputs arrive when all its services have converged."""
        touched: dict[str, list[str]] = {}
        for name, outcome in sorted(self._outcomes.pop(stack, {}).items()):
            touched.setdefault(outcome, []).append(name.removeprefix(f"{stack}_"))
        if touched:
            text = "; ".join(f"{', '.join(names)} {outcome}" for outcome, names in touched.items())
            self._say(progress_line("stack", f"{stack}: {text}", time.monotonic() - self._phase_start))
            self._phase_start = time.monotonic()

    def _report_next_group(self) -> bool:
        """Print the line for the next group if all its nodes are done, and return whether they are."""
        phase, kind, names = self._waiting[0]
        done = self._done.get(kind, {})
        if not all(name in done for name in names):
            return False
        if any(done[name] not in QUIET for name in names):
            # A group's steps can start, or even end, before the line of the previous group is printed.
            times = [moment for name in names for moment in self._times.get((kind, name), ())]
            seconds = max(time.monotonic() - self._phase_start, max(times, default=0) - min(times, default=0))
            self._say(progress_line(phase, self._summary(phase, names, done), seconds))
        self._phase_start = time.monotonic()
        return True

    def _summary(self, phase: str, names: Iterable[str], done: Mapping[str, str]) -> str:
        listed = list(names)
        touched = [name for name in listed if done[name] not in QUIET]
        new, vms = [name for name in touched if done[name] == "create"], self.settings.vms
        adopted = [name for name in new if name in vms and vms[name].adopted]
        adopted += [name for name in new if name in self._taken_over and phase != "machines"]
        prepared = [name for name in new if name not in vms] if phase == "machines" else []
        if phase in ALL_NEW and not adopted and new == listed:
            return f"{len(listed)} of {len(listed)} {PREPARED if prepared else ALL_NEW[phase]}"
        labels = {name: RESULT_LABELS[phase].get(done[name], done[name]) for name in touched} | dict.fromkeys(
            prepared, PREPARED
        )
        if phase == "managers" and self._done.get(Kind.CLUSTER, {}).get("managers") == "create" and listed[0] in labels:
            labels[listed[0]] = "initialized"
        labels |= dict.fromkeys(adopted, "adopted")
        if phase != "machines":
            labels |= {name: "restarted" for name in touched if name in self._restarted}
        by_label: dict[str, list[str]] = {}
        for name, label in labels.items():
            by_label.setdefault(label, []).append(name)
        return "; ".join(f"{', '.join(nodes)} {label}" for label, nodes in by_label.items())

    def _diagnostic(self, diagnostic: Mapping[str, Any]) -> None:
        severity = diagnostic.get("severity")
        text = reason(COLOUR.sub("", diagnostic["message"]))
        if text.removeprefix(WARNING) in self._announced:
            return
        subject, _, detail = text.partition(": ")
        if severity in {"info", "info#err"} and subject in SHOWN:
            self._say(progress_line(subject, detail, time.monotonic() - self.started))
        elif severity in {"info", "info#err"} and detail.startswith(NOTABLE):
            if not detail.startswith(WARNING) or self._is_new(text):
                self._say(text)
        elif severity in {"info", "info#err"} and detail:
            self._steps.note(subject, detail)
        if severity == "error" and not is_noise(text):
            self.failed_urns.add(diagnostic.get("urn", ""))
        if severity not in {"error", "warning"} or is_noise(text):
            return
        name = Urn(diagnostic.get("urn", "")).name
        if text in self.errors:
            if severity == "error" and name and name not in self._named:  # The last line will name it.
                self._named.add(name)
                self._say(f"error: {name}: failed for the same reason")
            return
        if severity == "error":
            self.errors.append(text)
            self._named.add(name)
        if severity == "warning" and not self._is_new(f"{name}: {text}"):
            return
        if name and severity == "error":
            text = text.partition(PROBLEM)[2] or text
        named = not name or text.startswith(f"stack {name}: ")
        self._say(f"{severity}: {'' if named else f'{name}: '}{text}")
        if (hint := advice(text)) and hint not in self._advised:
            self._advised.append(hint)
            self._say(f"→ {hint}")

    def _skip(self, offline: str) -> None:
        """Stop waiting for an offline worker. A worker that was never online has no steps, and would block its line."""
        self._waiting = [(phase, kind, [n for n in names if n != offline]) for phase, kind, names in self._waiting]

    def _is_new(self, warning: str) -> bool:
        """Record a warning and return whether it is new. The program repeats warnings in the preview and each run."""
        new = warning not in self.warned
        self.warned.add(warning)
        return new


def _old_and_new(step: Json) -> tuple[Resource | None, Resource | None]:
    """Return the old and the new resource of an engine event's step."""
    old, new = step.get("old"), step.get("new")
    return None if old is None else Resource(old), None if new is None else Resource(new)


def _deployment(service: Resource | None) -> Mapping[str, Any] | None:
    """Return what a service's outputs record about its last deployment, or None if Pulumi hides it."""
    written = service.outputs.get("written") if service else None
    return written.get("deployed") if isinstance(written, Mapping) else None
