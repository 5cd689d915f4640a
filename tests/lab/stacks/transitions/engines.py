"""Snapshots of the engines' state."""

from __future__ import annotations

import json
import shlex
import time
from dataclasses import dataclass, field
from pathlib import Path

from tests.lab.project import ADDRESS
from tests.lab.stacks.transitions.model import NODES

SCRIPT = Path(__file__).with_name("on_node.py").read_text()
ENDED = ("complete", "failed", "rejected", "shutdown")
SETTLE = 240


@dataclass
class Snapshot:
    #: Engine API objects, by name
    services: dict = field(default_factory=dict)
    networks: dict = field(default_factory=dict)
    secrets: dict = field(default_factory=dict)
    #: running containers in the format of on_node.py, with their node; by task id
    containers: dict = field(default_factory=dict)
    #: marker and log, by (node, name)
    volumes: dict = field(default_factory=dict)
    #: tasks and services that are still starting, stopping or updating
    busy: list = field(default_factory=list)

    def running(self, service):
        return {task: found for task, found in self.containers.items() if found["service"] == service}


def take_snapshot(swarm):
    responses = {node: json.loads(swarm.ssh(ADDRESS[node], f"python3 -S -c {shlex.quote(SCRIPT)}")) for node in NODES}
    manager = responses[NODES[0]]
    found = Snapshot(
        {service["Spec"]["Name"]: service for service in manager["services"]},
        {n["Name"]: n for n in manager["networks"] if n["Scope"] == "swarm" and not n["Ingress"]},
        {secret["Spec"]["Name"]: secret for secret in manager["secrets"]},
        {c["task"]: {**c, "node": node} for node in NODES for c in responses[node]["containers"]},
        {(node, name): volume for node in NODES for name, volume in responses[node]["volumes"].items()},
    )
    live = {task["ID"]: task for task in manager["tasks"] if task["Status"]["State"] not in ENDED}
    steady = {key for key, task in live.items() if task["Status"]["State"] == task["DesiredState"] == "running"}
    wanted = {key for key, task in live.items() if task["DesiredState"] in ("running", "ready")}
    found.busy = sorted({*wanted, *found.containers} - (steady & found.containers.keys()))
    found.busy += [
        name for name, s in found.services.items() if (s.get("UpdateStatus") or {}).get("State") == "updating"
    ]
    return found


def settled(swarm, last=None):
    """The first snapshot in which nothing is busy, and that has the same containers as the one before it."""
    limit, last = time.monotonic() + SETTLE, last or take_snapshot(swarm)
    while True:
        time.sleep(1)
        now = take_snapshot(swarm)
        if (not now.busy and now.containers == last.containers) or time.monotonic() > limit:
            return now
        last = now
