"""`plan` detects manual changes and refuses changes that would fail. A renamed node keeps its VM and data."""

import json

import pytest

from tests.lab.project import ADDRESS, VM_ID, Project

pytestmark = [pytest.mark.long, pytest.mark.scenario]

MANAGER, WORKER = "docker-app-1", "docker-infra-2"
BOSS = {"pool": "app", "host": "pve01", "id": VM_ID[MANAGER], "ip": 30}
DB = {"pool": "infra", "host": "pve02", "id": VM_ID[WORKER], "ip": 41, "data": 1}
COMPOSE = """
services:
  db:
    image: busybox:1.37.0
    command: [sleep, "86400"]
    environment: {V: "${V:-1}"}
    stop_grace_period: 1s
    volumes: [data:/data]
    secrets: [token]
    ports: [{target: 80, published: 8085, mode: host}]
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: ["node.hostname == ${NODE}"]}
      update_config: {order: "${ORDER:-start-first}"}
  fill:
    image: busybox:1.37.0
    command: [sleep, "86400"]
    stop_grace_period: 1s
    deploy:
      replicas: ${FILL:-2}
      endpoint_mode: dnsrr
      placement: {constraints: [node.role == worker]}
networks:
  default: {ipam: {config: [{subnet: "${SUBNET:-10.77.0.0/29}"}]}}
volumes: {data: {}}
secrets: {token: {file: ./token}}
"""


class Cluster(Project):
    def declare(self, nodes=None, **env):
        (self.project / "app.yaml").write_text(COMPOSE)
        (self.project / "token").write_text(env.pop("token", "one"))
        stacks = {"app": {"file": "app.yaml", "env": {"NODE": WORKER, **env}}}
        super().declare(proxmox={"protect": None}, nodes=nodes or {WORKER: DB}, stacks=stacks)

    def command(self, *words):
        done = self.exec(*words, check=False)
        print(done.stdout, done.stderr)
        return done

    def plan(self):
        done = self.command("proxmox-swarm", "plan", "--format", "json")
        plan = json.loads(done.stdout)
        assert done.returncode == bool(plan["refused"]) and not plan["not_refreshed"]
        return plan

    def converge(self):
        assert self.command("proxmox-swarm", "up", "--yes").returncode == 0

    def docker(self, words):
        return self.ssh(ADDRESS[MANAGER], f"docker {words}").split()

    def boots(self):
        return [self.ssh(ADDRESS[name], 'cut -d" " -f22 /proc/1/stat') for name in self.names]


@pytest.fixture(scope="module")
def swarm(clusters):
    swarm = clusters.project([MANAGER, WORKER], cls=Cluster)
    swarm.make("up")
    return swarm


def test_plan_shows_a_manual_change_without_writing_the_state(swarm):
    before = swarm.state()["resources"]
    # Uses the last of the subnet's five addresses, which confirms the computed capacity.
    swarm.docker("service scale app_fill=3")
    [change] = swarm.plan()["changes"]
    assert (change["names"], change["fields"]) == (["app_fill"], [{"path": "replicas", "old": "3", "new": "2"}])
    assert swarm.state()["resources"] == before


def test_plain_pulumi_also_refuses_changes_that_would_fail(swarm):
    swarm.declare(token="two", FILL="4")
    done = swarm.command("pulumi", "preview", "--stack", "lab")
    assert done.returncode and all(word in done.stdout for word in ("app_default", "10.77.0.0/29", "stop-first"))


def test_a_subnet_that_overlaps_an_existing_network_is_refused(swarm):
    swarm.docker("network create -d overlay --subnet 10.78.0.0/16 by_hand")
    swarm.declare(SUBNET="10.78.1.0/24")
    [refusal] = swarm.plan()["refused"]
    assert "by_hand" in refusal


def test_changing_the_address_of_the_only_manager_is_refused(swarm):
    swarm.declare({WORKER: DB, MANAGER: {"ip": 35}})
    assert any("192.168.4.35" in refusal for refusal in swarm.plan()["refused"])


def test_renamed_nodes_keep_their_machines_and_data(swarm):
    in_db = "docker exec $(docker ps -qf name=app_db)"
    swarm.ssh(ADDRESS[WORKER], f"{in_db} sh -c 'echo kept >/data/marker'")
    before = swarm.boots(), sorted(swarm.docker("node ls -q"))
    nodes = {
        MANAGER: None,
        WORKER: None,
        "boss": {**BOSS, "renamedFrom": MANAGER},
        "db1": {**DB, "renamedFrom": WORKER},
    }
    swarm.declare(nodes, NODE="db1")
    plan = swarm.plan()
    assert not plan["refused"] and not [change for change in plan["changes"] if change["impact"] in ("data", "down")]
    swarm.converge()
    assert (swarm.boots(), sorted(swarm.docker("node ls -q"))) == before
    assert swarm.docker("node ls --format {{.Hostname}}") == ["boss", "db1"]
    assert swarm.ssh(ADDRESS[WORKER], f"{in_db} cat /data/marker").strip() == "kept"
    assert set(swarm.machines()) == {"boss", "db1", "db1-data"}
    assert " node=db1 " in swarm.configuration(VM_ID[WORKER])["description"]
    swarm.declare({**nodes, "boss": BOSS, "db1": DB}, NODE="db1")
    assert swarm.plan()["changes"] == []
