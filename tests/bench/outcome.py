"""A time counts only if the engines show the result. Both sides get the same checks."""

from __future__ import annotations

import json
from collections.abc import Sequence

from tests.bench.bare import Host
from tests.lab.support import user_labels

NODES = "sudo -n docker node inspect $(sudo -n docker node ls -q)"


def assert_swarm(output: str, hosts: Sequence[Host]) -> None:
    """Assert that the output of ``NODES`` lists exactly these nodes: ready, active, with their roles and labels."""
    nodes = json.loads(output)
    found = [
        (n["Description"]["Hostname"], n["Spec"]["Role"], n["Status"]["State"], n["Spec"]["Availability"])
        for n in nodes
    ]
    assert sorted(found) == sorted((host["name"], host["role"], "ready", "active") for host in hosts), found
    labels = {node["Description"]["Hostname"]: user_labels(node["Spec"]) for node in nodes}
    assert all(host["labels"].items() <= labels[host["name"]].items() for host in hosts), labels
    managers = [node["ManagerStatus"] for node in nodes if node["Spec"]["Role"] == "manager"]
    assert all(manager["Reachability"] == "reachable" for manager in managers), managers


def tasks(service: str) -> str:
    """The command that inspects the tasks that a service should be running."""
    return f"docker inspect $(docker service ps -q --filter desired-state=running {service})"


def assert_deployed(output: str, variable: str) -> None:
    """Assert that the output of :func:`tasks` lists one task, which runs with this ``NAME=value``."""
    found = [(task["Status"]["State"], task["Spec"]["ContainerSpec"]["Env"]) for task in json.loads(output)]
    assert found == [("running", [variable])], found
