"""Compare the declaration with each engine's local state and with a manager's node list."""

from __future__ import annotations

import json
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.chaos.declaration import Declaration, Node
from tests.lab.project import Project
from tests.lab.support import user_labels

_SECOND = 1_000_000_000
_MIB = 1 << 20
_LOCAL_STATE = "docker info --format '{{json .Swarm}}' && echo && cat /etc/docker/daemon.json"
_INSPECT_NODES = "docker node inspect $(docker node ls -q)"
#: A declared setting of the swarm: where the engine's spec has it, and the value there.
CLUSTER: dict[str, tuple[tuple[str, ...], Callable[[Any], Any]]] = {
    "taskHistory": (("Orchestration", "TaskHistoryRetentionLimit"), int),
    "snapshotInterval": (("Raft", "SnapshotInterval"), int),
    "certificateExpiry": (("CAConfig", "NodeCertExpiry"), lambda days: int(days[:-1]) * 86400 * _SECOND),
    "labels": (("Labels",), dict),
}


def problems(project: Project, declared: Declaration, former: Mapping[str, str], rejoined: Iterable[str]) -> list[str]:
    """Return one line for each difference from the declaration.

    ``former`` are the previous node IDs. Nodes in ``rejoined`` must have new IDs, and all others the same.
    """
    try:
        nodes = listed(project, declared)
        local_states = _local_states(project, declared)
    except AssertionError as error:
        return [f"cannot query the swarm: {str(error).strip().splitlines()[-1]}"]
    found = [*_check_names(nodes, declared), *_check_machines(project, declared)]
    by_name = {node["Description"]["Hostname"]: node for node in nodes}
    for name, wanted in declared.nodes.items():
        if name in by_name:
            found += _check_node(name, wanted, by_name[name])
            found += _check_engine(name, wanted, by_name[name]["ID"], local_states[name], declared)
    found += _check_node_ids({name: node["ID"] for name, node in by_name.items()}, declared, former, set(rejoined))
    found += _check_cluster(local_states, declared)
    return found


def recorded(project: Project) -> list[str]:
    """Return the problems in Pulumi's state: verdicts that are not ok, and steps that another `up` would take."""
    verdicts = [f"the state records {name} as {verdict}" for name, verdict in project.verdicts().items()]
    return verdicts + [
        f"another `up` would {operation} {description}" for description, operation in project.steps().items()
    ]


def listed(project: Project, declared: Declaration) -> list[dict[str, Any]]:
    """Return all node objects, including stale ones, from the first declared manager that responds."""
    last: AssertionError | None = None
    for name in declared.managers:
        try:
            nodes: list[dict[str, Any]] = json.loads(project.ssh(declared.nodes[name].address, _INSPECT_NODES))
            return nodes
        except AssertionError as error:
            last = error
    raise last or AssertionError("no manager is declared")


def ids(project: Project, declared: Declaration) -> dict[str, str]:
    """The nodes' ids by name."""
    return {node["Description"]["Hostname"]: node["ID"] for node in listed(project, declared)}


def write_diagnostics(project: Project, declared: Declaration, file: Path) -> None:
    """Save the diagnostics of a failed round: each manager's node list, and each engine's state and log."""
    scripts = {
        "the nodes": _INSPECT_NODES,
        "the engine": "docker info --format '{{json .Swarm}}'; docker ps -a",
        "its log": "journalctl -u docker -n 400 --no-pager -o short-precise",
    }
    sections = [json.dumps(project.state(), indent=1)]
    for name, node in declared.nodes.items():
        for description, script in scripts.items():
            try:
                output = project.ssh(node.address, script, check=False)
            except subprocess.TimeoutExpired:
                output = "no answer"
            sections.append(f"== {name}: {description}\n{output}")
    file.write_text("\n".join(sections))


def _local_states(project: Project, declared: Declaration) -> dict[str, tuple[dict[str, Any], dict[str, Any]]]:
    def read_state(node: Node) -> tuple[dict[str, Any], dict[str, Any]]:
        swarm, _, daemon = project.ssh(node.address, _LOCAL_STATE).partition("\n")
        return json.loads(swarm), json.loads(daemon)

    with ThreadPoolExecutor(len(declared.nodes)) as threads:
        return dict(zip(declared.nodes, threads.map(read_state, declared.nodes.values()), strict=True))


def _check_names(nodes: list[dict[str, Any]], declared: Declaration) -> list[str]:
    names = Counter(node["Description"].get("Hostname", "?") for node in nodes)
    found = [f"{name} is not in the swarm" for name in declared.nodes if name not in names]
    found += [f"{name} is in the swarm and not declared" for name in names if name not in declared.nodes]
    return found + [f"{name} is in the swarm {count} times" for name, count in names.items() if count > 1]


def _check_machines(project: Project, declared: Declaration) -> list[str]:
    actual = project.machines()
    expected = dict.fromkeys(declared.nodes, "running")
    expected |= {f"{name}-data": "stopped" for name, node in declared.nodes.items() if node.data}
    different = sorted(set(actual.items()) ^ set(expected.items()))
    found = [f"machines are not as declared: {different}"] if different else []
    sizes = {vm["name"]: (vm["maxcpu"], vm["maxmem"] // _MIB) for vm in project.resources()}
    for name, node in declared.nodes.items():
        wanted = (node.cpu, round(node.memory * 1024))
        if sizes.get(name, wanted) != wanted:
            found.append(f"{name} runs with CPU and MiB {sizes[name]}, declared {wanted}")
    return found


def _check_node(name: str, wanted: Node, node: dict[str, Any]) -> list[str]:
    spec, raft = node["Spec"], node.get("ManagerStatus") or {}
    pairs = {
        "state": (node["Status"]["State"], "ready"),
        "role": (spec["Role"], wanted.role),
        "availability": (spec["Availability"], wanted.availability),
        "labels": (user_labels(spec), dict(wanted.labels)),
        "address": (node["Status"]["Addr"], wanted.address),
        "place in raft": (raft.get("Reachability"), "reachable" if wanted.role == "manager" else None),
    }
    return [
        f"{name}: {description} is {actual}, declared {want}"
        for description, (actual, want) in pairs.items()
        if actual != want
    ]


def _check_engine(
    name: str, wanted: Node, node_id: str, local_state: tuple[dict[str, Any], dict[str, Any]], declared: Declaration
) -> list[str]:
    swarm, daemon = local_state
    pairs = {
        "state": (swarm["LocalNodeState"], "active"),
        "id": (swarm["NodeID"], node_id),
        "being a manager": (swarm["ControlAvailable"], wanted.role == "manager"),
        "error": (swarm.get("Error") or "", ""),
        "count of managers": (swarm.get("Managers", 0), len(declared.managers) if wanted.role == "manager" else 0),
        "daemon.json": ({key: daemon.get(key) for key in declared.daemon}, dict(declared.daemon)),
    }
    return [f"engine of {name}: {description} is {a}, should be {w}" for description, (a, w) in pairs.items() if a != w]


def _check_node_ids(
    current: Mapping[str, str], declared: Declaration, former: Mapping[str, str], rejoined: set[str]
) -> list[str]:
    common = set(current) & set(former) & set(declared.nodes)
    lost = [f"{name} has a new node id" for name in common - rejoined if current[name] != former[name]]
    same = [f"{name} still has its previous node id" for name in common & rejoined if current[name] == former[name]]
    return sorted(lost + same)


def _check_cluster(
    local_states: Mapping[str, tuple[dict[str, Any], dict[str, Any]]], declared: Declaration
) -> list[str]:
    found = []
    for manager in declared.managers:
        spec = (local_states[manager][0].get("Cluster") or {}).get("Spec") or {}
        for key, value in declared.cluster.items():
            path, convert = CLUSTER[key]
            actual = {**spec, "Labels": user_labels(spec)}
            for part in path:
                actual = actual.get(part) or {}
            if actual != convert(value):
                found.append(f"{manager} has cluster {key} at {actual}, declared {value}")
    return found
