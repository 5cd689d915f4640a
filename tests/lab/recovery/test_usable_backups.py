"""Backups that look good are usable, and `status` asks for what is missing. Each test is one step on one node."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from tests.lab.hosts.fleet import Fleet
from tests.lab.project import ADDRESS
from tests.lab.recovery.test_volume_backups import NAS, status
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write
from tests.lab.support import until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

NODES = [MANAGER]
#: Each transaction moves rows between the pages of a file with SQLite's default journal.
WRITER = """
import os, sqlite3, time
db = sqlite3.connect("/data/app.db")
db.execute("CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, key BLOB UNIQUE, body BLOB)")
while True:
    with db:
        db.execute("DELETE FROM t WHERE id IN (SELECT id FROM t WHERE id < (SELECT max(id) - 3000 FROM t) LIMIT 50)")
        db.executemany("INSERT INTO t VALUES (NULL, ?, ?)", [(os.urandom(16), os.urandom(4000)) for _ in range(50)])
    time.sleep(0.2)
"""
SHOP = """
x-idle: &idle {image: "busybox:1.37.0", command: sleep 100000, init: true, deploy: {endpoint_mode: dnsrr}}
services:
  app: {<<: *idle, image: "python:3.14.7-alpine", command: python3 /w.py, volumes: [sqlite:/data, "./w.py:/w.py:ro"]}
  own:
    <<: *idle
    labels: {proxmox-swarm.backup.dump: cat /data/rows, proxmox-swarm.backup.load: cat > /data/rows}
    healthcheck: {test: "true", interval: 2s}
    volumes: [own:/data]
  files: {<<: *idle, volumes: [%s]}
volumes: {sqlite: , own: , files: , disk: {driver_opts: {type: ext4, device: /srv/disk}}}
"""


def declare(swarm, **env):
    host = swarm._lab.bare_hosts["nas"]
    env = {"BACKUP_REPOSITORY": f"sftp:{host['user']}@{NAS}:backups", "BACKUP_SFTP_HOST_KEY": host["hostKey"], **env}
    secrets = {"backup_password": "of the backups", "backup_s3": (swarm.project / "key").read_text()}
    swarm.declare(stacks={"shop": {}, "backup": {"env": env}}, secrets=secrets)


def inside(swarm, service, script):
    return docker(swarm, f"exec -i $(docker ps -qf name={service}) sh <<'END'\n{script}\nEND")


def follow(swarm, text, word):
    """Run the command with this word that a message advises."""
    (command,) = [one for one in re.findall("`([^`]+)`", text) if word in one]
    return swarm.exec("sh", "-c", command).stdout


def about_backups(swarm):
    found = status(swarm)
    problems = {one["subject"]: one["text"] for one in found["problems"] if one["kind"] == "backup"}
    return problems, "\n".join(note for note in found["notes"] if re.search("(?i)backup", note))


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    file = tmp_path_factory.mktemp("disk") / "image"
    subprocess.run(["mkfs.ext4", "-q", file, "32M"], check=True)
    device = subprocess.check_output(["losetup", "--find", "--show", file], text=True).strip()
    yield Path(device).stat().st_rdev
    subprocess.run(["losetup", "--detach", device], check=True)


def test_a_busy_sqlite_file_and_a_block_device_are_saved_and_verified(swarm, disk):
    (server := Fleet(swarm, swarm.project)).add({"nas": NAS})
    subprocess.run(["ssh-keygen", "-q", "-ted25519", "-N", "", "-f", swarm.project / "key"], check=True)
    key, user = (swarm.project / "key.pub").read_text().strip(), server.hosts["nas"]["user"]
    server.ssh("nas", f"echo '{key}' >> ~{user}/.ssh/authorized_keys")
    swarm.ssh(ADDRESS[MANAGER], f"mknod /srv/disk b {os.major(disk)} {os.minor(disk)}")
    write(swarm, "shop", {"compose.yaml": SHOP % "files:/files, disk:/disk", "w.py": WRITER})
    declare(swarm)
    swarm.make("up")
    inside(swarm, "shop_own", "echo 1 > /data/rows")
    inside(swarm, "shop_files", "echo 1 | tee /files/rows /disk/rows")
    containers = docker(swarm, "ps -q")
    assert re.search("shop_sqlite: saved .*pause", cli(swarm, "volumes backup").stdout)
    problems, notes = about_backups(swarm)
    assert not problems and re.findall(r"shop_\w+", notes) == ["shop_own", "shop_own"]
    assert "shop_own: verified" in follow(swarm, notes, "--verify")
    assert about_backups(swarm) == ({}, "")
    verified = cli(swarm, "volumes backup shop_sqlite shop_disk --verify").stdout
    assert re.search("shop_sqlite: verified .* 1 SQLite", verified) and "shop_disk: verified" in verified
    assert docker(swarm, "ps -qf status=running") == containers


def test_a_volume_on_a_block_device_is_restored_onto_that_device(swarm):
    inside(swarm, "shop_files", "echo 2 > /disk/rows; touch /disk/added")
    (kept,) = re.findall(r"shop_disk\.before-restore\S+", cli(swarm, "volumes restore shop_disk").stdout)
    assert inside(swarm, "shop_files", "cat /disk/rows; ls /disk").split() == ["1", "lost+found", "rows"]
    assert "/srv/disk" in inside(swarm, "shop_files", "grep ' /disk ' /proc/mounts")
    assert swarm.ssh(ADDRESS[MANAGER], f"cat /var/lib/docker/volumes/{kept}/_data/rows").strip() == "2"
    assert swarm.steps("--refresh") == {}


def test_a_corrupt_database_is_not_verified(swarm):
    folder = "/var/lib/docker/volumes"
    swarm.ssh(ADDRESS[MANAGER], f"head -c 200000 {folder}/shop_sqlite/_data/app.db > {folder}/shop_files/_data/torn")
    failed = cli(swarm, "volumes backup shop_files --verify", check=False)
    assert failed.returncode and "torn" in failed.stderr and "verified" not in failed.stdout
    inside(swarm, "shop_files", "rm /files/torn")


def test_the_lock_of_a_killed_process_is_named_with_the_command_that_removes_it(swarm, tmp_path):
    image = docker(swarm, "inspect -f '{{.Image}}' $(docker ps -qf name=backup_volumes)")
    copy = "cp -r /root/.ssh /dev/shm/key /run/secrets/backup_password /host/run/other"
    inside(swarm, "backup_volumes", f"mkdir /host/run/other; {copy}; echo $RESTIC_REPOSITORY > /host/run/other/url")
    check = (
        "cp -r /o/.ssh /root; cp /o/key /dev/shm; "
        "export RESTIC_REPOSITORY=$(cat /o/url) RESTIC_PASSWORD_FILE=/o/backup_password; "
        "restic check --read-data --limit-download 100 & "
        'until [ -n "$(restic list locks --no-lock)" ]; do sleep 0.2; done; sleep 1'
    )
    docker(swarm, f"run --rm -h laptop -v /run/other:/o --entrypoint sh {image} -c '{check}'")
    process = swarm.start(
        "proxmox-swarm", "volumes", "backup", "shop_files", "-s", "lab", log=(log := tmp_path / "log")
    )
    try:
        until(lambda: "laptop" in log.read_text(), 180, "the holder's name")
        assert "laptop" in about_backups(swarm)[1]
        follow(swarm, log.read_text().splitlines()[-1], "unlock")
        assert process.wait(180) == 0
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
    assert about_backups(swarm) == ({}, "")


def test_a_new_cluster_offers_the_earlier_backups_until_they_are_restored_or_declined(swarm):
    cli(swarm, "destroy --yes")
    write(swarm, "shop", {"compose.yaml": SHOP % "files:/files"})
    declare(swarm)
    swarm.make("up")
    problems = until(lambda: about_backups(swarm)[0], 120, "the agent's first reading")
    assert list(problems) == ["shop"] and re.search("shop_files, shop_own, shop_sqlite", problems["shop"])
    inside(swarm, "shop_own", "echo a new row > /data/rows")
    inside(swarm, "shop_files", "echo a new and larger file > /files/rows")
    cli(swarm, "volumes backup")
    assert about_backups(swarm)[0] == problems
    follow(swarm, problems["shop"].replace("backup shop ", "backup shop_own "), "--start-fresh")
    problems = about_backups(swarm)[0]
    assert list(problems) == ["shop_files", "shop_sqlite"]
    for text in problems.values():
        follow(swarm, text, "restore")
    assert inside(swarm, "shop_files", "cat /files/rows") == "1"
    assert status(swarm)["health"] == "healthy"


def test_variables_without_effect_are_problems(swarm):
    # The plan refuses such values, so they are set as an earlier release or the Docker CLI would.
    env = "--env-add BACKUP_VOLUMES=shop_files,shop_typo --env-add BACKUP_KEEP=30d --env-add BACKUP_AT=3am"
    docker(swarm, f"service update --quiet {env} backup_volumes")
    until(lambda: len(about_backups(swarm)[0]) == 3, 120, "three problems")
    problems = about_backups(swarm)[0]
    assert "shop_typo" in problems["BACKUP_VOLUMES"] and "3am" in problems["BACKUP_AT"] and "30d" in problems[MANAGER]
    docker(swarm, "service update --quiet --env-add BACKUP_KEEP=--keep-last=3 --env-add BACKUP_AT=03:00 backup_volumes")
    failed = cli(swarm, "volumes backup", check=False)
    assert failed.returncode and "shop_files: saved" in failed.stdout and "shop_typo" in failed.stderr
    assert list(about_backups(swarm)[0]) == ["BACKUP_VOLUMES"]


def test_the_repository_moves_to_another_mount_without_a_manual_step(swarm):
    for folder in ("/srv/first", "/srv/second"):
        swarm.ssh(ADDRESS[MANAGER], f"mkdir {folder}")
        mount = {"BACKUP_MOUNT_TYPE": "none", "BACKUP_MOUNT_OPTIONS": "bind", "BACKUP_MOUNT_DEVICE": folder}
        declare(swarm, BACKUP_REPOSITORY="/repository", **mount)
        swarm.make("up")
    cli(swarm, "volumes backup")
    listed = json.loads(swarm.exec("proxmox-swarm", "volumes", "backup", "--list", "--json").stdout)["backups"]
    assert {one["key"] for one in listed if "before-restore" not in one["key"]} == {
        "shop_files",
        "shop_own",
        "shop_sqlite",
    }
    assert swarm.ssh(ADDRESS[MANAGER], "ls /srv/second/snapshots").strip()
