"""stacks/monitoring on three nodes, queried through the Prometheus API that its web UI and Grafana use."""

from __future__ import annotations

import functools
import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import ALL_NODES, ROOT, until

NODES = {"docker-app-1", "docker-infra-1", "swarmpit-mgmt"}
DASHBOARD = ROOT / "stacks" / "monitoring" / "grafana" / "nodes.json"


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Project:
    """A manager, a worker and the Prometheus node. The lab has no Grafana image."""
    return clusters.up(
        nodes=dict.fromkeys(set(ALL_NODES) - NODES),
        docker={"daemon": {"metrics-addr": "0.0.0.0:9323"}},
        overlays={"traefik": {}},
        secrets={
            "grafana_admin_password": {"generate": 1},
            "alert_receiver": "webhook_configs: []",
            "backup_password": "secret",
            "backup_s3": "[default]",
        },
        stacks={
            "monitoring": {"env": {"GRAFANA_REPLICAS": "0", "ENGINE_PORT": "9323"}},
            # Without a mount, only the node that creates this repository has it.
            "backup": {"env": {"BACKUP_REPOSITORY": "/repository", "BACKUP_EXCLUDE": "*"}},
        },
    )


def api(swarm: Project, path: str, **query: str) -> Any:
    """Return the data of a Prometheus API request, sent to the port on its node."""
    address = f"http://{ADDRESS['swarmpit-mgmt']}:9090/api/v1/{path}?{urlencode(query)}"
    response = json.loads(swarm.exec("curl", "-sS", "--max-time", "10", address).stdout)
    assert response["status"] == "success", response
    return response["data"]


def query_results(swarm: Project, query: str) -> list[dict[str, Any]]:
    """Return the results of an instant query."""
    result: list[dict[str, Any]] = api(swarm, "query", query=query)["result"]
    return result


def samples(swarm: Project, query: str) -> dict[str, str]:
    """Return the values of a query, by instance."""
    return {one["metric"].get("instance", ""): one["value"][1] for one in query_results(swarm, query)}


@pytest.mark.parametrize("job", ["nodes", "engines"])
def test_prometheus_discovers_every_node(swarm: Project, job: str) -> None:
    wanted = dict.fromkeys(NODES, "1")
    until(lambda: samples(swarm, f'up{{job="{job}"}}') == wanted, 90, f"all nodes up in job {job}")


def test_node_and_service_metrics_are_collected_from_the_managers(swarm: Project) -> None:
    until(lambda: samples(swarm, "swarm_node_ready") == dict.fromkeys(NODES, "1"), 60, "nodes that are ready")
    missing_tasks = "swarm_service_tasks_running < swarm_service_tasks_desired"
    until(lambda: not query_results(swarm, missing_tasks), 60, "all tasks")
    running = query_results(swarm, 'swarm_service_tasks_running{service="monitoring_node-exporter"}')
    assert [one["value"][1] for one in running] == ["3"]


def test_every_node_measures_the_round_trip_time_to_the_others(swarm: Project) -> None:
    pairs = {(one, other) for one in NODES for other in NODES - {one}}

    def measured() -> set[tuple[str, str]]:
        results = query_results(swarm, "0 < swarm_round_trip_seconds < 0.5")
        return {(sample["metric"]["instance"], sample["metric"]["to"]) for sample in results}

    until(lambda: measured() == pairs, 90, "a measurement for every pair of nodes")


def test_alert_rules_are_healthy_and_alertmanager_is_connected(swarm: Project) -> None:
    def health() -> list[str]:
        return [rule["health"] for group in api(swarm, "rules")["groups"] for rule in group["rules"]]

    declared = (DASHBOARD.parents[1] / "alerts.yml").read_text().count("- alert:")
    until(lambda: health() == ["ok"] * declared, 60, "rules that work")
    assert len(api(swarm, "alertmanagers")["activeAlertmanagers"]) == 1
    assert samples(swarm, 'up{job="monitoring"}') == {"localhost:9090": "1", "alertmanager:9093": "1"}


def test_alert_rules_pass_their_promtool_tests(swarm: Project) -> None:
    tests = (Path(__file__).parent / "alerts_test.yml").read_text()
    container = "$(docker ps -qf name=monitoring_prometheus)"
    output = swarm.ssh(
        ADDRESS["swarmpit-mgmt"],
        f"docker exec -i {container} sh -c 'cat > /tmp/test.yml && promtool test rules /tmp/test.yml' <<'END'\n{tests}\nEND",
    )
    assert "SUCCESS" in output


def test_a_node_without_its_backup_repository_raises_an_alert_and_degrades_the_status(swarm):
    alerts = 'ALERTS{alertname="BackupFailing"}'
    until(lambda: len(samples(swarm, alerts)) == 2, 120, "an alert for two nodes")
    status = json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout)
    assert {(one["kind"], one["subject"]) for one in status["problems"]} == {
        ("backup", n) for n in samples(swarm, alerts)
    }


def test_every_dashboard_panel_has_data(swarm: Project) -> None:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    queries = {target["expr"].replace("$__rate_interval", "2m") for panel in panels for target in panel["targets"]}
    expected_empty = {'ALERTS{alertstate="firing"}'}  # nothing is wrong
    for query in queries - expected_empty:
        until(functools.partial(query_results, swarm, query), 90, query)


def test_a_second_up_changes_nothing(swarm: Project) -> None:
    assert swarm.steps() == {}


def test_a_crashed_node_raises_a_pending_node_down_alert(swarm: Project) -> None:
    swarm.faults.crash(VM_ID["docker-infra-1"])
    until(
        lambda: samples(swarm, "swarm_node_ready == 0") == {"docker-infra-1": "0"},
        90,
        "the managers list the node as down",
    )
    waiting = 'ALERTS{alertname="NodeDown",alertstate="pending"}'
    until(lambda: samples(swarm, waiting) == {"docker-infra-1": "1"}, 60, "an alert that is about to fire")
