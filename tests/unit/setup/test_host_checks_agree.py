"""`hosts add`, `doctor`, the program of `plan` and `up`, and the provider give the same verdict on an existing host."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.finding import Finding, refusals_in
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.planning.checks import stages
from proxmox_swarm.host import claim
from proxmox_swarm.operations import doctor
from proxmox_swarm.providers.nodes.host_claim import HostClaimProvider
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import edit
from proxmox_swarm.state import Kind, State
from tests.unit.components.test_host_admission import INFO, MEMBER, PLAIN, SWARM
from tests.unit.setup import test_hosts_add
from tests.unit.setup.test_hosts_add import FILE
from tests.unit.state.records import record, state_of

ssh_hosts = test_hosts_add.ssh_hosts


@pytest.fixture
def refusals(ssh_hosts, monkeypatch):
    """Declare host a. The result takes the name of a command and returns its reasons to refuse such a host."""
    ssh_hosts.added(ssh_hosts.host("a"))
    FILE.write_text(edit.with_setting(FILE.read_text(), "swarm", ("docker", "daemon"), {"storage-driver": "overlay2"}))
    settings = read_settings(Path.cwd(), "prod")
    monkeypatch.setattr(doctor, "_backend", lambda *_: Finding("backend"))
    monkeypatch.setattr(claim, "record", lambda *_: None)

    def refusals_of(command, found, state=None):
        state = state or State()
        monkeypatch.setattr(claim, "inspect", lambda _: found)
        if command == "hosts add":
            before, error = FILE.read_text(), ssh_hosts.add(ssh_hosts.host("b"), "--accept-new").exception
            assert (FILE.read_text() == before) == (error is not None)
            return [str(error)] if error else []
        if command == "doctor":
            monkeypatch.setattr(
                doctor, "open_stack", lambda *_: SimpleNamespace(exists=lambda: True, state=lambda: state)
            )
            return refusals_in(doctor.findings("prod", Path.cwd()))
        if command == "program":
            return refusals_in(stages.examine(stages.Change(settings, state, RunOptions(), "")))
        login = {"node": "a", "address": "127.0.0.1", "user": "pi", "ssh_port": ssh_hosts.servers["a"].port}
        terms = {"stack": settings.marker, "daemon": dict(settings.docker.daemon), "swarms": [state.swarm_id]}
        try:
            HostClaimProvider().create({**login, **terms, "host_key": ssh_hosts.key("a"), "timeout": 10})
        except Exception as error:
            return [str(error)]
        return []

    return refusals_of


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({}, None),
        ({"engine": "none"}, None),
        ({"stack": "swarm-prod"}, None),
        ({"stack": "swarm-other"}, "swarm-other"),
        ({"engine": "snap"}, "snap"),
        ({"engine": "none", "installable": False}, "trixie"),
        ({"info": {**INFO, "LiveRestoreEnabled": True}}, "live-restore"),
        ({"info": {**INFO, "ServerVersion": "19.03.15"}}, "19.03.15"),
        ({"info": {**INFO, "Driver": "zfs"}}, "storage-driver"),
    ],
)
def test_all_commands_accept_or_refuse_a_host_for_the_same_reason(refusals, changes, named):
    commands = ("doctor", "program", "provider", "hosts add")
    found = {name: [str(named) in line for line in refusals(name, replace(PLAIN, **changes))] for name in commands}
    assert found == dict.fromkeys(commands, [True] if named else [])


@pytest.mark.parametrize(("own", "expected"), [(SWARM, []), ("other", [True])])
def test_a_host_may_be_only_in_the_recorded_swarm(refusals, own, expected):
    state = state_of(record(Kind.CLUSTER, "managers", {"cluster_id": own}))
    for command in ("doctor", "program", "provider"):
        assert [SWARM in line for line in refusals(command, MEMBER, state)] == expected, command


def test_hosts_add_warns_of_a_swarm_that_the_stack_may_yet_adopt(ssh_hosts, monkeypatch):
    monkeypatch.setattr(claim, "inspect", lambda _: MEMBER)
    result = ssh_hosts.add(ssh_hosts.host("a"), "--accept-new")
    assert result.exit_code == 0 and "warning" in result.output and "docs hosts" in result.output
