"""The life of a cluster with the default settings, from the first `up` to `destroy`. Each test is one step."""

import json
import time

import pytest

from proxmox_swarm import __version__
from tests.lab.leaks import leaks
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import applied_steps, assert_healthy, kill, pending, until, user_labels
from tests.lab.watch import QuorumWatch

pytestmark = [pytest.mark.end_to_end, pytest.mark.scenario]

#: FIRST initializes the swarm. DATA has a data disk and is on the same host, so the two can swap roles.
FIRST, SECOND, SURVIVOR = MANAGERS
DATA, ADDED = "docker-infra-1", "swarmpit-mgmt"
MANAGER = ADDRESS[SURVIVOR]
FILE = "$(docker volume inspect -f '{{.Mountpoint}}' kept)/file"


class Cluster(Project):
    """A project whose changes accumulate from step to step."""

    def __init__(self, lab, project):
        super().__init__(lab, project, [*MANAGERS, DATA])
        self.settings = {"proxmox": {"protect": None}, "nodes": {}}
        self.change()

    def change(self, node=None, **keys):
        (self.settings["nodes"].setdefault(node, {}) if node else self.settings).update(keys)
        self.declare(**self.settings)

    def on_manager(self, script):
        return self.ssh(MANAGER, script).strip()

    def node_ids(self):
        return {name: node["ID"] for name, node in self.nodes(MANAGER).items()}

    def assert_healthy(self):
        assert_healthy(self, address=MANAGER)

    def drained_since(self, start):
        """The nodes that the engine saw set to drain."""
        events = self.on_manager(f"docker events --since {start:.0f} --until 0s --filter type=node --format json")
        changes = [json.loads(line)["Actor"]["Attributes"] for line in events.splitlines()]
        return {change["name"] for change in changes if change.get("availability.new") == "drain"}


@pytest.fixture(scope="module")
def cluster(clusters):
    return clusters.project(cls=Cluster)


def test_first_up(cluster):
    cluster.make("up")

    cluster.assert_healthy()
    outputs = cluster.outputs()
    assert outputs["clusterId"] == cluster.engine(MANAGER)["Cluster"]["ID"]
    assert {node["name"]: node["id"] for node in outputs["nodes"]} == cluster.node_ids()
    assert user_labels(cluster.nodes()[DATA]["Spec"]) == {"storage": "ssd"}
    assert cluster.machines() == {**dict.fromkeys(cluster.names, "running"), f"{DATA}-data": "stopped"}
    cluster.run("proxmox-swarm", "status")
    written_by = [resource.get("outputs", {}).get("writtenBy") for resource in cluster.state()["resources"]]
    assert {"version": __version__, "format": 1} in written_by

    cluster.add_image()
    cluster.on_manager(
        "docker service create --quiet --detach --no-resolve-image --mode global --stop-signal KILL --name web sleeper"
    )
    until(lambda: len(cluster.tasks("web", MANAGER)) == len(cluster.names), 60, "a task on every node")


def test_second_up_is_empty(cluster):
    tasks = cluster.tasks("web", MANAGER)
    cluster.up("--refresh", "--expect-no-changes")
    assert cluster.tasks("web", MANAGER) == tasks


def test_label_and_token_rotation_by_plain_pulumi(cluster):
    tokens = {role: cluster.on_manager(f"docker swarm join-token -q {role}") for role in ("worker", "manager")}
    cluster.change(DATA, labels={"rack": "2"})
    cluster.change(cluster={"rotate": {"worker": 2}})

    previewed = cluster.steps()
    assert applied_steps(cluster.up().stdout) == previewed
    assert {f"Member {DATA}", "TokenRotation worker-token"} <= set(previewed)
    assert set(previewed.values()) == {"update"}

    assert user_labels(cluster.nodes()[DATA]["Spec"]) == {"storage": "ssd", "rack": "2"}
    assert cluster.on_manager("docker swarm join-token -q worker") != tokens["worker"]
    assert cluster.on_manager("docker swarm join-token -q manager") == tokens["manager"]


def test_drift_is_repaired(cluster):
    daemon = cluster.ssh(ADDRESS[DATA], "cat /etc/docker/daemon.json")
    cluster.ssh(ADDRESS[DATA], "echo '{}' > /etc/docker/daemon.json")
    cluster.on_manager(f"docker node update --label-add rack=9 --availability pause {DATA}")

    result = json.loads(cluster.run("proxmox-swarm", "up", "--json").stdout)

    assert {node["name"]: node["id"] for node in result["status"]["nodes"]} == cluster.node_ids()
    assert cluster.ssh(ADDRESS[DATA], "cat /etc/docker/daemon.json") == daemon
    assert cluster.nodes()[DATA]["Spec"]["Labels"]["rack"] == "2"
    cluster.assert_healthy()


def test_a_manager_and_a_worker_swap_roles(cluster):
    ids = cluster.node_ids()
    cluster.change(FIRST, role="worker")
    cluster.change(DATA, role="manager")

    with QuorumWatch(cluster, [SECOND, SURVIVOR]) as watch:
        cluster.up()
    assert min(moment.in_raft for moment in watch.moments() if moment.in_raft) == 3, "promote first, then demote"

    cluster.assert_healthy()
    assert [cluster.engine(ADDRESS[name])["ControlAvailable"] for name in (FIRST, DATA)] == [False, True]
    assert cluster.node_ids() == ids


def test_a_rebuild_keeps_the_data_disk(cluster):
    ids, start = cluster.node_ids(), time.time()
    cluster.ssh(ADDRESS[DATA], f"docker volume create kept && echo data > {FILE} && touch /root/old && sync")
    cluster.change(DATA, generation=2)

    cluster.make("up")

    cluster.assert_healthy()
    assert cluster.drained_since(start) == {DATA}
    assert {name for name, found in cluster.node_ids().items() if found != ids[name]} == {DATA}
    assert cluster.ssh(ADDRESS[DATA], f"test ! -e /root/old && cat {FILE}") == "data\n"


def test_a_killed_up_is_resumed(cluster, tmp_path):
    cluster.names.append(ADDED)
    cluster.change()
    log = tmp_path / "up.log"
    up = cluster.start("make", "--silent", "up", log=log)
    while not pending(cluster, "swarm:Member", ADDED):
        assert up.poll() is None, log.read_text()
        time.sleep(0.02)
    kill(cluster, up.pid, whole_group=True)
    assert up.wait(timeout=60) != 0

    cluster.make("up")

    cluster.assert_healthy()
    assert {node["name"]: node["id"] for node in cluster.outputs()["nodes"]} == cluster.node_ids()


def test_a_protected_node_is_removed_only_by_name(cluster):
    start = time.time()
    cluster.names.remove(ADDED)
    cluster.change()

    assert cluster.pulumi("up", "--yes", "--stack", "lab", check=False).returncode != 0
    refused = cluster.run("proxmox-swarm", "up", check=False)
    assert refused.returncode != 0 and f"--remove {ADDED}" in refused.stderr, refused.stderr
    assert cluster.nodes(MANAGER)[ADDED]["Status"]["State"] == "ready"

    output = cluster.run("proxmox-swarm", "up", "--remove", ADDED).stdout

    removed = [line.split()[1:3] for line in output.splitlines() if line.startswith("removed")]
    assert {kind for kind, name in removed if name.rstrip(":") == ADDED} == {"node", "VM"}, output
    assert ADDRESS[ADDED] not in (cluster.folder / "known_hosts").read_text().split()
    cluster.assert_healthy()
    assert cluster.drained_since(start) == {ADDED}
    assert ADDED not in cluster.machines()


def test_backup(cluster, tmp_path):
    file = tmp_path / "swarm.backup"
    cluster.exec("proxmox-swarm", "backup", "--to", str(file))

    manifest = json.loads(cluster.run("tar", "-xOf", str(file), "manifest.json").stdout)
    assert manifest["cluster_id"] == cluster.engine(MANAGER)["Cluster"]["ID"]
    assert file.stat().st_mode & 0o777 == 0o600
    cluster.assert_healthy()


def test_recover_after_losing_two_managers(cluster, tmp_path):
    identity = "docker info --format '{{.Swarm.Cluster.ID}}' && docker service ls -q"
    before = cluster.on_manager(identity)
    recover = ("proxmox-swarm", "recover", "--yes", "--to", str(tmp_path / "survivor.backup"))
    cluster.destroy_machine(VM_ID[SECOND])
    assert cluster.exec(*recover, check=False).returncode != 0, "two of three managers are a quorum"
    cluster.destroy_machine(VM_ID[DATA])
    until(lambda: cluster.engine(MANAGER)["Error"], 60, "the survivor notices the loss")

    cluster.exec(*recover)
    assert cluster.engine(MANAGER)["Managers"] == 1
    cluster.make("up")

    cluster.assert_healthy()
    assert cluster.on_manager(identity) == before
    assert cluster.ssh(ADDRESS[DATA], f"cat {FILE}") == "data\n"


def test_the_state_holds_no_plaintext_secret(cluster):
    files = [file for file in (cluster.folder / "state").rglob("*") if file.is_file()]
    newest = sorted(files, key=lambda file: file.stat().st_mtime)[-10:]
    assert len(newest) == 10
    assert {file.name: found for file in newest if (found := leaks(file.read_bytes()))} == {}
    decrypted = cluster.pulumi("stack", "export", "--show-secrets", "--stack", "lab").stdout
    assert "PRIVATE KEY" in decrypted and "SWMTKN-1-" not in decrypted, "host keys are kept, join tokens never"


def test_destroy_leaves_nothing(cluster):
    assert cluster.exec("proxmox-swarm", "destroy", "--yes", check=False).returncode != 0, "the stack is protected"
    cluster.assert_healthy()

    cluster.exec("proxmox-swarm", "destroy", "--confirm", "lab")

    assert cluster.machines() == {}
    assert cluster.stored() == []
    assert not cluster.state().get("resources")
