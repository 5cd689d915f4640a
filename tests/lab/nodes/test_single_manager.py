"""One host with one manager, protected and with its disks in files: first alone and without a data disk, then with a worker.

After every step the engine must report the same swarm: its id, CA, nodes, services, secrets and configs.
"""

from __future__ import annotations

import hashlib
import json
import time
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab, image
from proxmox_swarm.lab.image import links
from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import LabShell, assert_healthy, kill, task_runs, until

MANAGER, WORKER = "docker-app-1", "docker-infra-1"
NODE_ADDRESS = ADDRESS[MANAGER]
#: A secret and a config that no setting declares: only the swarm's own state can bring them back.
CREATE_MANUALLY = """
printf correct-horse | docker secret create by-hand - && printf blue | docker config create by-hand -
docker service create --quiet --no-resolve-image --name by-hand --stop-signal KILL --secret by-hand --config by-hand \
  --constraint node.role==manager --mount source=files,target=/files busybox:1.37.0 sleep 100000
"""
SERVICE = {"image": "busybox:1.37.0", "command": "sleep 100000", "stop_signal": "KILL", "deploy": {"mode": "global"}}
#: Growing a mounted ext4 requires CAP_SYS_RESOURCE, which a lab may lack.
AS_XFS = """
set -e; disk=$(findmnt -no SOURCE /var/lib/data); uuid=$(blkid -s UUID -o value $disk)
systemctl stop docker.socket docker; systemctl stop var-lib-data.mount
mkfs.xfs -q -f -m uuid=$uuid $disk; systemctl start var-lib-data.mount; mkdir /var/lib/data/docker-volumes
systemctl start docker.socket docker
"""
IDENTITY = """
docker info --format '{{.Swarm.Cluster.ID}} {{.Swarm.NodeID}}'; docker swarm ca; docker swarm join-token -q worker
for kind in node service secret config; do docker $kind ls -q | sort; done
"""


class SingleManager(Project):
    """A project whose changes accumulate."""

    def __init__(self, lab: Path, project: Path) -> None:
        super().__init__(lab, project, [MANAGER])
        (project / "shop.json").write_text(json.dumps({"services": {"web": SERVICE}}))
        self.manager: dict[str, Any] = {"boot": 10}
        self.other_settings: dict[str, Any] = {
            "proxmox": {"protect": True, "hosts": {"pve01": {"datastore": "local"}}},
            "stacks": {"shop": {"file": "shop.json"}},
        }
        self.change()

    def change(self, **manager: Any) -> None:
        self.manager |= manager
        worker = {WORKER: {"data": 0}} if WORKER in self.names else {}
        self.declare(**self.other_settings, nodes={MANAGER: self.manager, **worker})

    def rebuild(self) -> None:
        self.change(generation=self.manager.get("generation", 1) + 1)

    def identity(self) -> str:
        return self.ssh(NODE_ADDRESS, IDENTITY)

    def engine_id(self) -> str:
        """The engine's own id, which is on the boot disk."""
        return self.ssh(NODE_ADDRESS, "docker info --format '{{.ID}}'")

    def boot(self) -> str:
        return self.ssh(NODE_ADDRESS, "cat /proc/sys/kernel/random/boot_id; systemctl show -p InvocationID docker")

    def in_task(self, script: str) -> str:
        """Wait for the container of the manually created service, and run a script in it."""
        find = "docker ps -q -f name=by-hand"
        container = until(lambda: self.ssh(NODE_ADDRESS, find).strip(), 90, "a container of by-hand")
        return self.ssh(NODE_ADDRESS, f"docker exec {container} sh -c '{script}'")

    def assert_same(self, identity: str) -> None:
        assert_healthy(self, managers=1)
        assert self.identity() == identity
        assert self.in_task("cat /run/secrets/by-hand /by-hand") == "correct-horseblue"

    def saved(self) -> dict[str, Any]:
        """Return the outputs of the SavedState resource, which holds a copy of the swarm's state."""
        return next(r["outputs"] for r in self.state()["resources"] if r["type"].endswith(":SavedState"))


@pytest.fixture(scope="module")
def swarm(site: LabShell, clusters: ClusterFactory) -> SingleManager:
    project = clusters.project(cls=SingleManager)
    site.run("lab", "up")
    project.allow("local", "images", "import", "iso", "snippets")
    project.make("up")
    project.ssh(NODE_ADDRESS, CREATE_MANUALLY)
    return project


def test_a_rebuild_without_a_data_disk_keeps_the_swarm_and_names_the_lost_volume(swarm: SingleManager) -> None:
    identity, engine_id = swarm.identity(), swarm.engine_id()
    swarm.rebuild()
    shown, _ = swarm.preview()
    assert f"volume files: deleted on {MANAGER}" in shown, shown

    swarm.up()

    assert swarm.engine_id() != engine_id
    swarm.assert_same(identity)
    assert "ciphertext" in swarm.saved()["copy"]
    assert swarm.steps() == {}


def test_a_new_address_is_refused_before_anything_changes(swarm: SingleManager) -> None:
    boot = swarm.boot()
    swarm.change(ip=35)
    preview = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert preview.returncode != 0
    for output in (preview.stdout + preview.stderr, swarm.refused()):
        assert "only manager" in output and "192.168.4.35" in output, output
    assert swarm.boot() == boot
    swarm.change(ip=30)


def test_a_worker_and_a_data_disk_are_added(swarm: SingleManager) -> None:
    swarm.names.append(WORKER)
    swarm.change(data=1)
    swarm.make("up")
    assert_healthy(swarm, managers=1)


def test_the_data_disk_grows_without_a_restart(swarm: SingleManager) -> None:
    swarm.ssh(NODE_ADDRESS, AS_XFS)
    swarm.in_task("echo kept > /files/file")
    boot = swarm.boot()
    swarm.other_settings["cluster"] = {"autolock": True}  # for the steps that follow
    swarm.change(data=2)
    swarm.up()
    assert int(swarm.in_task("df -m /files").split()[-5]) > 1500
    assert swarm.boot() == boot


def test_a_rebuild_that_is_killed_without_a_vm_is_finished_by_the_next_up(swarm: SingleManager, tmp_path: Path) -> None:
    identity, engine_id = swarm.identity(), swarm.engine_id()
    on_worker = swarm.ssh(ADDRESS[WORKER], "docker ps -q")
    swarm.rebuild()
    swarm.faults.add("slow", task="qmcreate", seconds=5, count=1)
    log = tmp_path / "up.log"
    up = swarm.start("make", "--silent", "up", log=log)
    while not task_runs(swarm, "qmcreate"):
        assert up.poll() is None, log.read_text()
        time.sleep(0.2)
    kill(swarm, up.pid, whole_group=True)
    up.wait(timeout=60)

    swarm.make("up")

    assert swarm.engine_id() != engine_id
    swarm.assert_same(identity)
    assert swarm.in_task("cat /files/file") == "kept\n"
    assert swarm.ssh(ADDRESS[WORKER], "docker ps -q") == on_worker != ""
    assert "ENCRYPTED" in swarm.ssh(NODE_ADDRESS, "head -1 /var/lib/docker/swarm/certificates/swarm-node.key")


def test_a_manager_that_is_off_is_not_rebuilt(swarm: SingleManager) -> None:
    swarm.power_off(VM_ID[MANAGER])
    until(lambda: swarm.machines()[MANAGER] == "stopped", 90, f"{MANAGER} off")
    swarm.rebuild()
    assert f"proxmox-swarm start {MANAGER}" in swarm.refused()
    assert swarm.machines()[MANAGER] == "stopped"
    swarm.change(generation=swarm.manager["generation"] - 1)


def test_up_starts_and_unlocks_the_manager_with_more_memory_in_one_boot(swarm: SingleManager) -> None:
    def starts() -> int:
        return sum(e.get("event") == "task-start" and e["type"] == "qmstart" for e in Lab(swarm.folder).record())

    before = starts()
    swarm.change(memory=1.25)
    swarm.make("up")
    assert starts() == before + 1
    assert_healthy(swarm, managers=1)
    assert next(m for m in swarm.resources() if m["name"] == MANAGER)["maxmem"] == 1280 << 20


def test_resizing_the_running_manager_keeps_the_swarm(swarm: SingleManager) -> None:
    """Its cold start also shows that the refused rebuild has left its first-boot file in place."""
    identity = swarm.identity()
    swarm.change(cpu=2)
    swarm.up()
    until(lambda: next(m for m in swarm.resources() if m["name"] == MANAGER)["maxcpu"] == 2, 30, "two processors")
    swarm.assert_same(identity)


def test_a_failed_rebuild_from_a_new_image_is_finished_by_plain_pulumi(
    swarm: SingleManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    identity, engine_id = swarm.identity(), swarm.engine_id()
    original, other = image.ensure(print), swarm.folder / "other.raw"
    swarm.run("cp", "--sparse=always", str(original.path), str(other))
    swarm.run("e2label", str(other), "other")
    with other.open("rb") as file:
        digest = hashlib.file_digest(file, "sha512").hexdigest()
    monkeypatch.setattr(links, "select_image", lambda *_: image.Image(other, digest, original.size_gib))
    lab = Lab(swarm.folder)
    lab.up()
    swarm.other_settings["proxmox"] |= json.loads(lab.paths.settings.read_text().partition("\n")[2])["proxmox"]
    swarm.change()
    swarm.faults.add("fail", task="qmcreate", count=99)
    swarm.refused()
    assert MANAGER not in swarm.machines()
    swarm.faults.clear()

    swarm.up()

    assert swarm.engine_id() != engine_id
    assert_healthy(swarm, managers=1)
    assert len(set(identity.splitlines()) - set(swarm.identity().splitlines())) == 1  # the worker is a new node
    assert swarm.in_task("cat /run/secrets/by-hand /files/file") == "correct-horsekept\n"
    assert swarm.steps() == {}


def test_a_deleted_vm_is_restored_from_a_backup(swarm: SingleManager, tmp_path: Path) -> None:
    identity, backup = swarm.identity(), str(tmp_path / "swarm.backup")
    swarm.exec("proxmox-swarm", "backup", "--to", backup, "--allow-quorum-loss")
    swarm.ssh(NODE_ADDRESS, "sync")
    swarm.destroy_machine(VM_ID[MANAGER])
    failed = swarm.make("up", check=False)
    assert failed.returncode != 0 and "disaster-recovery#all-managers-lost" in failed.stdout, failed.stdout
    assert f"restore BACKUP --node {MANAGER}" in swarm.exec("proxmox-swarm", "status", check=False).stdout

    swarm.exec("proxmox-swarm", "restore", backup, "--node", MANAGER, "--yes")
    swarm.make("up")

    swarm.assert_same(identity)
    assert swarm.in_task("cat /files/file") == "kept\n"


def test_the_swarm_moves_to_another_address_through_a_second_manager(swarm: SingleManager) -> None:
    query = "docker info --format '{{.Swarm.Cluster.ID}}'; docker secret ls -q"
    before = swarm.ssh(NODE_ADDRESS, query)
    successor = {"data": 0, "role": "manager"}
    swarm.declare(
        **swarm.other_settings, guards={"evenManagers": True}, nodes={MANAGER: swarm.manager, WORKER: successor}
    )
    swarm.make("up")
    swarm.exec("proxmox-swarm", "volumes", "move", "files", "--to", WORKER, "--stack", "lab")
    swarm.declare(**swarm.other_settings, nodes={MANAGER: None, WORKER: successor})
    swarm.exec("proxmox-swarm", "up", "--yes", "--remove", MANAGER)
    assert_healthy(swarm, [WORKER], managers=1, address=ADDRESS[WORKER])
    assert swarm.ssh(ADDRESS[WORKER], query) == before
    assert swarm.steps() == {}
