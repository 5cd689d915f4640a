"""The stack `backup` on two hosts with the same host name, which is the name of neither node. Each test is one step."""

from __future__ import annotations

import json
import shlex

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.shipped.test_postgres import S3, STORE
from tests.lab.support import IMAGES, ROOT, until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

(MANAGER,) = NODES = ("docker-app-1",)
HOSTS = {"berta": "192.168.4.101", "ida": "192.168.4.102"}
BUSYBOX = "busybox:1.37.0"
DATA = "/volumes/shop_data/_data"
SHOP = f"""
services:
  db:
    image: {BUSYBOX}
    command: sleep 100000
    stop_grace_period: 1s
    volumes: [data:/data]
    deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.role == worker]}}}}
volumes: {{data: {{}}}}
"""


class Backups:
    def __init__(self, swarm, fleet):
        self.swarm, self.fleet = swarm, fleet

    def up(self, shop=True, check=True, **more):
        env = {"BACKUP_REPOSITORY": f"s3:{S3}/swarm", "BACKUP_VOLUMES": "shop_data", **more}
        stacks = {"store": {"file": "store.json"}, "backup": {"after": ["store"], "env": env}}
        keys = "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n"
        self.swarm.declare(
            nodes={name: self.fleet.entry(name) for name in HOSTS},
            secrets={"backup_password": "of the backups", "backup_s3": keys},
            stacks=stacks | ({"shop": {"file": "shop.yaml"}} if shop else {}),
        )
        return self.swarm.up(check=check)

    def inside(self, node, script, service="backup_volumes"):
        return self.fleet.ssh(node, f"docker exec $(docker ps -qf name={service}.) sh -c {shlex.quote(script)}").strip()

    def snapshots(self):
        return json.loads(self.inside("ida", "restic snapshots --retry-lock 5m --json --quiet"))


@pytest.fixture(scope="module")
def backups(swarm, fleet):
    fleet.add(HOSTS)
    for name in HOSTS:
        fleet.ssh(name, "hostnamectl set-hostname raspberrypi")
    swarm.run("lab", "images", BUSYBOX, "restic/restic:0.20.0", STORE["services"]["s3"]["image"], timeout=IMAGES)
    (swarm.project / "store.json").write_text(json.dumps(STORE))
    (swarm.project / "shop.yaml").write_text(SHOP)
    found = Backups(swarm, fleet)
    found.up()
    logs = "docker service logs backup_volumes 2>&1"
    until(lambda: swarm.ssh(ADDRESS[MANAGER], logs).count("next run at") == 3, 300, "the first run on every node")
    return found


def test_the_servers_of_postgres_and_seaweedfs_find_their_node_by_its_address(backups):
    script = shlex.quote((ROOT / "stacks/common/node.sh").read_text())
    env = f"-e NODE_HOSTNAME=raspberrypi -e 'NODES=raspberrypi=192.168.4.10 berta={HOSTS['berta']} ida={HOSTS['ida']}'"
    for name, address in HOSTS.items():
        found = backups.fleet.ssh(name, f"docker run --rm --network host {env} {BUSYBOX} sh -c {script}")
        assert found.strip() == f"{name}={address}"


def test_a_node_does_not_remove_the_lock_of_another_node(backups):
    hold = "(until [ -e /tmp/end ]; do sleep 1; done; echo) | restic backup --stdin --host laptop --tag other"
    backups.inside("berta", f"({hold}) >/dev/null 2>&1 &")
    try:
        locks = until(lambda: backups.inside("ida", "restic list locks --no-lock"), 60, "the lock")
        assert backups.inside("ida", "restic unlock --quiet; restic list locks --no-lock") == locks
    finally:
        backups.inside("berta", "touch /tmp/end")


def test_retention_covers_the_snapshots_of_an_earlier_release_and_of_an_earlier_machine(backups):
    backups.inside("berta", "echo saved > /data/mark", "shop_db")
    for host in ("raspberrypi", "raspberrypi@earlier"):
        backups.inside("berta", f"restic backup --host {host} --tag shop_data {DATA}")
    backups.inside("berta", "BACKUP_KEEP='--keep-last 1' sh /usr/local/bin/backup.sh")
    node_id = backups.fleet.ssh("berta", "docker info -f '{{.Swarm.NodeID}}'").strip()
    assert [one["hostname"] for one in backups.snapshots()] == ["laptop", f"raspberrypi@{node_id}"]


def test_a_snapshot_of_an_earlier_release_is_restored_on_another_node_and_the_service_uses_it(backups):
    backups.inside("berta", "echo released > /data/mark", "shop_db")
    backups.inside("berta", f"restic backup --host raspberrypi --tag shop_data {DATA}")
    backups.inside("berta", "echo damaged > /data/mark", "shop_db")
    backups.up(shop=False)
    backups.up(shop=False, RESTORE="1", RESTORE_VOLUME="shop_data", RESTORE_NODE="ida")
    backups.swarm.exec("proxmox-swarm", "volumes", "move", "shop_data", "--to", "ida", "--existing")
    backups.up()
    assert backups.inside("ida", "cat /data/mark", "shop_db") == "released"
    assert backups.inside("berta", f"cat {DATA}/mark") == "damaged"
    backups.swarm.exec("proxmox-swarm", "status")


def test_the_latest_snapshot_is_not_restored_while_an_old_copy_is_backed_up_too(backups):
    for node in ("ida", "berta"):
        backups.inside(node, "sh /usr/local/bin/backup.sh")
    restore = {"RESTORE": "1", "RESTORE_VOLUME": "shop_data", "RESTORE_NODE": "ida"}
    backups.inside("ida", "rm /data/mark", "shop_db")
    refused = backups.up(check=False, **restore)
    good = backups.snapshots()[-2]["short_id"]
    assert refused.returncode != 0 and "RESTORE_SNAPSHOT" in refused.stdout and good in refused.stdout
    assert backups.inside("ida", "ls /data", "shop_db") == ""
    backups.up(**restore, RESTORE_SNAPSHOT=good)
    assert backups.inside("ida", "cat /data/mark", "shop_db") == "released"
