"""The rule for data: a container reads what was last written, or the loss was announced, or `status` names the service.

`status` excuses only a service that does not run, because it is never healthy while a node is down.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests.lab.stacks.transitions.data_model import DISPOSABLE, FOLDERS, KINDS, LOCAL, PER_TASK, survives_rebuild


@dataclass(frozen=True)
class Reading:
    """The token that a container read from its mount, and the token that its service last wrote there."""

    node: str
    found: str
    written: str
    #: What a container has reported about a second writer since the last reading.
    beside: str = ""

    @property
    def is_lost(self):
        return self.found != self.written


def mentions(text, name):
    return bool(re.search(rf"(?<![\w/-]){re.escape(name)}(?![\w/-])", text))


def named_in(text, model):
    """Return the kinds whose data a text mentions. A per-task volume is identified by its service's name."""
    return {kind for kind in KINDS if mentions(text, model.name(kind) if kind in PER_TASK else model.key(kind))}


def kept(readings, announced=()):
    for kind, reading in readings.items():
        if reading.is_lost and kind not in (*DISPOSABLE, *announced):
            yield f"{kind} on {reading.node} reads {reading.found!r} instead of {reading.written!r}, without notice"


def one_writer(readings):
    for kind, reading in readings.items():
        if reading.beside and kind in (*LOCAL, "cache", "shared"):
            yield f"{kind} had two writers: {reading.beside}"


def whole_runs(log):
    """Each run of the job has ended by itself before the next one started."""
    releases = [line.split()[-1] for line in log if line.startswith("start")]
    if not releases or log != [f"{word} {release}" for release in releases for word in ("start", "end")]:
        yield f"a run of the job was cut short, or overlapped another: {log}"


def placed(model, readings, waiting=()):
    """Every service runs where its constraint says, except those that must wait for their node."""
    yield from one_writer(readings)
    for kind, service in model.services.items():
        node = readings[kind].node if kind in readings else None
        if (node is None) != (kind in waiting) or (node and service.pin not in (None, node)):
            yield f"{kind} runs on {node}; pinned to {service.pin}, must wait: {kind in waiting}"
    if len({readings[kind].node for kind in ("named", "neighbor") if kind in readings}) > 1:
        yield "two services that share a volume run on different nodes"


def status(model, readings, report, *, all_nodes_up):
    down = {model.name(kind) for kind in model.services if kind not in readings}
    named = {problem["subject"] for problem in report["problems"]}
    if down - named or (down and not report["exit"]) or (all_nodes_up and not down and report["exit"]):
        yield f"status exits with {report['exit']} and reports {report['problems']}, but down are {sorted(down)}"


def as_planned(step, plan, readings, *, consented):
    """The plan names every loss, and data with a home is lost only where the user asked for that."""
    text = " ".join(" ".join([*c["names"], c["words"]]) for c in plan["changes"] if c["impact"] == "data")
    announced = named_in(text, step.before) | named_in(text, step.after)
    yield from kept(readings, announced - {"shared"})
    for kind in readings.keys() & LOCAL:
        reading = readings[kind]
        if not reading.is_lost or step.before.key(kind) != step.after.key(kind):
            continue
        if step.change != ("rebuild", reading.node) or survives_rebuild(kind, reading.node):
            yield f"{kind} on {reading.node} lost data that this step must keep"
        elif kind in FOLDERS and not consented:
            yield f"{kind} on {reading.node} lost its folder without --allow-data-loss"
