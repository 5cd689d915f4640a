"""What a member takes from its host: the labels of its rules, and its size where the settings have none."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from proxmox_swarm.common.errors import HostError, OperationError
from proxmox_swarm.host import label_facts
from proxmox_swarm.providers.support.base import CONNECT_TIMEOUT, Props, say, swarm_of, target


def labels(props: Props, *, must_answer: bool) -> dict[str, str]:
    """The declared labels, with those of the rules as the host has them now.

    The program cannot read a new node, and the run may have changed a machine since. Raises HostError if ``must_answer``;
    otherwise a host that does not answer keeps its labels, and the caller finds out what is wrong with it.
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
    """The output of a member with ``describe``: its engine's host name, CPUs and bytes of memory, else the ``last``."""
    if props.get("describe") and verdict in ("ok", "drifted"):
        with suppress(OperationError):
            info = swarm_of(props).access.engine(target(props)).info()
            return {"description": {"hostname": info["Name"], "cpu": info["NCPU"], "memory": info["MemTotal"]}}
    return last_description(last)


def last_description(last: Props) -> dict[str, Any]:
    """The output ``description`` as it is recorded, if it is."""
    return {"description": last["description"]} if last.get("description") else {}


def with_last_labels(olds: Props, news: Props) -> dict[str, Any]:
    """``news`` with the recorded value of each rule's label that the program has not read."""
    rules, last = news.get("label_rules") or {}, olds["declared"].get("labels") or {}
    kept = {label: value for label, value in last.items() if label in rules}
    return {**news, "labels": kept | dict(news["labels"])} if kept else dict(news)
