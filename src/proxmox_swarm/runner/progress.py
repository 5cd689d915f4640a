"""Summarize ``pulumi up`` in one line for each finished group: machines, managers, workers, stacks."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common.steps import printable
from proxmox_swarm.common.steps import progress_line as progress_line
from proxmox_swarm.host.presence import SKIPPED
from proxmox_swarm.host.public_keys import ADDED, KEPT, REVOKED
from proxmox_swarm.runner.diagnostics import PROBLEM, is_noise, reason
from proxmox_swarm.runner.machines import advice
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.state import changes_protection
from proxmox_swarm.settings.model import Settings

DYNAMIC = "pulumi-python:dynamic/swarm:"
PROVIDERS = "pulumi:providers:"
#: Pulumi's colour directives, such as <{%reset%}>.
COLOUR = re.compile(r"<\{%.*?(?:%\}>|\Z)", re.DOTALL)
STACK = "swarm:index:Stack"
SERVICE = "Service"
QUIET = {"same", "read", "refresh"}
#: Steps that finish nothing. A replacement is told as delete-replaced, replace, and create-replacement when it is there.
UNFINISHED = {"delete", "delete-replaced", "discard", "replace"}
#: Whose lines are shown, of all that providers say: those about the swarm as a whole, and what hooks write.
SHOWN = ("swarm", "hook")
WARNING = "warning: "
#: How a provider's lines begin that are always shown: a container's output, and what `up` does about a service.
NOTABLE = ("| ", WARNING, "restarting: ", "update failed: ")
ALL_NEW = {"machines": "booted", "workers": "joined, labelled, active"}
#: In place of "booted", for an existing host.
PREPARED = "prepared"
_MEMBER = {"create": "joined", "update": "changed", "create-replacement": "joined anew"}
WORDS = {
    "machines": {"create": "booted", "update": "settings changed", "create-replacement": "rebuilt"},
    "managers": _MEMBER,
    "workers": _MEMBER,
}


@dataclass
class Progress:
    """Turns Pulumi's engine events into progress lines, which it passes to ``say``."""

    settings: Settings
    say: Callable[[str], None]
    started: float = field(default_factory=time.monotonic)
    #: what was to be done with each resource that failed, by its name
    failed: dict[str, str] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    changed: int = 0
    #: the URNs that failed or were refused; "" stands for an error of the program
    failed_urns: set[str] = field(default_factory=set)
    #: the last finished step that changed a resource, by URN
    steps: dict[str, str] = field(default_factory=dict)
    #: the warnings that were printed, by this run or with its plan
    warned: set[str] = field(default_factory=set)
    _advised: list[str] = field(default_factory=list)
    _done: dict[str, dict[str, str]] = field(default_factory=dict)
    _phase_start: float = 0.0
    #: how each deployed service ended up, by its name
    _outcomes: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._phase_start = self.started
        self._steps = ResourceSteps(self._say)
        self._waiting = [
            ("machines", "HostState", list(self.settings.nodes)),
            ("managers", "Member", [node.name for node in self.settings.managers]),
            ("workers", "Member", [node.name for node in self.settings.workers]),
        ]

    def feed(self, line: str | bytes) -> None:
        """Process one line of the event log."""
        event = json.loads(line)
        self._steps.take(event)
        if finished := event.get("resOutputsEvent"):
            self._finished(finished["metadata"])
        elif failure := event.get("resOpFailedEvent"):
            self.failed_urns.add(failure["metadata"]["urn"])
            self.failed[failure["metadata"]["urn"].rpartition("::")[2]] = failure["metadata"]["op"]
        elif diagnostic := event.get("diagnosticEvent"):
            self._diagnostic(diagnostic)

    def _say(self, text: str) -> None:
        self.say(printable(text))

    def _finished(self, metadata: Mapping[str, Any]) -> None:
        operation, kind = metadata["op"], metadata["type"]
        # Pulumi makes providers of its own as they are needed, the first time that stack outputs are read for one.
        if operation not in QUIET and not kind.startswith(PROVIDERS):
            self.changed += 1
            self.steps[metadata["urn"]] = operation
        elif operation == "same" and changes_protection(metadata.get("old"), metadata.get("new")):
            self.changed += 1
        name = metadata["urn"].rpartition("::")[2]
        if kind == STACK:
            self._stack(name)
        if not kind.startswith(DYNAMIC) or operation in UNFINISHED:
            return
        if kind == DYNAMIC + SERVICE:
            written = ((metadata.get("new") or {}).get("outputs") or {}).get("written")
            deployed = written.get("deployed") if isinstance(written, Mapping) else None
            self._outcomes[name] = (deployed or {}).get("outcome") or "running"
        self._done.setdefault(kind.removeprefix(DYNAMIC), {})[name] = operation
        while self._waiting and self._report():
            self._waiting.pop(0)

    def _stack(self, stack: str) -> None:
        """Report a stack. Its outputs arrive when all its services have converged."""
        done = self._done.get(SERVICE, {})
        mine = {name: done.pop(name) for name in list(done) if name.startswith(f"{stack}_")}
        touched: dict[str, list[str]] = {}
        for name in sorted(name for name, operation in mine.items() if operation not in QUIET):
            touched.setdefault(self._outcomes[name], []).append(name.removeprefix(f"{stack}_"))
        if touched:
            text = "; ".join(f"{', '.join(names)} {outcome}" for outcome, names in touched.items())
            self._say(progress_line("stack", f"{stack}: {text}", time.monotonic() - self._phase_start))
            self._phase_start = time.monotonic()

    def _report(self) -> bool:
        phase, kind, names = self._waiting[0]
        done = self._done.get(kind, {})
        if not all(name in done for name in names):
            return False
        if any(done[name] not in QUIET for name in names):
            self._say(progress_line(phase, self._told(phase, names, done), time.monotonic() - self._phase_start))
        self._phase_start = time.monotonic()
        return True

    def _told(self, phase: str, names: Iterable[str], done: Mapping[str, str]) -> str:
        listed = list(names)
        touched = [name for name in listed if done[name] not in QUIET]
        new, vms = [name for name in touched if done[name] == "create"], self.settings.vms
        adopted = [name for name in new if name in vms and vms[name].adopted]
        prepared = [name for name in new if name not in vms] if phase == "machines" else []
        if phase in ALL_NEW and not adopted and new == listed:
            return f"{len(listed)} of {len(listed)} {PREPARED if prepared else ALL_NEW[phase]}"
        told = {name: WORDS[phase].get(done[name], done[name]) for name in touched} | dict.fromkeys(prepared, PREPARED)
        if phase == "managers" and self._done.get("Cluster", {}).get("managers") == "create" and listed[0] in told:
            told[listed[0]] = "init"
        told |= dict.fromkeys(adopted, "adopted")
        return ", ".join(f"{name} {word}" for name, word in told.items())

    def _diagnostic(self, diagnostic: Mapping[str, Any]) -> None:
        severity = diagnostic.get("severity")
        text = reason(COLOUR.sub("", diagnostic["message"]))
        subject, _, words = text.partition(": ")
        if severity in {"info", "info#err"} and subject in SHOWN:
            self._say(progress_line(subject, words, time.monotonic() - self.started))
        elif severity in {"info", "info#err"} and words.startswith((ADDED, REVOKED, KEPT, *NOTABLE)):
            if not words.startswith(WARNING) or self._is_new(text):
                self._say(text)
        elif severity in {"info", "info#err"} and words:
            self._steps.note(subject, words)
        if severity == "warning" and text.startswith(SKIPPED):
            self._skip(text.removeprefix(SKIPPED).partition(". ")[0].split(", "))
        if severity == "error" and not is_noise(text):
            self.failed_urns.add(diagnostic.get("urn", ""))
        if severity not in {"error", "warning"} or text in self.errors or is_noise(text):
            return
        if severity == "error":
            self.errors.append(text)
        name = diagnostic.get("urn", "").rpartition("::")[2]
        if severity == "warning" and not self._is_new(f"{name}: {text}"):
            return
        if name and severity == "error":
            text = text.partition(PROBLEM)[2] or text
        named = not name or text.startswith(f"stack {name}: ")
        self._say(f"{severity}: {'' if named else f'{name}: '}{text}")
        if (what_to_do := advice(text)) and what_to_do not in self._advised:
            self._advised.append(what_to_do)
            self._say(f"→ {what_to_do}")

    def _skip(self, offline: list[str]) -> None:
        """Stop waiting for offline workers. One that has never been on has no steps, and would hold back every line."""
        self._waiting = [(phase, kind, [n for n in names if n not in offline]) for phase, kind, names in self._waiting]

    def _is_new(self, warning: str) -> bool:
        """Whether a warning has not been printed yet. The program repeats it in the preview and in each run."""
        new = warning not in self.warned
        self.warned.add(warning)
        return new
