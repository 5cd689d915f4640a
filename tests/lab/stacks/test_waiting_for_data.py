"""`status` explains why a service is not with its data, and the commands that it advises work. Each test is one step."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import IMAGE_BUILD_TIMEOUT, until

pytestmark = pytest.mark.scenario

#: The worker has a data disk, so it becomes the home.
MANAGER, WORKER = NODES = ("docker-app-1", "docker-infra-1")
IMAGE = "busybox:1.37.0"
COMPOSE = f"""
services:
  db:
    image: {IMAGE}
    command: sleep 100000
    stop_grace_period: 1s
    volumes: [data:/data, logs:/logs]
    deploy: {{endpoint_mode: dnsrr, restart_policy: {{delay: 1s}}, update_config: {{monitor: 1s}}}}
volumes: {{data: {{}}, logs: {{}}}}
"""
STACKS = {"shop": {"file": "shop.yaml"}}


def run(swarm: Project, *words: str, check: bool = True) -> str:
    done = swarm.exec("proxmox-swarm", *words, check=check)
    print(words, done.stdout, done.stderr)
    return done.stdout + done.stderr


def docker(swarm: Project, words: str) -> str:
    return swarm.ssh(ADDRESS[MANAGER], f"docker {words}")


def inside(swarm: Project, node: str, command: str, service: str = "shop_db") -> str:
    """Wait for the service's container on a node, and run a command in it."""
    container = until(lambda: swarm.ssh(ADDRESS[node], f"docker ps -qf name={service}.", check=False), 120, service)
    return swarm.ssh(ADDRESS[node], f"docker exec {container.strip()} {command}").strip()


def choose(swarm: Project, cause: str, index: int, service: str = "shop_db") -> None:
    """Wait until `status` reports the cause, and run one of the commands that it offers."""

    def choices() -> list[dict[str, str]]:
        status = json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout)
        data = next(one["data"] for one in status["services"] if one["name"] == service)
        return data["choices"] if data and data["cause"] == cause and status["exit"] == 1 else []

    command = until(choices, 90, f"the cause {cause}")[index]["command"]
    assert command in run(swarm, "status", check=False)
    print(swarm.exec("sh", "-c", command).stdout)


def assert_healthy(swarm: Project) -> None:
    until(lambda: run(swarm, "status", check=False).startswith("HEALTHY"), 60, "a healthy swarm")


def test_a_restart_of_the_node_ends_with_all_services_on_their_data(swarm: Project) -> None:
    swarm.run("lab", "images", IMAGE, timeout=IMAGE_BUILD_TIMEOUT)
    (swarm.project / "shop.yaml").write_text(COMPOSE)
    swarm.declare(stacks=STACKS)
    swarm.up()
    # Like a service that an earlier release deployed from another project, this one has no home. It is also slow to restart.
    docker(swarm, f"node update --availability pause {MANAGER}")
    swarm.ssh(ADDRESS[MANAGER], f"docker stack deploy -c - old <<'END'{COMPOSE.replace('delay: 1s', 'delay: 50s')}END")
    for service in ("shop_db", "old_db"):
        inside(swarm, WORKER, "touch /data/first /logs/first", service)
    docker(swarm, f"node update --availability active {MANAGER}")

    swarm.declare(stacks=STACKS, nodes={WORKER: {"memory": 1.5}})
    assert "HEALTHY" in run(swarm, "up", "--yes")
    for service in ("shop_db", "old_db"):
        assert swarm.placed(service, ADDRESS[MANAGER]) == {WORKER}
        assert inside(swarm, WORKER, "ls /data", service) == "first"
    docker(swarm, "stack rm old")


def test_a_drain_makes_the_database_wait_and_names_the_data_that_a_manual_service_leaves(swarm: Project) -> None:
    docker(swarm, f"node update --availability pause {MANAGER}")
    mounts = "--mount src=notes,dst=/data --mount dst=/scratch --mount type=bind,src=/srv,dst=/srv"
    docker(swarm, f"service create -d --name manual --stop-grace-period 1s {mounts} {IMAGE} sleep 100000")
    inside(swarm, WORKER, "touch /data/note /srv/note", "manual")
    docker(swarm, f"node update --availability active {MANAGER}")

    output = run(swarm, "drain", WORKER, "--reason", "new fan")
    assert re.search(f"shop_db will wait for {WORKER}.*shop_data", output)
    assert re.search("manual .*WITHOUT.*/srv.*/scratch.*notes", output)
    assert f"undrain {WORKER}" in run(swarm, "stacks", "status", "shop", check=False)
    assert f"undrain {WORKER}" in run(swarm, "up", "--yes", check=False)
    choose(swarm, "drained", 0)
    assert inside(swarm, WORKER, "ls /data") == "first"


def test_a_manual_service_returns_to_the_data_that_it_left_behind(swarm: Project) -> None:
    assert inside(swarm, MANAGER, "ls /data", "manual") == ""
    choose(swarm, "left-behind", 0, "manual")
    inside(swarm, WORKER, "ls /data/note /srv/note", "manual")
    assert_healthy(swarm)
    docker(swarm, "service rm manual")


def test_a_service_that_lost_its_constraints_returns_to_its_home(swarm: Project) -> None:
    constraints = json.loads(docker(swarm, "service inspect -f '{{json .Spec.TaskTemplate.Placement}}' shop_db"))
    options = " ".join(f"--constraint-rm {one}" for one in constraints["Constraints"])
    docker(swarm, f"node update --availability pause {WORKER}")
    docker(swarm, f"service update --force {options} shop_db")
    docker(swarm, f"node update --availability active {WORKER}")
    choose(swarm, "away", 0)
    inside(swarm, WORKER, "ls /data/first /logs/first")
    assert_healthy(swarm)


def test_a_home_gets_its_label_back(swarm: Project) -> None:
    docker(swarm, f"node update --label-rm proxmox-swarm.data.shop_logs {WORKER}")
    choose(swarm, "unlabeled", 0)
    assert inside(swarm, WORKER, "ls /data") == "first"


def test_a_home_that_left_the_swarm_joins_again(swarm: Project) -> None:
    swarm.ssh(ADDRESS[WORKER], "docker swarm leave")
    docker(swarm, f"node rm --force {WORKER}")
    choose(swarm, "missing", 0)
    assert inside(swarm, WORKER, "ls /data") == "first"


def test_the_first_choice_for_a_home_that_is_down_keeps_the_data(swarm: Project) -> None:
    swarm.power_off(VM_ID[WORKER])
    choose(swarm, "down", 0)
    assert inside(swarm, WORKER, "ls /data") == "first"
    assert_healthy(swarm)


def test_the_second_choice_starts_empty_and_deletes_nothing(swarm: Project) -> None:
    swarm.power_off(VM_ID[WORKER])
    choose(swarm, "down", 1)
    assert inside(swarm, MANAGER, "ls /data") == ""
    run(swarm, "start", WORKER)
    assert_healthy(swarm)
    run(swarm, "volumes", "move", "shop_data", "--to", WORKER, "--existing")
    assert inside(swarm, WORKER, "ls /data") == "first"


def test_the_data_moves_off_a_drained_home_and_the_kept_source_is_no_problem(swarm: Project) -> None:
    run(swarm, "drain", WORKER, "--reason", "new fan")
    choose(swarm, "drained", 1)
    run(swarm, "undrain", WORKER)
    assert "WITHOUT" not in run(swarm, "stacks", "restart", "shop")
    inside(swarm, MANAGER, "ls /data/first /logs/first")
    assert_healthy(swarm)
