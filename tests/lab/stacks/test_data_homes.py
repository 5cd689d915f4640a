"""Services without constraints stay with their data, in the cluster's project and in a second project."""

import json
import re
import shlex
import shutil

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import ROOT, LabShell, until

pytestmark = pytest.mark.scenario

NODES = MANAGER, WORKER = ["docker-app-1", "docker-infra-1"]
WITH_DATA = ("app_db", "app_reader", "app_files", "app_bound")
PROGRAM = """
from pathlib import Path
import pulumi
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_ref import SwarmRef

Stack("wiki", StackArgs(swarm=SwarmRef.of(pulumi.StackReference("organization/swarm/lab")), file=Path("wiki.json")))
"""


def service(*volumes, node=None, **keys):
    deploy = {"endpoint_mode": "dnsrr", "update_config": {"monitor": "1s"}}
    deploy |= {"placement": {"constraints": [f"node.hostname == {node}"]}} if node else {}
    body = {"image": "busybox:1.37.0", "command": "sleep 100000", "stop_grace_period": "1s"}
    return {**body, "volumes": list(volumes), "deploy": deploy, **keys}


def declare(swarm, worker=None, **changed):
    services = {
        "db": service("data:/data"),
        "reader": service("data:/data:ro"),
        "files": service("/srv/files:/data"),
        "bound": service("bound:/data"),
        "scratch": service("/data", node=MANAGER),
        "agent": service("/var/run/docker.sock:/var/run/docker.sock", "/mnt/ram:/ram"),
        **changed,
    }
    volumes = {"data": {}, "new": {}, "bound": {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/bound"}}}
    (swarm.project / "app.json").write_text(json.dumps({"services": services, "volumes": volumes}))
    swarm.declare(stacks={"app": {"file": "app.json"}}, nodes={WORKER: worker or {}})


def inside(swarm, name, command):
    """Run a command in the service's containers, and return the output by node."""
    label = f"label=com.docker.swarm.service.name={name}"
    script = f"for c in $(docker ps -qf {label}); do docker exec $c sh -c {shlex.quote(command)} 2>&1; echo; done"
    return {node: output.strip() for node in NODES if (output := swarm.ssh(ADDRESS[node], script, check=False))}


def assert_data_on_worker(swarm, *names):
    for name in names:
        assert until(lambda n=name: inside(swarm, n, "cat /data/mark"), 120, name) == {WORKER: "kept"}, name


def planned(swarm):
    changes = json.loads(swarm.exec("proxmox-swarm", "plan", "--format", "json").stdout)["changes"]
    return {(name, change["impact"]): change for change in changes for name in change["names"]}


@pytest.fixture(scope="module")
def wiki(swarm, tmp_path_factory):
    project = LabShell(swarm.folder, tmp_path_factory.mktemp("wiki"))
    shutil.copy(ROOT / "examples/app/Pulumi.yaml", project.project)
    (project.project / "__main__.py").write_text(PROGRAM)
    project.pulumi("stack", "init", "wiki")
    project.pulumi("config", "set-all", "--plaintext", "cluster=unused", "--secret", "greeting=unused")

    def run(*words, check=True, **keys):
        compose = {"services": {"db": service("data:/data", **keys)}, "volumes": {"data": {}}}
        (project.project / "wiki.json").write_text(json.dumps(compose))
        return project.pulumi(*words, "--stack", "wiki", check=check)

    return run


def test_new_data_goes_to_the_node_with_a_data_disk_or_with_the_files(swarm: Project, wiki):
    prepare = "mkdir -p /srv/files /srv/bound /mnt/ram && mount -t tmpfs none /mnt/ram"
    swarm.on_all_nodes(lambda address: swarm.ssh(address, prepare))
    swarm.ssh(ADDRESS[WORKER], "echo kept | tee /srv/files/mark /srv/bound/mark")
    declare(swarm)
    result = swarm.make("up")
    assert re.search("app_scratch: .*/data starts empty", result.stdout + result.stderr)
    wiki("up", "--yes", "--skip-preview")
    for name in ("app_db", "wiki_db"):
        inside(swarm, name, "echo kept >/data/mark")
    assert_data_on_worker(swarm, *WITH_DATA, "wiki_db")
    assert swarm.steps() == {}
    assert planned(swarm) == {}
    wiki("preview", "--expect-no-changes")


def test_services_wait_while_their_node_is_down(swarm: Project):
    manager = ADDRESS[MANAGER]
    swarm.ssh(ADDRESS[WORKER], "systemctl stop docker.socket docker")
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 90, "the worker is down")
    for name in (*WITH_DATA, "wiki_db"):
        until(lambda n=name: "no suitable node" in swarm.ssh(manager, f"docker service ps {n}"), 60, f"{name} waits")
    until(lambda: MANAGER in swarm.tasks("app_agent", manager).values(), 60, "the service without data has moved")
    swarm.ssh(ADDRESS[WORKER], "systemctl start docker")
    assert_data_on_worker(swarm, *WITH_DATA, "wiki_db")


def test_plain_pulumi_refuses_a_constraint_that_leaves_the_data(swarm: Project, wiki):
    declare(swarm, files=service("/srv/files:/data", node=MANAGER))
    assert f"volumes move /srv/files --to {MANAGER}" in swarm.refused()
    for words in (["preview"], ["up", "--yes", "--skip-preview"]):
        refused = wiki(*words, node=MANAGER, check=False)
        assert refused.returncode != 0
        assert f"volumes move wiki_data --to {MANAGER}" in refused.stdout
        assert "Traceback" not in refused.stdout + refused.stderr
    assert_data_on_worker(swarm, "app_files", "wiki_db")


def test_up_restores_a_removed_constraint_without_a_restart(swarm: Project):
    manager, constraints = ADDRESS[MANAGER], "{{join .Spec.TaskTemplate.Placement.Constraints `,`}}"
    tasks = swarm.tasks("app_db", manager)
    constraint = swarm.ssh(manager, f"docker service inspect -f '{constraints}' app_db").strip()
    swarm.ssh(manager, f"docker service update -d --constraint-rm {constraint} app_db")
    declare(swarm)
    swarm.make("up")
    assert swarm.ssh(manager, f"docker service inspect -f '{constraints}' app_db").strip() == constraint
    assert swarm.tasks("app_db", manager) == tasks


def test_the_plan_names_lost_data_and_takeovers_and_a_restart_of_the_node_keeps_data(swarm: Project):
    manual = (
        "-q --name app_blog --endpoint-mode dnsrr --stop-grace-period 1s -e TOKEN=hunter2 --mount src=old,dst=/data"
    )
    swarm.ssh(ADDRESS[MANAGER], f"docker service create {manual} busybox:1.37.0 sleep 100000")
    changed = {"scratch": service("/data", node=MANAGER, environment={"A": "1"}), "blog": service("new:/data")}
    declare(swarm, {"memory": 2}, db=service("data:/data", environment={"A": "1"}), **changed)
    plan = planned(swarm)
    assert {name for name, impact in plan if impact == "data"} == {"app_scratch:/data", "app_new"}
    assert MANAGER in plan["app_scratch:/data", "data"]["words"]
    takeover = json.dumps(plan["app_blog", "restart"])
    assert "taken over" in takeover and "env.TOKEN" in takeover and "hunter2" not in takeover
    assert "HEALTHY" in swarm.make("up").stdout
    assert_data_on_worker(swarm, *WITH_DATA, "wiki_db")
