"""Refresh inside ``pulumi up`` or ``pulumi preview``, which saves a whole run of Pulumi if nothing has drifted.

The command and the program base their decisions on the stored state, and ``--refresh`` stores nothing before the program
starts. The program therefore waits for a verdict (``components/planning/refresh_verdict.py``). If the refresh finds no
difference, those decisions are valid and the program continues. Otherwise it exits before it declares any resource.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from proxmox_swarm.common import atomic
from proxmox_swarm.common.run_options import CONTINUE, STOP, RunOptions
from proxmox_swarm.common.steps import BOARD, Step
from proxmox_swarm.runner import engine
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import Kind, Resource, State
from proxmox_swarm.state.resource import SIGNATURE, Json

#: With PULUMI_RUN_PROGRAM the refresh would wait for the program, which waits for the refresh.
REFRESH = ("--refresh", "--run-program=false")
#: Outputs that the comparison ignores. The guest agent's lists change whenever a container starts, and nothing uses them.
VOLATILE = {Kind.VM: {"ipv4Addresses", "ipv6Addresses", "macAddresses", "networkInterfaceNames"}}
#: The prefix of a provider's internal output keys. The first refresh after an image download adds such a key.
INTERNAL = "__"


class Drifted(Exception):
    """The refresh found drift, and the program declared nothing. ``stored`` is whether the refreshed state was saved."""

    def __init__(self, *, stored: bool) -> None:
        super().__init__()
        self.stored = stored


@dataclass
class InlineRefresh:
    """One run with ``--refresh`` of a stack whose stored state is ``state``.

    The listener ``reading`` receives the events of the refresh, and ``refreshed`` is called when the refresh ends,
    unless the caller has to repeat it.
    """

    state: State
    reading: engine.Listener
    refreshed: Callable[[], None]
    #: Whether the run changes a resource with secret outputs. Events mask secrets, so undetected drift may be the cause.
    changes_secrets: bool = False
    _listener: engine.Listener = field(init=False)
    _verdict_file: Path = field(init=False)
    _verdict: str | None = None
    _is_preview: bool = False
    #: For each refreshed resource, whether it matches the stored state.
    _unchanged: list[bool] = field(default_factory=list)

    def run(self, stack: Stack, record: Path, args: Sequence[str], listener: engine.Listener) -> engine.PulumiResult:
        """Run Pulumi like :func:`engine.run`, hiding refresh events from ``listener``. Raises Drifted, CommandError."""
        self._listener, self._verdict_file = listener, record.with_name("refresh-verdict")
        self._verdict_file.unlink(missing_ok=True)
        self._is_preview = args[0] != "up"
        options = replace(RunOptions.of(stack.environment), refresh_verdict=str(self._verdict_file))
        BOARD.start(self._verdict_file, Step("refresh", "reading nodes and services", phase=True))
        try:
            result = engine.run(stack.with_options(options), record, [*args, *REFRESH], self)
            # The program deletes the file after reading it. A program that never calls ``declare`` has run completely.
            if self._verdict == STOP and not self._verdict_file.exists():
                raise Drifted(stored=self._is_stored())
        finally:
            BOARD.end(self._verdict_file, silent=True)
            self._verdict_file.unlink(missing_ok=True)
        if result.code > 0 and self._verdict is None:
            raise stack.failed("refresh", result.output)
        return result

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
        if step and step["op"] != "same" and SIGNATURE in json.dumps(Resource(step.get("old") or {}).outputs):
            self.changes_secrets = True
        self._listener.feed(line)

    @cached_property
    def _total(self) -> int:
        return len(self.state.resources)

    def _has_read_all(self) -> bool:
        return len(self._unchanged) == self._total

    def _is_stored(self) -> bool:
        return not self._is_preview and self._has_read_all()

    def _decide(self, verdict: str) -> None:
        self._verdict = verdict
        atomic.write(self._verdict_file, verdict, durable=False)
        BOARD.end(self._verdict_file, silent=True)
        if verdict == CONTINUE or self._is_stored():
            self.refreshed()


def _is_unchanged(step: Json) -> bool:
    """Return whether a refresh step found no difference. Inputs are ignored, because providers normalize them."""

    def comparable(record: Json | None) -> tuple[Any, ...] | None:
        if record is None:
            return None
        resource = Resource(record)
        ignored = VOLATILE.get(step["type"], ())
        outputs = {
            key: value for key, value in resource.outputs.items() if key not in ignored and not key.startswith(INTERNAL)
        }
        return resource.id, resource.init_errors, _without_nulls(outputs)

    return step["op"] == "refresh" and comparable(step.get("old")) == comparable(step.get("new"))


def _without_nulls(value: Any) -> Any:
    """Remove nulls from nested dicts. Providers treat a null as a missing key, so a refresh drops stored nulls."""
    if isinstance(value, dict):
        return {key: _without_nulls(inner) for key, inner in value.items() if inner is not None}
    return value
