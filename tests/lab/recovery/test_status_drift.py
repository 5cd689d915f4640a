"""`status` reports manual changes, and one `up` repairs them. The swarm has one manager and one worker."""

import json

import pytest

from tests.lab.project import ADDRESS
from tests.lab.support import until

pytestmark = pytest.mark.scenario

MANAGER, WORKER = "docker-app-1", "swarmpit-mgmt"
NODE_ADDRESS = ADDRESS[MANAGER]


def service(node, script="trap 'exit 0' TERM; sleep 100000 & wait", **deploy):
    placement = {"constraints": [f"node.hostname == {node}"]}
    deploy = {"endpoint_mode": "dnsrr", "placement": placement, **deploy}
    return {"image": "busybox:1.37.0", "command": ["sh", "-c", script], "deploy": deploy}


SERVICES = {
    "gone": service(MANAGER),
    "two": service(MANAGER, replicas=2),
    "db": service(MANAGER, restart_policy={"condition": "on-failure"}),
    "once": service(MANAGER, "true", restart_policy={"condition": "on-failure"}),
    "hourly": service(MANAGER, "true", restart_policy={"condition": "any", "delay": "1h"}),
    "pinned": service(WORKER),
}


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.project([MANAGER, WORKER])
    (project.project / "app.json").write_text(json.dumps({"services": SERVICES}))
    project.declare(stacks={"app": {"file": "app.json"}})
    assert "HEALTHY" in project.make("up").stdout
    return project


def status(swarm):
    found = json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout)
    print(*(found.get(key) for key in ("summary", "problems", "warnings", "notes", "next", "seconds")), sep="\n")
    return found


def subjects(swarm):
    return {problem["subject"] for problem in status(swarm)["problems"]}


def test_one_shots_and_scheduled_services_are_healthy_between_runs(swarm):
    found = status(swarm)
    assert (found["exit"], found["warnings"]) == (0, [])
    assert {s["name"] for s in found["services"] if s["running"] == 0} == {"app_once", "app_hourly"}


def test_manual_changes_are_reported_even_without_readable_settings(swarm):
    swarm.ssh(ADDRESS[WORKER], "hostnamectl set-hostname db-old")
    swarm.ssh(
        NODE_ADDRESS,
        "docker service rm app_gone; docker service scale -d app_two=1; docker stop $(docker ps -qf name=app_db)",
    )
    until(lambda: "db-old" in swarm.ssh(NODE_ADDRESS, "docker node ls"), 90, "the new host name in the swarm")
    assert subjects(swarm) >= {WORKER, "app_gone", "app_two", "app_db"}
    file = swarm.project / "Pulumi.lab.yaml"
    text = file.read_text()
    file.write_text(text + "\n  : [\n")
    try:
        found = status(swarm)
    finally:
        file.write_text(text)
    assert len(found["warnings"]) == 1
    assert {problem["subject"] for problem in found["problems"]} >= {WORKER, "app_gone", "app_two", "app_db"}


def test_up_repairs_the_manual_changes(swarm):
    output = swarm.make("up").stdout
    assert "HEALTHY" in output, output
    assert set(swarm.ssh(NODE_ADDRESS, "docker node ls --format '{{.Hostname}}'").split()) == {MANAGER, WORKER}
    assert [len(swarm.tasks(f"app_{name}", NODE_ADDRESS)) for name in ("gone", "two", "db", "pinned")] == [1, 2, 1, 1]


def test_up_restores_the_daemon_json_of_the_only_manager(swarm):
    swarm.ssh(NODE_ADDRESS, "echo '{}' >> /etc/docker/daemon.json; systemctl restart docker", check=False)
    found = status(swarm)
    assert found["exit"] == 2
    assert any(p["subject"] == MANAGER and "daemon.json" in p["text"] for p in found["problems"])
    done = swarm.make("up", check=False)
    print(done.stdout, done.stderr)
    assert done.returncode == 0 and "--exclude" not in done.stdout and "EXCLUDE" not in done.stdout
    assert swarm.engine(NODE_ADDRESS)["ControlAvailable"]
    # The refresh could not reach a manager, so this `up` does not know whether app_db stays stopped after the restart.
    until(
        lambda: subjects(swarm) == (set() if swarm.tasks("app_db", NODE_ADDRESS) else {"app_db"}),
        120,
        "`status` agrees with the engine",
    )


def test_a_stack_that_is_down_is_healthy(swarm):
    swarm.exec("proxmox-swarm", "stacks", "down")
    found = status(swarm)
    assert (found["exit"], found["services"], found["stacksDown"]) == (0, [], ["app"])
