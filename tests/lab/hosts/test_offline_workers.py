"""A VM as the manager, and bare hosts as workers that are switched off and come back with other addresses."""

from __future__ import annotations

import json

import pytest

from tests.lab.authority import Authority
from tests.lab.project import ADDRESS, Project
from tests.lab.support import IMAGE_BUILD_TIMEOUT, applied_steps, until

pytestmark = pytest.mark.scenario

MANAGER = "docker-app-1"
MANAGER_ADDRESS = ADDRESS[MANAGER]
WORKERS = {"berta": "192.168.4.101", "ida": "192.168.4.102"}
MOVED = {"berta": "192.168.4.111", "ida": "192.168.4.112"}
NEW = "olga"
SYSCTL = "net.core.somaxconn"


def variables(service: str) -> str:
    """A script that prints the environment of a service's running container."""
    return f"docker inspect --format '{{{{.Config.Env}}}}' $(docker ps -qf name=robots_{service})"


class MixedCluster:
    """The project and the current content of its stack file."""

    def __init__(self, fleet, project: Project) -> None:
        self.fleet, self.project = fleet, project
        self.workers = {name: {"mayBeOffline": True, "labels": {"zone": "old"}} for name in WORKERS}
        self.sections: dict = {}

    def declare(self, version: str = "1") -> None:
        body = {"image": "busybox:1.37.0", "command": ["sh", "-c", "hostname; sleep 1d"], "stop_signal": "SIGKILL"}
        body["environment"] = {"VERSION": version}
        services = {
            "everywhere": {**body, "deploy": {"mode": "global", "endpoint_mode": "dnsrr"}},
            "pinned": {
                **body,
                "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.hostname == ida"]}},
            },
        }
        (self.project.project / "robots.yaml").write_text(json.dumps({"services": services}))
        self.project.declare(
            nodes={name: self.fleet.entry(name, by_name=True, **keys) for name, keys in self.workers.items()},
            stacks={"robots": {"file": "robots.yaml"}},
            **self.sections,
        )

    def command(self, *words: str, check: bool = True):
        return self.project.exec("proxmox-swarm", *words, "--stack", "lab", check=check)

    def up(self) -> str:
        done = self.command("up", "--yes")
        print(done.stdout, done.stderr)
        return done.stdout + done.stderr

    def states(self) -> dict[str, str]:
        return {name: node["Status"]["State"] for name, node in self.project.nodes().items()}

    def labels(self, name: str) -> dict[str, str]:
        return self.project.nodes()[name]["Spec"]["Labels"]

    def recorded(self, name: str) -> set[str]:
        resources = self.project.state()["resources"]
        return {r["type"].rpartition(":")[2] for r in resources if r.get("outputs", {}).get("node") == name}

    def switch_off(self, *names: str) -> None:
        for name in names:
            self.fleet.hosts.stop(name, cut=True)
        until(lambda: all(self.states()[name] == "down" for name in names), 90, "the manager lists the workers as down")

    def assert_members(self, *names: str) -> None:
        assert [row[:2] for row in self.project.summary()] == [(name, "Ready") for name in sorted([MANAGER, *names])]


@pytest.fixture(scope="module")
def mixed(fleet, clusters) -> MixedCluster:
    fleet.add({**WORKERS, NEW: "192.168.4.103"})
    fleet.hosts.stop(NEW)
    fleet.site.run("lab", "images", "busybox:1.37.0", timeout=IMAGE_BUILD_TIMEOUT)
    mixed = MixedCluster(fleet, clusters.project([MANAGER]))
    mixed.workers["berta"]["mayBeOffline"] = False
    mixed.workers["ida"]["hooks"] = {"afterJoin": "true", "beforeLeave": "true"}
    mixed.declare()
    mixed.project.make("up")
    mixed.assert_members(*WORKERS)
    return mixed


def test_the_preview_refuses_a_manager_that_may_be_offline(mixed):
    mixed.workers["ida"]["role"] = "manager"
    mixed.declare()
    del mixed.workers["ida"]["role"]
    done = mixed.project.pulumi("preview", "--stack", "lab", check=False)
    assert done.returncode and all(word in done.stdout for word in ("nodes.ida.mayBeOffline", "quorum"))


def test_may_be_offline_can_be_set_on_a_worker_that_is_already_offline(mixed):
    mixed.switch_off(*WORKERS)
    mixed.workers["berta"]["mayBeOffline"] = True
    mixed.declare()
    assert "berta, ida" in mixed.up()
    assert mixed.labels("berta")["proxmox-swarm.may-be-offline"] == "true"


def test_changes_to_offline_workers_are_deferred_without_a_diff_under_plain_pulumi_too(mixed):
    before = mixed.recorded("ida")
    mixed.workers[NEW] = {"mayBeOffline": True}
    mixed.declare()
    assert applied_steps(mixed.project.up().stdout) == {"Undeclared undeclared": "update"}, (
        "only its address is recorded"
    )
    for keys in mixed.workers.values():
        keys["labels"] = {"zone": "new"}
    del mixed.workers["ida"]["hooks"]
    mixed.workers["berta"]["hooks"] = {"afterJoin": "touch /root/hook-ran"}
    mixed.declare()
    assert mixed.project.steps() == {}
    assert applied_steps(mixed.project.up("--refresh", "--expect-no-changes").stdout) == {}
    mixed.project.pulumi("refresh", "--yes", "--skip-preview", "--expect-no-changes", "--stack", "lab")
    assert "berta, ida, olga" in mixed.command("plan").stdout
    assert (mixed.recorded("ida"), mixed.recorded(NEW)) == (before, set())
    assert mixed.labels("ida")["zone"] == "old"


def test_other_nodes_and_services_are_updated_while_workers_are_offline(mixed):
    ca = mixed.project.outputs()["caDigest"]
    mixed.sections = {"os": {"sysctl": {SYSCTL: 4321}}, "cluster": {"rotate": {"ca": 5}}}
    mixed.declare(version="2")
    mixed.up()
    assert "VERSION=2" in mixed.project.ssh(MANAGER_ADDRESS, variables("everywhere"))
    assert mixed.project.outputs()["caDigest"] == ca
    assert mixed.project.steps("--refresh") == {}


def test_status_lists_offline_workers_and_is_healthy(mixed):
    found = json.loads(mixed.command("status", "--json").stdout)
    verdicts = {node["name"]: node["verdict"] for node in found["nodes"]}
    assert verdicts == {MANAGER: "ok", **dict.fromkeys([*WORKERS, NEW], "offline")}
    assert (found["exit"], found["problems"]) == (0, [])


@pytest.mark.parametrize("line", ["drift", "stacks up robots --yes", "volumes", "logs robots", "doctor"])
def test_other_commands_skip_offline_workers_and_succeed(mixed, line):
    done = mixed.command(*line.split())
    assert "ida" in done.stdout + done.stderr


def test_up_applies_deferred_changes_to_workers_that_return_with_new_addresses(mixed):
    ca = mixed.project.outputs()["caDigest"]
    for name, address in MOVED.items():
        mixed.fleet.hosts.start(name, address=address)
    mixed.fleet.hosts.start(NEW)
    mixed.fleet.wait(*WORKERS, NEW)
    mixed.up()
    mixed.assert_members(*WORKERS, NEW)
    for name, address in MOVED.items():
        assert mixed.labels(name)["zone"] == "new"
        assert mixed.fleet.ssh(name, "docker info --format {{.Swarm.NodeAddr}}").strip() == address
        assert mixed.fleet.ssh(name, "cat /proc/sys/net/core/somaxconn") == "4321\n"
    assert mixed.fleet.ssh("berta", "ls /root/hook-ran")
    assert "InSwarm" not in mixed.recorded("ida")
    until(lambda: "VERSION=2" in mixed.fleet.ssh("ida", variables("pinned"), check=False), 60, "the pinned task runs")
    assert mixed.project.outputs()["caDigest"] != ca


def test_an_expired_certificate_and_a_removal_by_the_swarm_are_repaired(mixed):
    root, ssh = Authority(), mixed.fleet.ssh
    key = f"import pathlib; pathlib.Path('ca.key').write_bytes(bytes.fromhex('{root.key_pem().encode().hex()}'))"
    mixed.project.ssh(MANAGER_ADDRESS, f"umask 077; cd /run; printf %s '{root.pem()}' > ca.pem; python3 -c \"{key}\"")
    mixed.project.ssh(
        MANAGER_ADDRESS, "cd /run; docker swarm ca --rotate --quiet --ca-cert ca.pem --ca-key ca.key; rm ca.pem ca.key"
    )
    ids = {name: node["ID"] for name, node in mixed.project.nodes().items()}
    folder = "/var/lib/docker/swarm/certificates"
    for name in WORKERS:
        ssh(name, "systemctl stop docker.socket docker")
    expired = root.expired(mixed.project.outputs()["clusterId"], ids["ida"], ssh("ida", f"cat {folder}/swarm-node.key"))
    ssh("ida", f"printf %s '{expired}' > {folder}/swarm-node.crt")
    mixed.project.ssh(MANAGER_ADDRESS, f"docker node rm --force {ids['berta']}")
    for name in WORKERS:
        ssh(name, "systemctl start docker; docker run -d --name own busybox:1.37.0 sleep infinity")
    assert "not valid after" in ssh("ida", "docker info --format {{.Swarm.Error}}")
    running = "docker inspect --format '{{.State.Running}} {{.State.StartedAt}}' own"
    before = {name: ssh(name, running) for name in WORKERS}
    mixed.up()
    mixed.assert_members(*WORKERS, NEW)
    for name in WORKERS:
        assert mixed.project.nodes()[name]["ID"] != ids[name]
        assert mixed.labels(name)["zone"] == "new"
        assert ssh(name, running) == before[name] and before[name].startswith("true")


def test_a_worker_is_removed_and_the_stack_is_destroyed_while_workers_are_off(mixed):
    mixed.switch_off("berta", NEW)
    del mixed.workers["berta"]
    mixed.declare(version="2")
    mixed.up()
    assert mixed.states() == {MANAGER: "ready", "ida": "ready", NEW: "down"}
    assert mixed.recorded("berta") == set()
    mixed.project.pulumi("destroy", "--yes", "--skip-preview", "--stack", "lab")
    assert mixed.project.machines() == {}
