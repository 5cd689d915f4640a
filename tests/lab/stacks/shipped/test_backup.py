"""The stack `backup` on two hosts with the same host name, which is the name of neither node. Each test is one step."""

from __future__ import annotations

import json
import re
import shlex

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.shipped.test_postgres import S3, STORE
from tests.lab.support import IMAGE_BUILD_TIMEOUT, ROOT, until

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
    volumes: [data:/data, more:/more]
    deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.role == worker]}}}}
volumes: {{data: , more: }}
"""
GLOBAL = f"""services:
  each:
    image: {BUSYBOX}
    command: sleep 100000
    init: true
    volumes: [/srv/app:/app, /srv/app/inner:/inner, /srv/file:/file]
    deploy: {{mode: global, endpoint_mode: dnsrr, placement: {{constraints: [node.role == worker]}}}}
"""


class Backups:
    def __init__(self, swarm, fleet):
        self.swarm, self.fleet = swarm, fleet

    def up(self, **more):
        env = {"BACKUP_REPOSITORY": f"s3:{S3}/swarm", "BACKUP_VOLUMES": "shop_data", **more}
        stacks = {"store": {"file": "store.json"}, "backup": {"after": ["store"], "env": env}}
        keys = "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n"
        self.swarm.declare(
            nodes={name: self.fleet.entry(name) for name in HOSTS},
            secrets={"backup_password": "of the backups", "backup_s3": keys},
            stacks=stacks | {"shop": {"file": "shop.yaml"}},
        )
        return self.swarm.up()

    def inside(self, node, script, service="backup_volumes"):
        return self.fleet.ssh(node, f"docker exec $(docker ps -qf name={service}.) sh -c {shlex.quote(script)}").strip()

    def snapshots(self):
        return json.loads(self.inside("ida", "restic snapshots --retry-lock 5m --json --quiet"))


@pytest.fixture(scope="module")
def backups(swarm, fleet):
    fleet.add(HOSTS)
    for name in HOSTS:
        fleet.ssh(name, "hostnamectl set-hostname raspberrypi")
    # One engine stores its data elsewhere, as on a Raspberry Pi with an SSD.
    fleet.ssh(
        "ida",
        "systemctl stop docker.socket docker; rm -r /var/lib/docker/volumes; mkdir -p /etc/docker; "
        """echo '{"data-root": "/var/lib/docker/ssd"}' > /etc/docker/daemon.json; systemctl start docker""",
    )
    swarm.run(
        "lab", "images", BUSYBOX, "restic/restic:0.20.0", STORE["services"]["s3"]["image"], timeout=IMAGE_BUILD_TIMEOUT
    )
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


def run(backups, line):
    return backups.swarm.exec("proxmox-swarm", *line.split()).stdout


def test_a_snapshot_of_an_earlier_release_is_restored_on_another_node_and_the_service_uses_it(backups):
    backups.inside("berta", "echo released > /data/mark", "shop_db")
    backups.inside("berta", f"restic backup --host raspberrypi --tag shop_data {DATA}")
    backups.inside("berta", "echo damaged > /data/mark; echo current > /more/mark", "shop_db")
    run(backups, "volumes restore shop_data --to ida")
    assert backups.inside("ida", "cat /data/mark /more/mark", "shop_db").split() == ["released", "current"]
    assert backups.inside("berta", f"cat {DATA}/mark") == "damaged"
    run(backups, "status")
    assert backups.swarm.steps("--refresh") == {}


def test_the_copy_that_was_left_behind_is_not_the_latest_backup(backups):
    for node in ("ida", "berta"):
        backups.inside(node, "BACKUP_KEEP='--keep-last 1' sh /usr/local/bin/backup.sh")
    assert {"laptop", "raspberrypi"} < {one["hostname"] for one in backups.snapshots()}
    backups.inside("ida", "rm /data/mark", "shop_db")
    run(backups, "volumes restore shop_data")
    assert backups.inside("ida", "cat /data/mark", "shop_db") == "released"


def test_moved_data_continues_its_series(backups):
    series = backups.snapshots()[-1]["hostname"]
    run(backups, "volumes move shop_data --to berta")
    assert "berta: shop_data: saved" in run(backups, "volumes backup shop_data")
    assert backups.snapshots()[-1]["hostname"] == series
    assert backups.fleet.ssh("ida", "ls -d /var/lib/docker/volumes /var/lib/docker/ssd/volumes; true").split() == [
        "/var/lib/docker/ssd/volumes"
    ]
    assert {tuple(one["paths"]) for one in backups.snapshots() if one["hostname"] == series} == {(DATA,)}


def test_one_node_of_a_global_service_gets_back_its_own_nested_folders_and_file(backups):
    for node in HOSTS:
        backups.fleet.ssh(node, f"mkdir -p /srv/app/inner; echo {node} | tee /srv/app/a /srv/app/inner/b /srv/file")
    (backups.swarm.project / "shop.yaml").write_text(SHOP.replace("services:\n", GLOBAL))
    backups.up(BACKUP_VOLUMES="/srv/*")
    run(backups, "volumes backup")
    for node in HOSTS:
        backups.inside(node, "echo later | tee /app/a /inner/b /file", "shop_each")
    for path in ("/srv/app", "/srv/file"):
        run(backups, f"volumes restore {path} --from berta")
    found = {node: backups.inside(node, "cat /app/a /inner/b /file", "shop_each").split() for node in HOSTS}
    assert found == {"berta": ["berta"] * 3, "ida": ["later"] * 3}
    assert backups.swarm.steps("--refresh") == {}


def test_a_plan_names_the_container_that_has_a_new_port(backups):
    backups.fleet.ssh("ida", f"docker run -d --init --name old-site -p 8080:80 {BUSYBOX} httpd -f")
    ports = "    ports: [{target: 80, published: 8080, mode: host}]\n"
    (backups.swarm.project / "shop.yaml").write_text(SHOP.replace("services:\n", GLOBAL + ports))
    assert re.search("shop_each.*old-site.*8080/tcp on ida", run(backups, "plan"))


def test_a_shell_that_prints_is_named_as_the_cause(backups):
    backups.fleet.ssh("ida", "echo 'echo Welcome' > /etc/ssh/sshrc")
    for command in ("doctor", "status"):
        done = backups.swarm.exec("proxmox-swarm", command, check=False)
        assert done.returncode == 1 and re.search("ida.*prints text", done.stdout), done.stdout
