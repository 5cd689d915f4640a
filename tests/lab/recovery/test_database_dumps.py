"""Databases whose images initialize themselves come back from their dumps. tests/contract/test_dump_recipes.py has MySQL."""

import json
import shlex
import subprocess

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write
from tests.lab.stacks.shipped.test_postgres import S3, STORE
from tests.lab.support import ROOT, until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

NODES = [MANAGER]
SHOP = """
x-maria: &maria
  image: mariadb:11.8.10
  deploy: {endpoint_mode: dnsrr}
  environment: &login {MARIADB_DATABASE: shop, MARIADB_USER: shop, MARIADB_PASSWORD: of-shop}
services:
  gis:
    image: postgres:17
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: of-shop}
    volumes: [gis:/var/lib/postgresql/data, ./gis.sql:/docker-entrypoint-initdb.d/gis.sql]
    deploy: {endpoint_mode: dnsrr}
  baked: # Its init script needs a mount that a restore does not have.
    build: baked
    labels: {proxmox-swarm.backup: postgres}
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: of-shop}
    volumes: [baked:/var/lib/postgresql/data, imports:/imports]
    deploy: {endpoint_mode: dnsrr}
  random:
    <<: *maria
    environment: {<<: *login, MARIADB_RANDOM_ROOT_PASSWORD: "1"}
    volumes: [random:/var/lib/mysql, ./view.sql:/docker-entrypoint-initdb.d/view.sql]
    healthcheck: {test: [CMD, healthcheck.sh, --connect], interval: 20s, timeout: 20s, start_period: 10m}
  hashed: # the hash of "root"
    <<: *maria
    environment: {<<: *login, MARIADB_ROOT_PASSWORD_HASH: "*81F5E21E35407D884A6CD4A731AEBFB6AF209E1B"}
    volumes: [hashed:/var/lib/mysql, ./view.sql:/docker-entrypoint-initdb.d/view.sql]
  own: # It has no health check, and its init script keeps the temporary server running.
    <<: *maria
    init: true
    environment: {<<: *login, MARIADB_ROOT_PASSWORD: of-root}
    labels:
      proxmox-swarm.backup.dump: MYSQL_PWD=$$MARIADB_ROOT_PASSWORD mariadb-dump shop
      proxmox-swarm.backup.load: MYSQL_PWD=$$MARIADB_ROOT_PASSWORD mariadb shop
    volumes: [own:/var/lib/mysql, ./slow.sql:/docker-entrypoint-initdb.d/slow.sql]
volumes: {gis: , baked: , imports: , random: , hashed: , own: }
"""
TABLE = "CREATE TABLE orders (id int);"
FILES = {
    "compose.yaml": SHOP,
    "gis.sql": f"{TABLE} CREATE DATABASE template_postgis IS_TEMPLATE true;",
    "view.sql": f"{TABLE} CREATE VIEW total AS SELECT SUM(id) FROM orders;",
    "slow.sql": f"DO SLEEP(10); DROP TABLE IF EXISTS orders; {TABLE}",
    "baked/Dockerfile": "FROM postgres:17\nCOPY import.sh /docker-entrypoint-initdb.d/\n",
    "baked/import.sh": f"ls /imports\npsql -U shop -c '{TABLE}'\n",
}
POSTGRES, MARIADB = (
    "PGPASSWORD=of-shop psql -qAt -h 127.0.0.2 -U shop -c",
    "mariadb -N -h 127.0.0.1 -ushop -pof-shop shop -e",
)
CLIENTS = {"gis": POSTGRES, "baked": POSTGRES, "random": MARIADB, "hashed": MARIADB, "own": MARIADB}


def query(swarm, service, statement, client=""):
    line = shlex.quote(f"{client or CLIENTS[service]} {shlex.quote(statement)}")
    return swarm.ssh(
        ADDRESS[MANAGER], f"docker exec $(docker ps -qf name=shop_{service}.1) sh -c {line}", False
    ).strip()


def rows(swarm):
    return {name: until(lambda: query(swarm, name, "SELECT count(*) FROM orders"), 600, name) for name in CLIENTS}  # noqa: B023


def add_row(swarm):
    for name in CLIENTS:
        query(swarm, name, "INSERT INTO orders VALUES (1)")


def declare(swarm, **backup):
    backup |= {"after": ["store"], "env": {"BACKUP_REPOSITORY": f"s3:{S3}/swarm", "BACKUP_VOLUMES": "shop_*"}}
    keys = "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n"
    stacks = {"store": {"file": "store.json"}, "backup": backup, "shop": {"timeout": "15m"}}
    swarm.declare(stacks=stacks, secrets={"backup_password": "of the backups", "backup_s3": keys})


def test_the_dumps_of_the_first_agent_load_while_it_is_still_deployed(swarm):
    (old := swarm.project / "first").mkdir()
    archive = subprocess.check_output(["git", "archive", "2c39fd64:stacks/backup"], cwd=ROOT)
    subprocess.run(["tar", "-xC", old], input=archive, check=True)
    (swarm.project / "store.json").write_text(json.dumps(STORE))
    write(swarm, "shop", FILES)
    declare(swarm, file="first/compose.yaml")
    swarm.make("up")
    assert rows(swarm) == dict.fromkeys(CLIENTS, "0")
    add_row(swarm)
    cli(swarm, "volumes backup shop")
    add_row(swarm)
    restored = cli(swarm, "volumes restore shop")
    assert rows(swarm) == dict.fromkeys(CLIENTS, "1")
    warnings = [
        line for line in (restored.stdout + restored.stderr).splitlines() if "/docker-entrypoint-initdb.d" in line
    ]
    assert ["shop_baked" in line for line in warnings] == [True]
    assert query(swarm, "random", "SELECT * FROM total") == "1"
    assert query(swarm, "hashed", "SELECT * FROM total", "mariadb -N -uroot -proot shop -e") == "1"
    assert query(swarm, "hashed", "SELECT * FROM total", "mariadb -N -uroot shop -e") == ""
    assert "-run-" not in docker(swarm, "service ls")


def test_the_present_agent_dumps_the_restored_databases(swarm):
    declare(swarm)
    cli(swarm, "deploy backup")
    add_row(swarm)
    cli(swarm, "volumes backup shop")
    add_row(swarm)
    cli(swarm, "volumes restore shop_random")
    assert rows(swarm) == dict.fromkeys(CLIENTS, "3") | {"random": "2"}


def test_a_load_that_fails_begins_with_the_reason_and_changes_nothing(swarm):
    load = "echo \"ALTER USER nobody IDENTIFIED BY '$MARIADB_PASSWORD'\" | MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb"
    label = shlex.quote(f"proxmox-swarm.backup.load={load}")
    docker(swarm, f"service update --quiet --container-label-add {label} shop_own")
    failed = cli(swarm, "volumes restore shop_own", check=False)
    (error,) = (line for line in failed.stderr.splitlines() if "--download" in line)
    assert failed.returncode and "ERROR 1396" in error and "of-shop" not in failed.stdout + failed.stderr
    assert rows(swarm)["own"] == "3" and "-run-" not in docker(swarm, "service ls")
    advised = next(part for part in error.split("`") if "--download" in part).removeprefix("proxmox-swarm ")
    cli(swarm, advised.replace("FILE", "own.sql"))
    assert "INSERT INTO" in (swarm.project / "own.sql").read_text()
