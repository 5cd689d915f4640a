"""Moves and restores from a workstation behind a VPN, between nodes whose firewalls are on. The link also fails."""

import json
import shlex

import pytest

from tests.lab.link import MIB, remote_project
from tests.lab.project import ADDRESS
from tests.lab.stacks.shipped.test_postgres import S3, STORE
from tests.lab.support import until

pytestmark = pytest.mark.long

MANAGER, WORKER = NODES = ["docker-app-1", "docker-infra-1"]
BUSYBOX, POSTGRES = "busybox:1.37.0", "postgres:17"
SHOP = f"""
services:
  db:
    image: {POSTGRES}
    environment: {{POSTGRES_USER: shop, POSTGRES_PASSWORD: of-shop}}
    volumes: [db:/var/lib/postgresql/data]
    deploy: {{endpoint_mode: dnsrr}}
  files:
    image: {BUSYBOX}
    command: sleep 100000
    init: true
    volumes: [files:/files]
    deploy: {{endpoint_mode: dnsrr}}
volumes: {{db: , files: }}
"""
ROWS = "200000"
#: Pauses the first archive in its middle, so that a fault meets a running copy.
SLOW_TAR = """#!/bin/sh
[ "$1" = --create ] && rm /tmp/pause 2>/dev/null || exec /bin/tar "$@"
/bin/tar "$@" | { dd bs=1M count=5 iflag=fullblock status=none; touch /tmp/paused; sleep 15; rm /tmp/paused; cat; }
"""
LEFT_OVER = """
ls /var/lib/docker/volumes | grep arriving; ss -Htan '( sport >= :7950 and sport <= :7957 )' | grep -v TIME-WAIT
ps -eo args | grep -E '^(python3 -I -S|/bin/tar|tar|restic (restore|dump))'
docker ps --format '{{.Names}}' | grep -- -run-; true
"""
FAULTS = pytest.mark.parametrize("fault", ["reset", "blackhole"])


@pytest.fixture(scope="module")
def shop(site, tmp_path_factory):
    with remote_project(site.folder, tmp_path_factory.mktemp("remote") / "project", NODES) as swarm:
        swarm.images(BUSYBOX, POSTGRES, "restic/restic:0.20.0", STORE["services"]["s3"]["image"])
        (swarm.project / "store.json").write_text(json.dumps(STORE))
        (swarm.project / "shop.yaml").write_text(SHOP)
        backup = {"after": ["store"], "env": {"BACKUP_REPOSITORY": f"s3:{S3}/swarm", "BACKUP_VOLUMES": "shop_*"}}
        keys = "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n"
        swarm.declare(
            stacks={"store": {"file": "store.json"}, "backup": backup, "shop": {"file": "shop.yaml"}},
            secrets={"backup_password": "of the backups", "backup_s3": keys},
            os={"firewall": {"allow": [{"ports": [9000]}]}},
        )
        swarm.cli("up --yes")
        until(lambda: query(swarm, "SELECT 1"), 300, "the database")
        query(swarm, f"CREATE TABLE orders AS SELECT generate_series(1, {ROWS})")
        swarm.link.shape()
        yield swarm


def home(swarm, service):
    (node,) = swarm.tasks(f"--filter desired-state=running shop_{service}", ADDRESS[MANAGER]).values()
    return node


def other(node):
    return WORKER if node == MANAGER else MANAGER


def inside(swarm, service, script):
    line = f"docker exec $(docker ps -qf name=shop_{service}.1) sh -c {shlex.quote(script)}"
    return swarm.ssh(ADDRESS[home(swarm, service)], line, False).strip()


def query(swarm, statement):
    return inside(swarm, "db", f"PGPASSWORD=of-shop psql -qAt -h 127.0.0.2 -U shop -c {shlex.quote(statement)}")


def assert_whole(swarm):
    assert until(lambda: query(swarm, "SELECT count(*) FROM orders"), 120, "the database") == ROWS
    assert [swarm.ssh(ADDRESS[node], LEFT_OVER) for node in NODES] == ["", ""]
    assert "-run-" not in swarm.ssh(ADDRESS[MANAGER], "docker service ls")


def survives(swarm, line, fault, node, test):
    """Run a command, and break the link as soon as the shell command ``test`` prints something on the node."""
    done = swarm.interrupted(line, getattr(swarm.link, fault), lambda: swarm.ssh(ADDRESS[node], f"{test}; true"))
    assert done.returncode == 0, done.stdout
    assert_whole(swarm)


def test_a_gibibyte_moves_without_crossing_the_workstations_link(shop):
    to = other(home(shop, "files"))
    digest = inside(shop, "files", "head -c 1073741824 /dev/urandom | tee /files/big | md5sum")
    with shop.link.counting() as traffic:
        shop.cli(f"volumes move shop_files --to {to}")
    print(traffic)
    assert traffic.total < 5 * MIB
    assert (home(shop, "files"), inside(shop, "files", "md5sum </files/big")) == (to, digest)
    assert_whole(shop)
    shop.ssh(ADDRESS[other(to)], "rm /var/lib/docker/volumes/shop_files/_data/big")


def test_a_firewall_between_the_nodes_sends_the_data_through_the_workstation(shop):
    to, rule = other(home(shop, "files")), "INPUT -p tcp --dport 7950:7957 -j DROP"
    digest = inside(shop, "files", "head -c 20971520 /dev/urandom | tee /files/big | md5sum")
    shop.ssh(ADDRESS[to], f"iptables -I {rule}")
    with shop.link.counting() as traffic:
        done = shop.cli(f"volumes move shop_files --to {to}")
    shop.ssh(ADDRESS[to], f"iptables -D {rule}")
    assert traffic.cluster > 40 * MIB
    assert len([line for line in done.stdout.splitlines() if "7957" in line]) == 1
    assert any(to in line and "iB/s" in line for line in done.stdout.splitlines())
    assert (home(shop, "files"), inside(shop, "files", "md5sum </files/big")) == (to, digest)
    assert_whole(shop)


@FAULTS
def test_a_move_survives_a_fault_during_the_copy(shop, fault):
    source = home(shop, "db")
    install = f"printf %s {shlex.quote(SLOW_TAR)} >/usr/local/bin/tar; chmod +x /usr/local/bin/tar; touch /tmp/pause"
    shop.ssh(ADDRESS[source], install)
    survives(shop, f"volumes move shop_db --to {other(source)}", fault, source, "ls /tmp/paused 2>/dev/null")
    assert home(shop, "db") == other(source)


@FAULTS
def test_a_restore_survives_a_fault_while_it_loads_a_dump(shop, fault):
    shop.cli("volumes backup shop_db")
    query(shop, "DELETE FROM orders")
    survives(shop, "volumes restore shop_db --yes", fault, home(shop, "db"), "docker ps -qf name=-run-")


@FAULTS
def test_a_restore_survives_a_fault_while_it_downloads_files(shop, fault):
    inside(shop, "files", "head -c 100000000 /dev/urandom >/files/big; md5sum /files/big >/files/sum")
    shop.cli("volumes backup shop_files")
    inside(shop, "files", "rm /files/big")
    claimed = (
        "for i in $(seq 50); do ls /var/lib/docker/volumes/*arriving/claimed-by 2>/dev/null && break; sleep .1; done"
    )
    survives(shop, "volumes restore shop_files --yes", fault, home(shop, "files"), claimed)
    assert inside(shop, "files", "md5sum -c /files/sum") == "/files/big: OK"
