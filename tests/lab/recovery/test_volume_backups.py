"""An ordinary application is backed up to an SFTP server, and comes back after each kind of loss."""

import json
import os
import re
import signal
import subprocess
import time

import pytest

from tests.lab.hosts.fleet import Fleet
from tests.lab.project import ADDRESS, VM_ID
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write
from tests.lab.support import until

pytestmark = pytest.mark.long

NODES = [MANAGER, WORKER := "docker-infra-1"]
NAS, UPLOADS = "192.168.4.101", "/srv/shop uploads"
SHOP = f"""
x-common: &common
  secrets: [db_password]
  deploy: {{endpoint_mode: dnsrr}}
x-idle: &idle {{<<: *common, image: "busybox:1.37.0", command: sleep 100000, init: true}}
services:
  maria:
    <<: *common
    image: mariadb:11.8.10
    environment:
      MYSQL_ROOT_PASSWORD_FILE: /run/secrets/db_password
      MYSQL_PASSWORD_FILE: /run/secrets/db_password
      MYSQL_USER: shop
      MYSQL_DATABASE: shop
    volumes: [maria:/var/lib/mysql, ./init.sql:/docker-entrypoint-initdb.d/init.sql]
  pg:
    <<: *common
    image: postgres:17
    environment: {{POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}}
    volumes: [pg:/var/lib/postgresql/data, ./init.sql:/docker-entrypoint-initdb.d/init.sql]
  web:
    <<: *idle
    labels: {{proxmox-swarm.backup: pause}}
    volumes: ["{UPLOADS}:/uploads", files:/files, /etc/localtime:/etc/localtime]
  own:
    <<: *idle
    labels: {{proxmox-swarm.backup.dump: cat /data/rows, proxmox-swarm.backup.load: cat > /data/rows}}
    volumes: [own:/data]
volumes: {{maria: , pg: , files: , own: }}
secrets: {{db_password: {{external: true}}}}
"""
#: Both clients log in over the network, with the application's present secret.
CLIENTS = {
    "maria": "MYSQL_PWD=$(cat /run/secrets/db_password) mariadb -N -h maria -u shop shop -e",
    "pg": "PGPASSWORD=$(cat /run/secrets/db_password) psql -qAt -h pg -U shop -c",
}
FILES = [("web", "/uploads/rows"), ("web", "/files/rows"), ("own", "/data/rows")]


def declare(swarm, nodes=None, **env):
    host = swarm._lab.bare_hosts["nas"]
    env |= {"BACKUP_REPOSITORY": f"sftp:{host['user']}@{NAS}:backups", "BACKUP_SFTP_HOST_KEY": host["hostKey"]}
    secrets = {
        "backup_password": "of the backups",
        "backup_s3": (swarm.project / "key").read_text(),
        "db_password": {"generate": 1},
    }
    swarm.declare(stacks={"shop": {}, "backup": {"env": env}}, secrets=secrets, nodes=nodes)


def inside(swarm, node, service, script, check=True):
    return swarm.ssh(
        ADDRESS[node], f"docker exec $(docker ps -qf name=shop_{service}.1) sh -c '{script}'", check
    ).strip()


def add_row(swarm, node, row):
    for name, client in CLIENTS.items():
        until(lambda: inside(swarm, node, name, f'{client} "SELECT 1"', False), 240, name)  # noqa: B023
        inside(swarm, node, name, f'{client} "INSERT INTO orders VALUES ({row})"')
    for service, file in FILES:
        inside(swarm, node, service, f"echo {row} >> {file}")


def assert_rows(swarm, node, *rows):
    found = {file: inside(swarm, node, service, f"cat {file}").split() for service, file in FILES}
    for name, client in CLIENTS.items():
        query = f'{client} "SELECT id FROM orders ORDER BY id"'
        found[name] = until(lambda: inside(swarm, node, name, query, False), 90, name).split()  # noqa: B023
    assert found == {name: [*map(str, rows)] for name in found}


def status(swarm):
    return json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout)


def leftovers(swarm):
    return swarm.ssh(ADDRESS[WORKER], "ls -d /srv/*arriving /var/lib/docker/volumes/*arriving", check=False)


def test_one_setting_backs_up_databases_volumes_and_a_bind_mount(swarm):
    (server := Fleet(swarm, swarm.project)).add({"nas": NAS})
    subprocess.run(["ssh-keygen", "-q", "-ted25519", "-N", "", "-f", swarm.project / "key"], check=True)
    key, user = (swarm.project / "key.pub").read_text().strip(), server.hosts["nas"]["user"]
    server.ssh("nas", f"echo '{key}' >> ~{user}/.ssh/authorized_keys")
    swarm.ssh(ADDRESS[WORKER], f"install -d -o 33 -g 33 -m 750 '{UPLOADS}'")
    write(swarm, "shop", {"compose.yaml": SHOP, "init.sql": "CREATE TABLE orders (id int);\n"})
    declare(swarm)
    swarm.make("up")
    add_row(swarm, WORKER, 1)
    assert status(swarm)["health"] == "healthy"


def test_a_verification_restarts_nothing_and_the_last_backups_are_listed(swarm):
    containers = docker(swarm, "ps -q", WORKER)
    assert cli(swarm, "volumes backup --verify").stdout.count(": verified ") == 5
    assert (docker(swarm, "ps -q", WORKER), leftovers(swarm)) == (containers, "")
    listed = json.loads(swarm.exec("proxmox-swarm", "volumes", "--json").stdout)
    dumps = {
        one["key"]: one["lastBackup"]["dump"] for one in (*listed["volumes"], *listed["paths"]) if one["lastBackup"]
    }
    assert dumps == {"shop_maria": True, "shop_pg": True, "shop_own": True, "shop_files": False, UPLOADS: False}
    assert not [note for note in status(swarm)["notes"] if "backup" in note]
    declare(swarm, nodes={WORKER: {"generation": 2}})
    assert re.search(
        rf"{UPLOADS}: will be deleted.*Last backup: \d+ \w+ ago", cli(swarm, f"plan --allow-data-loss {WORKER}").stdout
    )
    declare(swarm)


def test_a_restore_to_an_earlier_time_keeps_the_present_data(swarm):
    earlier = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    inside(swarm, WORKER, "web", "echo later >> /files/rows; touch /files/added")
    cli(swarm, "volumes backup shop_files")
    databases = docker(swarm, "ps -qf name=shop_maria -f name=shop_pg", WORKER)
    (kept,) = re.findall(
        r"shop_files\.before-restore\S+", cli(swarm, f"volumes restore shop_files --at {earlier}").stdout
    )
    assert inside(swarm, WORKER, "web", "cat /files/rows; ls /files").split() == ["1", "rows"]
    assert swarm.ssh(ADDRESS[WORKER], f"cat /var/lib/docker/volumes/{kept}/_data/rows").split() == ["1", "later"]
    assert docker(swarm, "ps -qf name=shop_maria -f name=shop_pg", WORKER) == databases


def test_a_wrong_password_and_a_full_disk_change_nothing(swarm):
    containers = docker(swarm, "ps -q", WORKER)
    password = "docker exec $(docker ps -qf name=backup_volumes) sh -c 'echo other > /tmp/other; restic key passwd %s'"
    swarm.ssh(ADDRESS[WORKER], password % "--new-password-file /tmp/other")
    failed = cli(swarm, "volumes restore shop", check=False)
    swarm.ssh(ADDRESS[WORKER], password % "-p /tmp/other --new-password-file /run/secrets/backup_password")
    assert failed.returncode and "wrong password" in failed.stderr and "backup_password" in failed.stderr
    swarm.ssh(ADDRESS[WORKER], "cd /var/lib/data; fallocate -l $(($(df --output=avail . | tail -1) - 8000))K filler")
    failed = cli(swarm, "volumes restore shop", check=False)
    swarm.ssh(ADDRESS[WORKER], "rm /var/lib/data/filler")
    assert failed.returncode and re.search(rf"{WORKER} has only [\d.]+ MiB free", failed.stderr)
    assert (docker(swarm, "ps -q", WORKER), leftovers(swarm)) == (containers, "")
    assert_rows(swarm, WORKER, 1)


def test_a_killed_restore_loses_nothing_and_can_be_repeated(swarm, tmp_path):
    inside(swarm, WORKER, "own", "echo present > /data/rows")
    for moment in ("shop_own-run", "shop_own ./0"):  # while the dump is loaded, and while the service is stopped
        process = swarm.start("proxmox-swarm", "volumes", "restore", "shop_own", "-s", "lab", log=tmp_path / "log")
        wait = f"until docker service ls --format '{{{{.Name}}}} {{{{.Replicas}}}}' | grep -q '{moment}'"
        try:
            swarm.ssh(ADDRESS[MANAGER], f"{wait}; do sleep 0.1; done")
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        assert "present" in swarm.ssh(ADDRESS[WORKER], "cat /var/lib/docker/volumes/shop_own*/_data/rows", check=False)
    assert status(swarm)["health"] == "degraded"
    cli(swarm, "volumes restore shop_own")
    assert_rows(swarm, WORKER, 1)
    assert not leftovers(swarm) and "-run-" not in docker(swarm, "service ls")


def test_a_failing_backup_stays_unhealthy_through_a_restart_until_the_suggested_command_succeeds(swarm):
    inside(swarm, WORKER, "own", "mv /data/rows /data/away")
    assert cli(swarm, "volumes backup shop_own", check=False).returncode
    docker(swarm, "service update --force --quiet backup_volumes")
    found = status(swarm)
    assert [(one["kind"], one["subject"]) for one in found["problems"]] == [("backup", "shop_own")]
    assert 'data="shop_own"} 1.0' in swarm.ssh(ADDRESS[WORKER], "cat /run/*.prom")
    inside(swarm, WORKER, "own", "mv /data/away /data/rows")
    swarm.exec("sh", "-c", found["next"].partition("    ")[0])
    assert status(swarm)["health"] == "healthy"


def test_the_schedule_needs_no_workstation(swarm):
    add_row(swarm, WORKER, 2)
    at = time.gmtime(time.time() + 60)
    declare(swarm, BACKUP_AT=time.strftime("%H:%M", at), BACKUP_KEEP="--keep-last 1")
    cli(swarm, "deploy backup")

    def has_one_new_backup_of_each():
        time.sleep(10)
        listed = json.loads(swarm.exec("proxmox-swarm", "volumes", "backup", "--list", "--json").stdout)["backups"]
        return len(listed) == 5 and all(one["time"] > time.strftime("%Y-%m-%dT%H:%M", at) for one in listed)

    until(has_one_new_backup_of_each, 400, "the backups, and the removal of the earlier ones")


def test_one_command_restores_all_data_after_the_node_is_lost(swarm):
    swarm.faults.crash(VM_ID[WORKER])
    until(lambda: "Down" in docker(swarm, "node ls"), 90, "the managers list the node as down")
    found = status(swarm)
    choices = {choice["command"] for one in found["services"] if one["data"] for choice in one["data"]["choices"]}
    assert f"proxmox-swarm volumes restore shop_pg --to {MANAGER}" in " ".join(choices), choices
    cli(swarm, f"volumes restore shop --to {MANAGER}")
    assert_rows(swarm, MANAGER, 1, 2)
    assert inside(swarm, MANAGER, "web", "stat -c %u:%g:%a /uploads") == "33:33:750"
    assert all(service["whole"] for service in status(swarm)["services"])


def test_a_new_cluster_with_new_passwords_gets_the_data_although_it_was_backed_up_empty(swarm):
    password = inside(swarm, MANAGER, "pg", "cat /run/secrets/db_password")
    cli(swarm, "destroy --yes")
    declare(swarm, nodes={WORKER: None}, BACKUP_KEEP="--keep-last 1")
    assert UPLOADS in (failed := swarm.make("up", check=False)).stdout + failed.stderr
    assert inside(swarm, MANAGER, "pg", "cat /run/secrets/db_password") != password
    for name, client in CLIENTS.items():
        until(lambda: inside(swarm, MANAGER, name, f'{client} "SELECT 1"', False), 240, name)  # noqa: B023
    assert cli(swarm, "shell backup_volumes -- sh /usr/local/bin/backup.sh").stdout.count(": saved ") == 2
    cli(swarm, "volumes restore shop")
    assert_rows(swarm, MANAGER, 1, 2)
    assert "HEALTHY" in swarm.make("up").stdout
    assert_rows(swarm, MANAGER, 1, 2)
