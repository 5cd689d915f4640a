"""Tells Prometheus what a swarm's managers know: nodes, managers, and how many tasks of each service run.

At `/round-trips`: how far the other nodes are from this one, whose name is the host name.
ENGINE is the address of an engine's API that lets `GET /nodes`, `/services` and `/tasks` through. Listens on port 9101.
It runs in an image with Python alone, so it needs nothing but the standard library.
"""

from __future__ import annotations

import json
import os
import socket
import struct
import time
import urllib.request
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

PORT = 9101
#: Those that are to run, so not what was replaced: {"desired-state": ["running"]}
TASKS = "/tasks?filters=%7B%22desired-state%22%3A%5B%22running%22%5D%7D"
#: The node label of a worker with `mayBeOffline`.
MAY_BE_OFFLINE = "proxmox-swarm.may-be-offline"
HELP = {
    "swarm_node_ready": "1 when the managers hear the node",
    "swarm_manager_reachable": "1 when the manager takes part in raft",
    "swarm_manager_leader": "1 for the leader",
    "swarm_service_tasks_desired": "Tasks that the service should have",
    "swarm_service_tasks_running": "Tasks that run on nodes that are not down",
    "swarm_service_update_stopped": "1 when the last update was paused or rolled back",
    "swarm_round_trip_seconds": "The shortest of a few round trips between two nodes",
    "swarm_round_trip_lost_ratio": "Of these, how many did not come back",
}
#: Round trips to each node, and how long one may take.
ECHOES, PATIENCE = 5, 1.0

Sample = tuple[str, dict[str, str], float]


def of_nodes(nodes: Iterable[dict[str, Any]]) -> Iterator[Sample]:
    """Samples of the answer to `GET /nodes`."""
    for node in nodes:
        labels = {"instance": node["Description"]["Hostname"], "role": node["Spec"]["Role"]}
        ready = node["Status"]["State"] == "ready"
        optional = {"may_be_offline": "true"} if MAY_BE_OFFLINE in (node["Spec"].get("Labels") or {}) else {}
        yield "swarm_node_ready", {**labels, "availability": node["Spec"]["Availability"], **optional}, ready
        manager = node.get("ManagerStatus")
        if manager:
            yield "swarm_manager_reachable", labels, manager["Reachability"] == "reachable"
            yield "swarm_manager_leader", labels, manager.get("Leader", False)


def of_services(
    services: Iterable[dict[str, Any]], tasks: Iterable[dict[str, Any]], nodes: Iterable[dict[str, Any]]
) -> Iterator[Sample]:
    """Samples of the answers to `GET /services?status=true` and TASKS. Jobs end, so their tasks are not counted.

    The status' own number of running tasks has those of nodes that are down, too, for a day. A node that is "unknown" counts:
    a new leader has yet to hear from it.
    """
    down = {node["ID"] for node in nodes if node["Status"]["State"] == "down"}
    running = Counter(
        task["ServiceID"] for task in tasks if task["Status"]["State"] == "running" and task.get("NodeID") not in down
    )
    for service in services:
        labels = {"service": service["Spec"]["Name"]}
        if {"Replicated", "Global"} & service["Spec"]["Mode"].keys():
            yield "swarm_service_tasks_desired", labels, service["ServiceStatus"]["DesiredTasks"]
            yield "swarm_service_tasks_running", labels, running[service["ID"]]
        update = service.get("UpdateStatus", {}).get("State", "")
        yield "swarm_service_update_stopped", labels, update == "paused" or update.startswith("rollback")


def round_trip(address: str, number: int) -> float | None:
    """Seconds until a node answers an echo, None when it does not. Docker lets every container send these."""
    six = ":" in address
    family, protocol = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if six else (socket.AF_INET, socket.IPPROTO_ICMP)
    with socket.socket(family, socket.SOCK_DGRAM, protocol) as way:
        way.settimeout(PATIENCE)
        begun = time.monotonic()
        try:
            way.connect((address, 0))
            way.send(struct.pack("!BBHHH", 128 if six else 8, 0, 0, 0, number))  # the kernel adds number and checksum
            way.recv(64)
        except OSError:
            return None
        return time.monotonic() - begun


def of_the_way(nodes: Iterable[dict[str, Any]], here: str) -> Iterator[Sample]:
    """Samples of the way from the node ``here`` to each of the others that managers hear."""
    listed = {node["Description"]["Hostname"]: node for node in nodes if node["Status"]["State"] == "ready"}
    if here not in listed:
        return
    managers = {name for name, node in listed.items() if "ManagerStatus" in node}
    others = {name: address_of(node) for name, node in listed.items() if name != here}
    with ThreadPoolExecutor(len(others) or 1) as threads:
        found = threads.map(lambda address: [round_trip(address, n) for n in range(ECHOES)], others.values())
        for name, taken in zip(others, found, strict=True):
            labels = {"instance": here, "to": name, "between": "managers" if {here, name} <= managers else "nodes"}
            answered = [seconds for seconds in taken if seconds is not None]
            yield "swarm_round_trip_lost_ratio", labels, 1 - len(answered) / ECHOES
            if answered:
                yield "swarm_round_trip_seconds", labels, min(answered)


def address_of(node: dict[str, Any]) -> str:
    """Where a node is. Of the leader the status may say 0.0.0.0."""
    raft = node.get("ManagerStatus", {}).get("Addr", "")
    return raft.rpartition(":")[0].strip("[]") or str(node["Status"]["Addr"])


def page(samples: Iterable[Sample]) -> str:
    """Samples in Prometheus' text format, those of one name together."""
    by_name: dict[str, list[str]] = {}
    for name, labels, value in samples:
        text = ",".join(f"{label}={json.dumps(content, ensure_ascii=False)}" for label, content in labels.items())
        by_name.setdefault(name, []).append(f"{name}{{{text}}} {float(value):g}\n")
    return "".join(
        f"# HELP {name} {HELP[name]}\n# TYPE {name} gauge\n" + "".join(lines) for name, lines in by_name.items()
    )


def ask(engine: str, path: str) -> Any:
    """The engine's answer to `GET path`. Raises OSError when it gives none, or an error."""
    with urllib.request.urlopen(engine + path, timeout=8) as answer:  # noqa: S310 - the address is ours
        return json.load(answer)


class Handler(BaseHTTPRequestHandler):
    """`/metrics` and `/round-trips` ask a manager anew each time; any other path answers that this program runs."""

    def do_GET(self) -> None:
        """Answer 502 with the reason when no manager tells: Prometheus then sees the target down."""
        status, text = HTTPStatus.OK, ""
        if self.path in ("/metrics", "/round-trips"):
            engine = os.environ["ENGINE"]
            try:
                nodes = ask(engine, "/nodes")
                if self.path == "/round-trips":
                    samples = [*of_the_way(nodes, socket.gethostname())]
                else:
                    tasks, services = ask(engine, TASKS), ask(engine, "/services?status=true")
                    samples = [*of_nodes(nodes), *of_services(services, tasks, nodes)]
                text = page(samples)
            except OSError as error:
                status, text = HTTPStatus.BAD_GATEWAY, f"{engine}: {error}\n"
                self.log_error("%s", text.strip())
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Requests are not worth a line; what went wrong has its own."""


if __name__ == "__main__":
    ThreadingHTTPServer(("", PORT), Handler).serve_forever()
