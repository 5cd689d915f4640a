"""Ages come from the swarm's clock, also if the workstation's clock is a day ahead or a day behind."""

import re
import time
from dataclasses import replace
from datetime import UTC, datetime
from email.utils import formatdate
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import requests

from proxmox_swarm.cli.commands import services as commands
from proxmox_swarm.common import cluster_time
from proxmox_swarm.operations.recovery import backup_age
from proxmox_swarm.swarm.engine.client import Engine
from proxmox_swarm.swarm.recovery.backup_record import Record
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from tests import golden
from tests.unit.swarm.status.test_status import read_status

DAY = 86400
PACKAGE = Path(__file__).parents[4] / "src/proxmox_swarm"
#: The modules that may read this machine's clock.
OWN_CLOCK = (
    # They run on the machine whose timestamps they judge.
    "host/remote/",
    "lab/",
    # They measure the difference between two clocks.
    "common/cluster_time.py",
    "proxmox/api/contact.py",
    "swarm/engine/client.py",
    "swarm/status/checkup.py",
    # The time is only shown, is part of a name, or is compared with the same clock.
    "cli/commands/status.py",
    "cli/output/watch.py",
    "enroll/certificate.py",
    "operations/recovery/backup.py",
    "operations/recovery/forget_host.py",
    "operations/recovery/restore.py",
    "plan/drift_date.py",
    "providers/nodes/host_state.py",
    "proxmox/api/connection.py",
    "runner/stack.py",
    "swarm/transfer/backups/on_node.py",
    "swarm/transfer/volume_move.py",
)


@pytest.fixture(autouse=True)
def no_response_yet(monkeypatch):
    monkeypatch.setattr(cluster_time, "_offset", cluster_time._Offset())


def engine_at(moment):
    """Return a client whose engine has this time. Go's HTTP server adds the header to every response."""
    response = requests.Response()
    response.status_code, response._content = 200, b"[]"
    response.headers["Date"] = formatdate(moment, usegmt=True)
    engine = Engine(Mock())
    engine._send = lambda *_, **__: response
    return engine


@pytest.fixture(params=[DAY, -DAY], ids=["workstation ahead", "workstation behind"])
def now(request):
    """The time of a swarm that has responded to one request."""
    moment = time.time() - request.param
    engine_at(moment).nodes()
    return moment


def stamp(moment):
    return f"{datetime.fromtimestamp(moment, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"


@pytest.mark.parametrize(("last_crash", "healthy"), [(10, False), (3600, True)])
def test_a_crash_loop_is_judged_by_the_clock_of_the_swarm(world, now, last_crash, healthy):
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    service, node = world.add_service(swarm, "web", {"d": 1}), world.node_of(world["d"])
    node.tasks[0]["CreatedAt"] = stamp(now - last_crash)
    for end in (now - last_crash - 35 * number for number in range(3)):
        failed = {"State": "failed", "Timestamp": stamp(end), "ContainerStatus": {"ExitCode": 1}}
        world.add_task(service, node, 1, CreatedAt=stamp(end - 30), DesiredState="shutdown", Status=failed)
    assert [one.healthy for one in read_status(world, swarm).services] == [healthy]


def test_status_names_a_wrong_clock_and_stays_healthy(world, now):
    status = read_status(world, world.build(["a", "b", "c"], ["d", "e"]))
    assert status.verdict == "whole"
    assert status.clock_ahead == pytest.approx(time.time() - now, abs=30)
    golden.check([note for note in status.notes if note not in replace(status, clock_ahead=59).notes])


def test_the_age_of_a_volume_backup(now):
    assert Backup("id", "db", int(now) - 3 * 3600 - 60, "/", "", "a").age.split()[:2] == ["3", "hours"]


@pytest.mark.parametrize(("hours", "warnings"), [(2, 0), (13, 1)])
def test_an_overdue_backup_of_the_swarm(now, monkeypatch, hours, warnings):
    declared = SimpleNamespace(schedule="daily", overdue_after=12 * 3600)
    record = Record(datetime.fromtimestamp(now - hours * 3600, UTC), "desk:/nas/a")
    monkeypatch.setattr(backup_age.backup_record, "read", lambda *_: record)
    settings = SimpleNamespace(stack="prod", cluster=SimpleNamespace(backup=declared))
    assert len(backup_age.backup_warnings(settings, None)) == warnings


@pytest.mark.parametrize("ahead", [DAY, -DAY])
def test_logs_since_counts_back_from_the_time_of_the_swarm(monkeypatch, ahead):
    moment, sources = time.time() - ahead, Mock()
    monkeypatch.setattr(commands, "_declaration", Mock())
    monkeypatch.setattr(commands, "find_sources", lambda *_: engine_at(moment).nodes() or sources)
    monkeypatch.setattr(commands, "print_logs", lambda *_, **__: 0)
    with pytest.raises(SystemExit):
        commands.logs_command(["shop"], since="10m")
    assert sources.read.call_args.args[0].since / 1e9 == pytest.approx(moment - 600, abs=30)


def test_a_correct_clock_is_not_disturbed_by_whole_seconds_or_a_slow_response():
    sent = time.time() - 20
    cluster_time.observe(formatdate(sent + 1, usegmt=True), sent, from_manager=True)
    assert cluster_time.workstation_ahead() == 0


def test_a_worker_counts_only_until_a_manager_has_responded():
    worker, manager = engine_at(time.time() + DAY), engine_at(time.time() - DAY)
    found = []
    for request in (worker.running_containers, manager.nodes, worker.running_containers):
        request()
        found.append(round(cluster_time.workstation_ahead() / DAY))
    assert found == [-1, 1, 1]


@pytest.mark.parametrize("date", [None, "", "soon"])
def test_a_response_without_a_date_changes_nothing(now, date):
    cluster_time.observe(date, time.time(), from_manager=True)
    assert cluster_time.now() == pytest.approx(now, abs=30)


def test_no_other_module_reads_the_clock_of_the_workstation():
    files = [*PACKAGE.rglob("*.py"), *(PACKAGE / "components").rglob("*.py"), *(PACKAGE / "providers").rglob("*.py")]
    reading = (file for file in files if re.search(r"\btime\.time(_ns)?\(|\bdatetime\.now\(", file.read_text()))
    assert [name for file in reading if not (name := str(file.relative_to(PACKAGE))).startswith(OWN_CLOCK)] == []
