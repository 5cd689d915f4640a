"""The decisions of the backup agent. tests/lab/recovery/test_volume_backups.py runs it with restic."""

import json
import subprocess
import time

import pytest

from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.status import backups
from proxmox_swarm.swarm.transfer.backups import reports
from tests.unit.stacks.backup_node import FOLDER

HOUR = 3600


@pytest.mark.parametrize(
    ("image", "data", "label", "mounted", "method"),
    [
        ("postgres:17@sha256:ab", "/var/lib/postgresql/data", "", ["/var/lib/postgresql/data"], "postgres"),
        ("registry:5000/postgres:18", "/var/lib/postgresql/18/docker", "", ["/var/lib/postgresql"], "postgres"),
        ("postgres:17", "/var/lib/postgresql/data", "", ["/var/lib/postgresql", "/var/lib/postgresql/data"], "copy"),
        ("postgres:17", "/data/pg", "", ["/data"], "copy"),
        ("postgis/postgis", "/data/pg", "postgres", ["/data"], "postgres"),
        ("mariadb", "", "", ["/dumps", "/var/lib/mysql"], "copy"),
        ("mysql:8.4", "", "", ["/var/lib/mysql"], "mysql"),
        ("linuxserver/mariadb", "", "", ["/config"], "copy"),
        ("mariadb", "", "pause", ["/var/lib/mysql"], "pause"),
    ],
)
def test_a_dump_replaces_only_the_mount_of_the_database(agent, image, data, label, mounted, method):
    config = {"Image": image, "Env": [f"PGDATA={data}"], "Labels": {"proxmox-swarm.backup": label} if label else {}}
    container = {"Config": config, "HostConfig": {}, "Mounts": [{"Destination": point} for point in mounted]}
    assert agent.sources.method_of(container, mounted[0], mounted[:1]) == method


@pytest.mark.parametrize(
    ("entry", "is_due"),
    [
        ({"last": 26 * HOUR}, False),
        ({"last": 25 * HOUR}, True),
        ({"last": HOUR, "unchanged": 27 * HOUR}, False),
        ({"first_seen": 36 * HOUR - 60}, False),
        ({"first_seen": 35 * HOUR}, True),
        ({"last": HOUR, "error": "x", "tried": 35 * HOUR}, True),
        ({"last": HOUR, "error": "x", "tried": 35 * HOUR, "has_paused": True}, False),
        ({"last": HOUR, "error": "x", "tried": 25 * HOUR, "has_paused": True}, True),
    ],
)
def test_a_backup_is_due_according_to_the_schedule_and_the_last_attempt(agent, entry, is_due):
    assert agent.main.is_due(agent.report.Entry("", **{"first_seen": 0} | entry), 36 * HOUR) == is_due


def test_retention_keeps_the_last_backup_before_a_data_loss(agent):
    series = [agent.repository.Snapshot(str(size), time.time(), "s", size, {}) for size in (1000, 900, 10, 11)]
    assert agent.repository.before_losses(series) == {"900"}


def test_status_and_prometheus_see_a_late_backup_even_if_the_agent_hangs(agent):
    entry = agent.report.Entry
    agent.report.Report(
        {'/a"b': entry("", last=HOUR), "cache": entry("", 0, "excluded"), "new": entry("", 5 * HOUR)}
    ).save()
    entries = reports.read(json.loads(agent.report.FILE.read_text()), Service({})).entries
    late = {hour: [one.key for one in entries if backups._fault(one, "n", hour * HOUR)] for hour in (26, 28, 32)}
    assert late == {26: [], 28: ['/a"b'], 32: ['/a"b', "new"]}
    assert f'data="/a\\"b"}} {27 * HOUR}\n' in agent.report.METRICS.read_text()


@pytest.mark.parametrize(("command", "code"), [("false | gzip", 1), ("false; echo", 1), ("echo | gzip", 0)])
def test_a_failure_anywhere_in_a_dump_command_fails_the_dump(command, code):
    assert subprocess.run(["sh", FOLDER / "dump.sh", command], capture_output=True, check=False).returncode == code
