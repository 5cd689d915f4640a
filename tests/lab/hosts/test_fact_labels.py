"""Labels from facts on two hosts, checked with their engines."""

from __future__ import annotations

import json

import pytest

from tests.lab.support import IMAGE_BUILD_TIMEOUT, until

pytestmark = pytest.mark.scenario

HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102"}
DATA = "/srv/db $(touch /root/ran)"
RULES = {
    "CPU_ARCHITECTURE": {"fact": "architecture"},
    "CPU_COUNT": {"fact": "cpus"},
    **{f"RAM_GE{size}": {"fact": "memory", "atLeast": size} for size in (1, 4, 16, 256)},
    "HAS_DB_DATA": {"fact": "data", "path": DATA},
}
COMPOSE = """
services:
  db:
    image: busybox:1.37.0
    command: [sleep, "86400"]
    init: true
    deploy:
      placement:
        constraints: [node.labels.HAS_DB_DATA == true]
      resources:
        reservations: {memory: %s}
"""


def declare(fleet, rules=RULES, reserved="8M", **of_ida):
    nodes = {
        "anton": fleet.entry("anton", role="manager", labels={"CAN_BECOME_LEADER": "false"}),
        "ida": fleet.entry("ida", labels={"CAN_BECOME_MANAGER": "false"}, **of_ida),
    }
    fleet.declare(pools={"default": {"labelRules": rules}}, nodes=nodes, stacks={"maps": {}})
    file = fleet.project / "stacks/maps/compose.yaml"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(COMPOSE % reserved)


def labels(fleet, label):
    return {name: node["Spec"]["Labels"].get(label) for name, node in fleet.nodes("anton").items()}


def running(fleet):
    return [name for name in HOSTS if fleet.ssh(name, "docker ps -q --filter name=maps_db")]


def move_data(fleet, source, target):
    fleet.ssh(source, f"rm '{DATA}/table'")
    fleet.ssh(target, f"touch '{DATA}/table'")


def test_the_first_up_labels_the_hosts_and_places_the_service(fleet):
    fleet.site.run("lab", "images", "busybox:1.37.0", timeout=IMAGE_BUILD_TIMEOUT)
    fleet.add(HOSTS)
    for name in HOSTS:
        fleet.ssh(name, f"mkdir -p '{DATA}'")
    fleet.ssh("ida", f"touch '{DATA}/table'")
    declare(fleet)
    done = fleet.command("up", "--yes")
    assert "CAN_BECOME_LEADER" in done.stdout + done.stderr
    nodes = fleet.nodes("anton")
    for name, node in nodes.items():
        script = "uname -m; nproc; awk '/^MemTotal/ {print $2}' /proc/meminfo; test ! -e /root/ran"
        machine, cpus, kib = fleet.ssh(name, script).split()
        found = node["Spec"]["Labels"]
        assert (found["CPU_ARCHITECTURE"], found["CPU_COUNT"]) == (machine, cpus)
        for size in (1, 4, 16, 256):
            assert found[f"RAM_GE{size}"] == str(int(kib) * 4 > 3 * size << 20).lower()
    assert labels(fleet, "HAS_DB_DATA") == {"anton": "false", "ida": "true"}
    assert running(fleet) == ["ida"]
    resources = json.loads(fleet.pulumi("stack", "output", "resources", "--json").stdout)
    offered = [node["Description"]["Resources"] for node in nodes.values()]
    assert resources["cpu"]["total"] == sum(one["NanoCPUs"] for one in offered) / 1e9
    assert resources["memory"]["total"] == pytest.approx(sum(one["MemoryBytes"] for one in offered) / 2**30, abs=0.1)
    fleet.pulumi("preview", "--expect-no-changes")


def test_the_labels_and_the_service_follow_the_data(fleet):
    move_data(fleet, "ida", "anton")
    fleet.command("status")
    plan = fleet.command("plan").stdout
    print(plan)
    assert "HAS_DB_DATA=true" in plan and "HAS_DB_DATA=false" in plan
    fleet.command("up", "--yes")
    assert labels(fleet, "HAS_DB_DATA") == {"anton": "true", "ida": "false"}
    until(lambda: running(fleet) == ["anton"], 90, "the service runs where the data is")
    fleet.pulumi("up", "--yes", "--refresh", "--skip-preview", "--expect-no-changes")


def test_a_reservation_is_checked_against_the_size_that_the_engines_report(fleet):
    declare(fleet, reserved="2000G")
    refused = fleet.pulumi("preview", check=False)
    assert refused.returncode and "maps_db" in refused.stdout + refused.stderr


def test_plain_pulumi_follows_the_data_and_removes_the_label_of_a_removed_rule(fleet):
    move_data(fleet, "anton", "ida")
    declare(fleet, {label: rule for label, rule in RULES.items() if label != "CPU_COUNT"})
    fleet.pulumi("up", "--yes", "--skip-preview")
    assert labels(fleet, "HAS_DB_DATA") == {"anton": "false", "ida": "true"}
    assert labels(fleet, "CPU_COUNT") == {"anton": None, "ida": None}
    until(lambda: running(fleet) == ["ida"], 90, "the service runs where the data is")


def test_up_demotes_a_node_that_may_not_be_a_manager(fleet):
    fleet.ssh("anton", "docker node promote ida")
    until(lambda: fleet.nodes("anton")["ida"].get("ManagerStatus"), 60, "ida is a manager")

    def is_drifted():
        status = json.loads(fleet.command("status", "--json", check=False).stdout)
        return {node["name"]: node["verdict"] for node in status["nodes"]} == {"anton": "ok", "ida": "drifted"}

    until(is_drifted, 60, "status lists ida as drifted")
    fleet.command("up", "--yes")
    assert fleet.nodes("anton")["ida"]["Spec"]["Role"] == "worker"


def test_a_worker_that_is_offline_keeps_its_labels(fleet):
    move_data(fleet, "ida", "anton")
    declare(fleet, mayBeOffline=True)
    fleet.command("up", "--yes")
    before = fleet.nodes("anton")["ida"]["Spec"]["Labels"]
    fleet.hosts.stop("ida")
    fleet.pulumi("up", "--yes", "--refresh", "--skip-preview", "--expect-no-changes")
    assert fleet.nodes("anton")["ida"]["Spec"]["Labels"] == before and before["CPU_COUNT"]
