"""The shipped stacks `postgres` and `backup`: failover after losing the leader, and restoring a dump from S3."""

from __future__ import annotations

import itertools
import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.stream import Stream
from tests.lab.support import ALL_NODES, until

pytestmark = pytest.mark.long

MANAGER, INFRA = "docker-app-1", ALL_NODES[3:6]
S3 = f"http://{ADDRESS[MANAGER]}:9000"
STORE = {
    "services": {
        "s3": {
            "image": "rclone/rclone:1.74.4",
            "command": "serve s3 --addr :9000 --auth-key admin,of-the-store /data",
            "volumes": ["data:/data"],
            "networks": ["host"],
            "deploy": {"placement": {"constraints": [f"node.hostname == {MANAGER}"]}},
        }
    },
    "volumes": {"data": {}},
    "networks": {"host": {"external": True}},
}
#: The variables of the stack's own restore job.
RESTORE = {"RESTORE": "1", "RESTORE_VOLUME": "postgres_dumps", "RESTORE_NODE": INFRA[2]}
#: A longer time without a quorum is an outage rather than an election.
MAX_ELECTION_SECONDS = 10.0
#: A member with a quorum reports "true" (etcd, server/etcdserver/api/etcdhttp/health.go).
WATCH = """
import time, urllib.request
while True:
    for last in (40, 41, 42):
        try:
            if b'"true"' in urllib.request.urlopen(f"http://192.168.12.{last}:2379/health", timeout=1).read():
                print(time.time())
                break
        except OSError:
            pass
    time.sleep(0.2)
"""


class Database:
    """The swarm with both stacks, and an application's view of the database."""

    def __init__(self, swarm: Project) -> None:
        self.swarm = swarm
        (swarm.project / "store.yaml").write_text(json.dumps(STORE))
        self.declare()

    def declare(self, generation: int = 1, **more: str) -> None:
        backup = {"BACKUP_REPOSITORY": f"s3:{S3}/swarm", "BACKUP_VOLUMES": "postgres_dumps", **more}
        keys = "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n"
        self.swarm.declare(
            nodes={
                **{name: None for name in ALL_NODES if name not in (MANAGER, *INFRA)},
                **{name: {"generation": generation} for name in INFRA},
            },
            overlays={"database": {}},
            secrets={
                "postgres_password": {"generate": 1},
                "postgres_replication_password": {"generate": 1},
                "backup_password": "of the backups",
                "backup_s3": keys,
            },
            stacks={
                "postgres": {},
                "store": {"file": "store.yaml"},
                "backup": {"after": ["postgres", "store"], "env": backup},
            },
        )

    def inside(self, service: str, node: str, command: str, check: bool = True) -> str:
        """Run a command in a service's container on a node."""
        container = f"$(docker ps -qf name={service}. | head -1)"
        return self.swarm.ssh(ADDRESS[node], f"docker exec {container} {command}", check=check).strip()

    def is_idle(self, service: str, node: str) -> bool:
        """Return whether a daily command succeeded and sleeps until the next day. After a failure, it sleeps 60 s."""
        if service == "backup_volumes":
            return "next run" in self.swarm.ssh(ADDRESS[node], f"docker logs $(docker ps -qf name={service}.)", False)
        listed = self.swarm.ssh(ADDRESS[node], f"docker top $(docker ps -qf name={service}. | head -1)", check=False)
        return any(seconds != "60" for seconds in re.findall(r" sleep (\d+)$", listed, re.MULTILINE))

    def restart(self, service: str, node: str) -> None:
        """Replace a daily service's container, and wait until the new one sleeps until its time of day."""
        containers = f"docker ps -qf name={service}."
        before = self.swarm.ssh(ADDRESS[node], containers).strip()
        self.swarm.ssh(ADDRESS[MANAGER], f"docker service update --force --detach {service}")
        until(lambda: before not in self.swarm.ssh(ADDRESS[node], containers), 60, f"the end of {service}")
        until(lambda: self.is_idle(service, node), 180, f"the start of {service}")

    def snapshots(self) -> set[str]:
        listed = self.inside("backup_volumes", INFRA[2], "restic snapshots --retry-lock 5m --json --quiet")
        return {one["id"] for one in json.loads(listed)}

    def psql(self, words: str, check: bool = True) -> str:
        """Run psql against the leader, using its name on the overlay network, and return the output."""
        password = 'PGPASSWORD="$(cat /run/secrets/postgres_password)" PGCONNECT_TIMEOUT=5'
        script = f"{password} timeout 30 psql -qAtw -h postgres -U postgres {words}"
        return self.inside("postgres_dump", INFRA[2], f"bash -c {shlex.quote(script)}", check=check)

    def sql(self, statement: str, check: bool = True) -> str:
        return self.psql(f'-c "{statement}"', check=check)

    def rows(self, table: str) -> set[str]:
        """Return a table's rows, with retries: each proxy detects a new leader separately, and may still refuse."""
        return set(until(lambda: self.sql(f"TABLE {table}", check=False), 30, "an answer").split())

    def members(self, node: str) -> dict[str, dict[str, Any]]:
        output = self.inside("postgres_server", node, "patronictl -c /etc/patroni.yaml list -f json", check=False)
        return {member["Member"]: member for member in json.loads(output or "[]")}


@pytest.fixture(scope="module")
def database(clusters: ClusterFactory) -> Iterator[Database]:
    swarm = clusters.project()
    found = Database(swarm)
    swarm.make("up")
    yield found


def test_a_dump_is_restored_from_s3_to_a_node_that_lost_it(database: Database) -> None:
    for service in ("postgres_dump", "backup_volumes"):  # a late first run would take the place of this test's own
        until(lambda: database.is_idle(service, INFRA[2]), 180, f"the first run of {service}")  # noqa: B023
    database.sql("CREATE DATABASE shop")
    database.psql("""shop -c "CREATE TABLE kept AS SELECT 'precious' AS what" """)
    database.inside("postgres_dump", INFRA[2], "bash /usr/local/bin/dump.sh")
    database.inside("backup_volumes", INFRA[2], "sh /usr/local/bin/backup.sh")
    good = database.snapshots()

    # A node that lost its data starts both services with an empty database and an empty volume.
    database.sql("DROP DATABASE shop")
    database.inside("postgres_dump", INFRA[2], "rm /dumps/postgres.sql")
    database.restart("postgres_dump", INFRA[2])
    database.restart("backup_volumes", INFRA[2])
    assert database.snapshots() == good

    database.swarm.exec("proxmox-swarm", "volumes", "restore", "postgres_dumps")
    database.restart("postgres_dump", INFRA[2])  # must not overwrite the restored dump
    database.psql("-f /dumps/postgres.sql")
    assert database.psql('shop -c "SELECT what FROM kept"') == "precious"

    assert database.swarm.steps() == {}


def test_a_backup_of_an_empty_database_does_not_replace_the_same_day_s_backup(database: Database) -> None:
    def back_up() -> set[str]:
        before = database.snapshots()
        database.inside("postgres_dump", INFRA[2], "bash /usr/local/bin/dump.sh")
        database.inside("backup_volumes", INFRA[2], "sh /usr/local/bin/backup.sh")
        return database.snapshots() - before

    (good,) = back_up()  # not the oldest snapshot, which restic 0.17 and later keep in any case
    database.sql("DROP DATABASE shop")
    assert len(back_up()) == 1
    assert good in database.snapshots()

    database.declare(**RESTORE, RESTORE_SNAPSHOT=good[:8])
    database.swarm.up()
    database.psql("-f /dumps/postgres.sql")
    assert database.psql('shop -c "SELECT what FROM kept"') == "precious"
    database.declare()
    database.swarm.up()


def test_committed_writes_survive_a_crash_of_the_leader_node(database: Database) -> None:
    # The leader must not be on the client's node, because the crash would also stop the client's container.
    members = until(
        lambda: _if_healthy(database.members(INFRA[2])), 60, "three members, with a leader and a failover candidate"
    )
    assert {member["Host"] for member in members.values()} == {f"192.168.12.{last}" for last in (40, 41, 42)}
    if (leader := _leader(members)) == INFRA[2]:
        database.inside("postgres_server", leader, "patronictl -c /etc/patroni.yaml switchover --force")
        leader = until(lambda: _leader(_if_healthy(database.members(INFRA[2])), but=leader), 60, "another leader")

    before = "CREATE TABLE IF NOT EXISTS seen (what text); INSERT INTO seen VALUES ('before') RETURNING what"
    until(lambda: database.sql(before, check=False) == "before", 30, "a write that is confirmed")
    database.swarm.faults.crash(VM_ID[leader])
    until(
        lambda: database.sql("INSERT INTO seen VALUES ('after') RETURNING what", check=False) == "after",
        180,
        "a leader",
    )
    assert database.rows("seen") == {"before", "after"}

    database.swarm.power_on(VM_ID[leader])
    until(lambda: _if_healthy(database.members(INFRA[2])), 240, "the node's server follows the new leader")


def test_rebuilding_all_three_nodes_in_one_run_keeps_the_etcd_quorum_and_the_data(database: Database) -> None:
    """Each etcd member is pinned to one node. With two members offline, writes would fail."""
    database.sql("CREATE TABLE rebuilt (what text); INSERT INTO rebuilt VALUES ('before')")
    database.declare(generation=2)
    with watch_etcd(database.swarm) as healthy:
        database.swarm.up()
        until(
            lambda: _if_healthy(database.members(INFRA[2])),
            240,
            "three members, with a leader and a failover candidate",
        )
    gaps = [later - earlier for earlier, later in itertools.pairwise(healthy)]
    assert max(gaps) < MAX_ELECTION_SECONDS, sorted(gaps)[-5:]
    after = "INSERT INTO rebuilt VALUES ('after') RETURNING what"
    until(lambda: database.sql(after, check=False) == "after", 120, "the leader is reachable again")
    assert database.rows("rebuilt") == {"before", "after"}


@contextmanager
def watch_etcd(swarm: Project) -> Iterator[list[float]]:
    """Collect the times at which an etcd member reported a quorum."""
    healthy: list[float] = []
    command = ("ssh", f"ansible@{ADDRESS[MANAGER]}", f"python3 -u -c {shlex.quote(WATCH)}")
    stream = Stream(lambda: swarm.open(*command), lambda line: healthy.append(float(line)), pause=0.3)
    try:
        until(lambda: healthy, 30, "the first answer")
        yield healthy
    finally:
        stream.stop()


def _if_healthy(members: dict[str, dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the members if there are a leader and two replicas, one of them synchronous. Otherwise return {}.

    For a few seconds after a leader change, no replica can take over (Patroni, `sync_standby: null`):
    docs/shipped-stacks.md#postgres
    """
    states = sorted(member["State"] for member in members.values())
    has_sync_standby = any(member["Role"] == "Sync Standby" for member in members.values())
    return members if has_sync_standby and states == ["running", "streaming", "streaming"] else {}


def _leader(members: dict[str, dict[str, Any]], but: str = "") -> str:
    return next((name for name, member in members.items() if member["Role"] == "Leader" and name != but), "")
