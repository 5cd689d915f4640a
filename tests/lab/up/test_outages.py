"""`up` and `deploy` outlast an outage of the workstation's link, with the state in S3 behind the same link."""

import itertools
import json

import pytest

from tests.bench import outcome
from tests.lab.link import remote_project
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, write

IMAGE = "busybox:1.37.0"
VERSIONS = itertools.count()


def change(swarm):
    version = f"V={next(VERSIONS)}"
    service = {"image": IMAGE, "command": "sleep 100000", "init": True, "environment": [version]}
    write(
        swarm,
        "shop",
        {"compose.yaml": json.dumps({"services": {"a": service | {"deploy": {"endpoint_mode": "dnsrr"}}}})},
    )
    return version


@pytest.fixture(scope="module")
def swarm(site, tmp_path_factory):
    with remote_project(site.folder, tmp_path_factory.mktemp("remote") / "project", [MANAGER]) as swarm:
        swarm.images(IMAGE)
        change(swarm)
        swarm.declare(stacks={"shop": {}})
        swarm.cli("up --yes")
        swarm.link.shape()
        yield swarm


@pytest.mark.parametrize("fault", ["blackhole", "reset"])
@pytest.mark.parametrize("line", ["up --yes", "deploy shop --yes"])
def test_a_rollout_outlasts_an_outage(swarm, line, fault):
    version = change(swarm)
    done = swarm.interrupted(line, getattr(swarm.link, fault), when="shop_a: updating tasks")
    assert done.returncode == 0
    outcome.assert_deployed(swarm.ssh(ADDRESS[MANAGER], outcome.tasks("shop_a")), version)
    assert not swarm.state().get("pending_operations")


@pytest.mark.parametrize("fault", ["blackhole", "reset"])
def test_up_survives_an_outage_in_its_refresh_or_is_finished_by_the_same_command(swarm, fault):
    """The Proxmox VE provider is not ours, and does not wait for the link."""
    version, booted = change(swarm), swarm.ssh(ADDRESS[MANAGER], "stat -c %Y /proc/1")
    if swarm.interrupted("up --yes", getattr(swarm.link, fault), when="refresh").returncode:
        swarm.link.wait()
        swarm.cli("up --yes")
    outcome.assert_deployed(swarm.ssh(ADDRESS[MANAGER], outcome.tasks("shop_a")), version)
    assert swarm.ssh(ADDRESS[MANAGER], "stat -c %Y /proc/1") == booted
