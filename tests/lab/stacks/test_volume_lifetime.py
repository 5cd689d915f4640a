"""Volumes keep their data through changes of services and stacks under plain Pulumi, and the plan names every exception."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab.project import ADDRESS, Project

pytestmark = pytest.mark.scenario

NODES = ["docker-app-1", "swarmpit-mgmt"]
FIRST, SECOND = NODES
#: Logs its start and its end, and takes some seconds to stop.
WRITER = "trap 'sleep 6; echo stop >>/data/log; exit' TERM; echo start >>/data/log; sleep infinity & wait"
ONE_AFTER_THE_OTHER = ["start", "stop", "start"]


def service(volume, node=FIRST, **deploy):
    deploy |= {"endpoint_mode": "dnsrr", "placement": {"constraints": [f"node.hostname == {node}"]}}
    body = {"image": "busybox:1.37.0", "command": ["sh", "-c", WRITER], "stop_grace_period": "30s"}
    return {**body, "volumes": [f"{volume}:/data"], "deploy": deploy}


SITE = ({"db": service("data")}, {"renamedFrom": "blog"})


def declare(swarm, **stacks):
    """Declare stacks, each given as a tuple of its services and additional settings."""
    settings = {}
    for name, (services, keys) in stacks.items():
        volumes = {body["volumes"][0].partition(":")[0]: {} for body in services.values()}
        (swarm.project / f"{name}.json").write_text(json.dumps({"services": services, "volumes": volumes}))
        settings[name] = {"file": f"{name}.json", "removeVolumes": True, **keys}
    swarm.declare(stacks=settings)


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.project(NODES)
    before = {"mode": service("mode"), "old": service("named"), "gone": service("gone"), "moves": service("moves")}
    declare(project, app=(before, {}), blog=({"db": service("data")}, {}))
    project.make("up")
    return project


def planned(swarm):
    changes = json.loads(swarm.exec("proxmox-swarm", "plan", "--format", "json").stdout)["changes"]
    return {(n, c["impact"], c["words"].split()[0]) for c in changes if c["kind"] == "volume" for n in c["names"]}


def logs(swarm, node=FIRST):
    """The log in each volume that a node's engine has."""
    script = (
        "for v in $(docker volume ls -q); do echo $v $(cat $(docker volume inspect -f '{{.Mountpoint}}' $v)/log); done"
    )
    return {name: log for name, *log in map(str.split, swarm.ssh(ADDRESS[node], script).splitlines())}


def test_data_survives_service_changes_and_a_stack_rename(swarm: Project) -> None:
    after = {"mode": service("mode", mode="global"), "new": service("named"), "moves": service("moves", SECOND)}
    after["fresh"] = service("fresh")
    declare(swarm, app=(after, {}), site=SITE)
    advised = re.search("`(proxmox-swarm volumes move app_moves .*?)`", swarm.refused())[1]
    swarm.exec(*advised.split(), "--empty")
    assert planned(swarm) == {
        ("app_gone", "change", "left"),
        ("app_fresh", "new", "starts"),
    }
    swarm.up()
    found = logs(swarm)
    assert found.keys() == {"app_mode", "app_named", "app_gone", "app_moves", "app_fresh", "blog_data"}
    assert [found[name] for name in ("app_mode", "app_named", "blog_data")] == [ONE_AFTER_THE_OTHER] * 3
    assert found["app_gone"][0] == found["app_moves"][0] == "start"
    assert logs(swarm, SECOND) == {"app_moves": ["start"]}


def test_removing_a_stack_deletes_the_volumes_listed_in_the_preview(swarm: Project) -> None:
    declare(swarm, site=SITE)
    shown, _ = swarm.preview()
    assert all(f"volume app_{name}: deleted" in shown for name in ("mode", "named", "gone", "moves", "fresh")), shown
    swarm.up()
    assert (logs(swarm), logs(swarm, SECOND)) == ({"blog_data": ONE_AFTER_THE_OTHER}, {})
    assert json.loads(swarm.exec("proxmox-swarm", "plan", "--format", "json").stdout)["changes"] == []
