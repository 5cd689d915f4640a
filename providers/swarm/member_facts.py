"""The facts that a member reads from its machine: the labels of its rules, and its size if the settings declare none."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from proxmox_swarm.common.errors import HostError, OperationError
from proxmox_swarm.host import label_facts
from proxmox_swarm.providers.base.inputs import CONNECT_TIMEOUT, Props, say, swarm_of, target
from proxmox_swarm.providers.nodes.machine_control import control_of


def labels(props: Props, *, must_answer: bool) -> dict[str, str]:
    """Return the declared labels, plus the labels that the rules produce from the machine's current facts.

    The program cannot read a new node, and the run may have changed a machine since the program read it. If the machine
    is unreachable, raise HostError with ``must_answer``. Otherwise keep its labels, and let the caller diagnose it.
    """
    declared, rules = dict(props["labels"]), props.get("label_rules")
    if not rules:
        return declared
    try:
        facts = label_facts.read(target(props), rules, CONNECT_TIMEOUT)
    except HostError:
        if must_answer:
            raise
        return declared
    for warning in facts.warnings:
        say(props["node"], warning)
    return declared | facts.labels(rules, declared)


def description(props: Props, verdict: str, last: Props) -> dict[str, Any]:
    """Return the ``description`` output: the engine's host name, CPUs and bytes of memory. Fall back to ``last``."""
    if props.get("describe") and verdict in ("ok", "drifted"):
        with suppress(OperationError):
            info = swarm_of(props).access.engine(target(props)).info()
            return {"description": {"hostname": info.hostname, "cpu": info.cpus, "memory": info.memory_bytes}}
    return last_description(last)


def last_description(last: Props) -> dict[str, Any]:
    """Return the recorded ``description`` output, or an empty dict if none is recorded."""
    return {"description": last["description"]} if last.get("description") else {}


def with_last_labels(olds: Props, news: Props) -> dict[str, Any]:
    """Return ``news`` with the recorded value of each rule label that the program has not read."""
    rules, last = news.get("label_rules") or {}, olds["declared"].get("labels") or {}
    kept = {label: value for label, value in last.items() if label in rules}
    return {**news, "labels": kept | dict(news["labels"])} if kept else dict(news)


def hardware(props: Props) -> dict[str, Any]:
    """Return the recorded ``hardware`` with the values that the machine really runs with.

    Undoing a manual change in Proxmox VE then includes the power cycle, without which the change would stay pending.
    """
    from proxmox_swarm.settings import schema

    recorded = dict(props["hardware"])
    running = machine.running_hardware() if recorded and (machine := control_of(props)) else {}
    if round(running.get("memory", 0) * 1024) == round(recorded.get("memory", 0) * 1024):
        running.pop("memory", None)  # Proxmox VE stores whole MiB.
    found = recorded | running
    # The program declares no CPU type for an imported VM, and omits the default.
    if props.get("adopted") or found.get("cpu_type") == schema.Node.model_fields["cpu_type"].default:
        found.pop("cpu_type", None)
    return found


def is_node(props: Props, node_id: str) -> bool | None:
    """Return whether a machine's engine is the node with this ID, or None if it cannot be asked."""
    from proxmox_swarm.swarm.cluster import quick_look

    local = quick_look.local_state(target(props))
    return local.node_id == node_id if local is not None and local.state in ("active", "inactive") else None
