"""The metrics that stacks/monitoring/swarm_exporter.py derives from a manager's responses."""

from __future__ import annotations

import importlib.util
import json
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from proxmox_swarm.swarm.engine import offline_label

TASKS = "/tasks?filters=%7B%22desired-state%22%3A%5B%22running%22%5D%7D"
FILE = Path(__file__).parents[3] / "stacks" / "monitoring" / "swarm_exporter.py"


@pytest.fixture(scope="module")
def exporter() -> ModuleType:
    spec = importlib.util.spec_from_file_location("swarm_exporter", FILE)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@contextmanager
def serving(handler: type[BaseHTTPRequestHandler]) -> Iterator[str]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def engine(responses: dict[str, Any]) -> type[BaseHTTPRequestHandler]:
    class Engine(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            found = self.path in responses
            self.send_response(200 if found else 503)
            self.end_headers()
            self.wfile.write(
                json.dumps(responses.get(self.path, {"message": "The swarm does not have a leader"})).encode()
            )

        def log_message(self, format: str, *args: Any) -> None:
            """Suppress request logging."""

    return Engine


def node(name: str, role: str = "worker", state: str = "ready", **manager: Any) -> dict[str, Any]:
    return {
        "ID": f"id of {name}",
        "Description": {"Hostname": name},
        "Spec": {"Role": role, "Availability": "active"},
        "Status": {"State": state},
        **({"ManagerStatus": manager} if manager else {}),
    }


def service(name: str, mode: str, running: int, desired: int, update: str = "") -> dict[str, Any]:
    return {
        "ID": f"id of {name}",
        "Spec": {"Name": name, "Mode": {mode: {}}},
        "ServiceStatus": {"RunningTasks": running, "DesiredTasks": desired},
        **({"UpdateStatus": {"State": update}} if update else {}),
    }


def task(service: str, node: str, state: str = "running") -> dict[str, Any]:
    return {"ServiceID": f"id of {service}", "NodeID": f"id of {node}", "Status": {"State": state}}


@pytest.fixture
def metrics(exporter: ModuleType, monkeypatch: pytest.MonkeyPatch) -> Callable[[dict[str, Any]], set[str]]:
    def lines(responses: dict[str, Any]) -> set[str]:
        with serving(engine(responses)) as address, serving(exporter.Handler) as exporter_url:
            monkeypatch.setenv("ENGINE", address)
            with urllib.request.urlopen(exporter_url + "/metrics") as response:
                return {line for line in response.read().decode().splitlines() if not line.startswith("#")}

    return lines


def test_a_worker_that_may_be_offline_has_the_label_that_the_alert_excludes(metrics) -> None:
    worker = node("ida", "worker", "down")
    worker["Spec"]["Labels"] = {offline_label.LABEL: "true"}
    assert metrics({"/nodes": [worker], TASKS: [], "/services?status=true": []}) == {
        'swarm_node_ready{instance="ida",role="worker",availability="active",may_be_offline="true"} 0'
    }


def test_node_readiness_and_manager_status_are_exported(metrics: Callable[[dict[str, Any]], set[str]]) -> None:
    nodes = [
        node("app-1", "manager", Leader=True, Reachability="reachable"),
        node("app-2", "manager", "down", Reachability="unreachable"),
        node("infra-1"),
    ]
    assert metrics({"/nodes": nodes, TASKS: [], "/services?status=true": []}) == {
        'swarm_node_ready{instance="app-1",role="manager",availability="active"} 1',
        'swarm_node_ready{instance="app-2",role="manager",availability="active"} 0',
        'swarm_node_ready{instance="infra-1",role="worker",availability="active"} 1',
        'swarm_manager_reachable{instance="app-1",role="manager"} 1',
        'swarm_manager_reachable{instance="app-2",role="manager"} 0',
        'swarm_manager_leader{instance="app-1",role="manager"} 1',
        'swarm_manager_leader{instance="app-2",role="manager"} 0',
    }


def test_task_counts_are_exported_for_services_but_not_for_jobs(metrics: Callable[[dict[str, Any]], set[str]]) -> None:
    services = [
        service("core_php-fpm", "Replicated", 5, 6, "paused"),
        service("edge_gateway", "Global", 7, 7, "completed"),
        service("backup_repository", "ReplicatedJob", 0, 1),
    ]
    tasks = [
        *[task("core_php-fpm", "infra-1")] * 5,
        task("core_php-fpm", "infra-1", "starting"),
        *[task("edge_gateway", "app-1")] * 7,
    ]
    assert metrics({"/nodes": [], TASKS: tasks, "/services?status=true": services}) == {
        'swarm_service_tasks_desired{service="core_php-fpm"} 6',
        'swarm_service_tasks_running{service="core_php-fpm"} 5',
        'swarm_service_update_stopped{service="core_php-fpm"} 1',
        'swarm_service_tasks_desired{service="edge_gateway"} 7',
        'swarm_service_tasks_running{service="edge_gateway"} 7',
        'swarm_service_update_stopped{service="edge_gateway"} 0',
        'swarm_service_update_stopped{service="backup_repository"} 0',
    }


def test_tasks_on_a_down_node_do_not_count_as_running(metrics: Callable[[dict[str, Any]], set[str]]) -> None:
    """The engine's count includes these tasks, so no alert would fire."""
    responses = {
        "/nodes": [node("app-1"), node("app-2", state="down"), node("app-3", state="unknown")],
        TASKS: [task("core_php-fpm", f"app-{number}") for number in (1, 2, 3)],
        "/services?status=true": [service("core_php-fpm", "Replicated", 3, 3)],
    }
    assert {
        'swarm_service_tasks_desired{service="core_php-fpm"} 3',
        'swarm_service_tasks_running{service="core_php-fpm"} 2',
    } <= metrics(responses)


def test_round_trip_time_and_loss_are_exported_for_each_other_node(
    exporter: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = [
        node("app-1", "manager", Leader=True, Addr="10.0.0.1:2377"),
        node("app-2", "manager", Addr="[fd00::2]:2377"),
        node("infra-1"),
        node("infra-2", state="down"),
    ]
    nodes[0]["Status"]["Addr"] = "0.0.0.0"
    nodes[2]["Status"]["Addr"] = "10.0.0.3"
    round_trips: dict[str, list[float | None]] = {
        "10.0.0.1": [0.003, None, 0.001, 0.002, 0.004],
        "fd00::2": [0.06] * 5,
        "10.0.0.3": [None] * 5,
    }
    monkeypatch.setattr(exporter, "round_trip", lambda address, number: round_trips[address][number])

    def samples(hostname: str) -> list[tuple[str, str, str, float]]:
        found = exporter.of_the_way(nodes, hostname)
        return [(name, labels["to"], labels["between"], round(value, 3)) for name, labels, value in found]

    assert samples("infra-1") == [
        ("swarm_round_trip_lost_ratio", "app-1", "nodes", 0.2),
        ("swarm_round_trip_seconds", "app-1", "nodes", 0.001),
        ("swarm_round_trip_lost_ratio", "app-2", "nodes", 0.0),
        ("swarm_round_trip_seconds", "app-2", "nodes", 0.06),
    ]
    assert samples("app-1")[1:] == [
        ("swarm_round_trip_seconds", "app-2", "managers", 0.06),
        ("swarm_round_trip_lost_ratio", "infra-1", "nodes", 1.0),
    ]
    assert samples("unheard") == []


def test_metrics_return_502_without_a_leader(exporter: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(engine({})) as address, serving(exporter.Handler) as exporter_url:
        monkeypatch.setenv("ENGINE", address)
        with pytest.raises(urllib.error.HTTPError) as refused:
            urllib.request.urlopen(exporter_url + "/metrics")
        assert refused.value.code == 502
        with urllib.request.urlopen(exporter_url + "/") as response:
            assert response.status == 200
