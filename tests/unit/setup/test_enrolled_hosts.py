"""Which enrolled hosts are adopted, and with which settings."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path
from unittest import mock

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.main import app
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.setup import enrolled_hosts
from proxmox_swarm.setup.enrolled_hosts import Choice, addresses_of
from proxmox_swarm.setup.hosts import Address
from proxmox_swarm.swarm.membership.enrolled import LABEL_HOST_KEY, LABEL_MANAGER
from proxmox_swarm.swarm.status.existing_swarm import FoundNode, FoundSwarm
from tests.unit.setup import test_hosts_add

ssh_hosts = test_hosts_add.ssh_hosts
SWARM_ID = "s" * 25
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
ROBOT = FoundNode(
    "robot",
    "10.1.0.2",
    "worker",
    "pause",
    {"arm": "left", "com.docker.x": "1", "a b": "1"},
    "ready",
    {LABEL_HOST_KEY: KEY, LABEL_MANAGER: "false"},
)
BASE = FoundNode("base", "10.1.0.1", "manager", "drain", {}, "ready", {LABEL_HOST_KEY: ""}, drained_manually=True)
OFF = FoundNode("off", "10.1.0.3", "worker", "active", {}, "down")


def test_hosts_keep_their_swarm_settings_and_an_offline_host_is_reported():
    messages = []
    found = addresses_of([ROBOT, OFF, BASE], Choice(user="pi", port=2222, may_be_offline=True), messages.append)
    keys = {"labels": {"arm": "left", "CAN_BECOME_MANAGER": "false"}, "availability": "pause", "mayBeOffline": True}
    assert found == [
        Address("10.1.0.1", 2222, "pi", None, role="manager"),
        Address("10.1.0.2", 2222, "pi", KEY, role="worker", keys=keys),
    ]
    assert [OFF.address in line for line in messages] == [True]


@pytest.mark.parametrize("name", [ROBOT.name, ROBOT.address])
def test_a_host_is_chosen_by_name_or_address(name):
    assert [address.host for address in addresses_of([ROBOT, BASE], Choice([name]), print)] == [ROBOT.address]


def test_an_unknown_name_is_refused():
    with pytest.raises(CommandError, match=r"typo.*robot"):
        addresses_of([ROBOT], Choice(["typo"]), print)


def adopt(manager: str, reported_key: str, *words: str):
    node = replace(BASE, address="a.test", engine_labels={LABEL_HOST_KEY: reported_key})
    swarm = FoundSwarm(SWARM_ID, ("10.77.0.0/16",), 26, 4790, False, (node,))
    with mock.patch.dict("os.environ"), mock.patch.object(enrolled_hosts, "read_swarm", return_value=swarm):
        return CliRunner().invoke(app, ["enroll", "adopt", "--manager", manager, *words])


def test_a_new_stack_gets_the_init_settings_of_its_swarm(ssh_hosts):
    manager = ssh_hosts.host("a")
    for _ in range(2):
        result = adopt(manager, "", "--fingerprint", ssh_hosts.fingerprint("a"))
        assert result.exit_code == 0, (result.exception, result.output)
    settings = read_settings(Path.cwd(), "prod")
    cluster = settings.cluster
    assert (cluster.adopt, cluster.subnet_size, cluster.data_path_port) == (SWARM_ID, 26, 4790)
    assert cluster.address_pool == [IPv4Network("10.77.0.0/16")]
    assert (settings.hosts["a"].host_key, settings.hosts["a"].user, list(settings.stacks)) == (
        ssh_hosts.key("a"),
        "pi",
        [],
    )


@pytest.mark.parametrize("fault", ["unconfirmed manager", "other key", "other stack"])
def test_nothing_is_written_after_a_refusal(ssh_hosts, fault):
    manager, other = ssh_hosts.host("a"), ssh_hosts.host("b")
    if fault == "other stack":
        ssh_hosts.added(other)
    before = {file: file.read_bytes() for file in Path().glob("Pulumi*.yaml")}
    words = [] if fault == "unconfirmed manager" else ["--accept-new"]
    result = adopt(manager, ssh_hosts.key("b" if fault == "other key" else "a"), *words)
    assert isinstance(result.exception, CommandError)
    assert {file: file.read_bytes() for file in Path().glob("Pulumi*.yaml")} == before


def test_an_invalid_reported_host_key_is_ignored(ssh_hosts):
    manager = ssh_hosts.host("a")
    result = adopt(manager, "garbage", "--fingerprint", ssh_hosts.fingerprint("a"))
    assert result.exit_code == 0, result.exception
    found = addresses_of([replace(ROBOT, engine_labels={LABEL_HOST_KEY: "garbage"})], Choice(), print)
    assert found[0].host_key is None
