"""Refresh inside ``pulumi up`` or ``pulumi preview``, which saves a whole run of Pulumi if nothing has drifted.

The command and the program decide from the stored state, and ``--refresh`` stores nothing before the program starts. So the
program waits for a verdict (``components/internal/refresh_verdict.py``). If the refresh found every resource as it is
stored, those decisions hold and the program continues. Otherwise it ends before it declares anything.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from proxmox_swarm.common.steps import BOARD, Step
from proxmox_swarm.runner import engine
from proxmox_swarm.runner.stack import SIGNATURE, Stack
from proxmox_swarm.runner.state import VM, Json, resources_of
from proxmox_swarm.settings.run_options import CONTINUE, STOP, RunOptions

#: With PULUMI_RUN_PROGRAM the refresh would wait for the program, which waits for the refresh.
REFRESH = ("--refresh", "--run-program=false")
#: What the guest agent lists changes with every container that starts, and nothing is decided from it.
VOLATILE = {VM: {"ipv4Addresses", "ipv6Addresses", "macAddresses", "networkInterfaceNames"}}
#: Starts the keys of a provider's own notes. The first refresh after an image's download adds one.
INTERNAL = "__"


class Drifted(Exception):
    """The refresh found a difference, and the program declared nothing. ``stored`` is whether the state is refreshed now."""

    def __init__(self, *, stored: bool) -> None:
        super().__init__()
        self.stored = stored


@dataclass
class InlineRefresh:
    """One run with ``--refresh`` of a stack whose stored state is ``state``.

    ``reading`` gets the events of the refresh, and ``refreshed`` is called when it ends.
    """

    state: Json
    reading: engine.Listener
    refreshed: Callable[[], None]
    #: Whether the run changes a resource with secret outputs. Events mask those, so a drift in them may be the cause.
    changes_secrets: bool = False
    _listener: engine.Listener = field(init=False)
    _verdict_file: Path = field(init=False)
    _verdict: str | None = None
    #: For each resource that was read, whether it is as stored.
    _unchanged: list[bool] = field(default_factory=list)

    def run(self, stack: Stack, record: Path, words: Sequence[str], listener: engine.Listener) -> engine.Ended:
        """Like :func:`engine.run`; ``listener`` gets no events of the refresh. Raises Drifted, CommandError."""
        self._listener, self._verdict_file = listener, record.with_name("refresh-verdict")
        self._verdict_file.unlink(missing_ok=True)
        options = replace(RunOptions.of(stack.environment), refresh_verdict=str(self._verdict_file))
        BOARD.start(self._verdict_file, Step("refresh", "reading nodes and services", phase=True))
        try:
            ended = engine.run(stack.with_options(options), record, [*words, *REFRESH], self)
            # The program deletes the file when it has read it. One that does not call ``declare`` has run to its end.
            if self._verdict == STOP and not self._verdict_file.exists():
                raise Drifted(stored=words[0] == "up" and self._has_read_all())
        finally:
            BOARD.end(self._verdict_file, silent=True)
            self._verdict_file.unlink(missing_ok=True)
        if ended.code > 0 and self._verdict is None:
            raise stack.failed("refresh", ended.output)
        return ended

    def feed(self, line: bytes) -> None:
        """Process one line of the event log."""
        event = json.loads(line)
        step = (event.get("resourcePreEvent") or {}).get("metadata")
        if self._verdict is None:
            if step is None or step["op"] == "refresh":
                self.reading.feed(line)
                if read := event.get("resOutputsEvent"):
                    self._unchanged.append(_is_unchanged(read["metadata"]))
                    if self._has_read_all():
                        self._decide(CONTINUE if all(self._unchanged) else STOP)
                return
            self._decide(STOP)  # the program has started, and not every resource was read
        if step and step["op"] != "same" and SIGNATURE in json.dumps((step.get("old") or {}).get("outputs")):
            self.changes_secrets = True
        self._listener.feed(line)

    def _has_read_all(self) -> bool:
        return len(self._unchanged) == len(resources_of(self.state))

    def _decide(self, verdict: str) -> None:
        self._verdict = verdict
        written = self._verdict_file.with_suffix(".new")
        written.write_text(verdict)
        written.replace(self._verdict_file)
        BOARD.end(self._verdict_file, silent=True)
        self.refreshed()


def _is_unchanged(step: Json) -> bool:
    """Whether a refresh step found the resource as it is stored. Inputs are left out: providers normalize them."""

    def found(resource: Json | None) -> tuple[Any, ...] | None:
        if resource is None:
            return None
        ignored = VOLATILE.get(step["type"], ())
        outputs = {
            key: value
            for key, value in (resource.get("outputs") or {}).items()
            if key not in ignored and not key.startswith(INTERNAL)
        }
        return resource.get("id"), resource.get("initErrors") or [], _without_nulls(outputs)

    return step["op"] == "refresh" and found(step.get("old")) == found(step.get("new"))


def _without_nulls(value: Any) -> Any:
    """Providers read a null as an absent key, so a refresh that returns the stored outputs drops it."""
    if isinstance(value, dict):
        return {key: _without_nulls(inner) for key, inner in value.items() if inner is not None}
    return value
