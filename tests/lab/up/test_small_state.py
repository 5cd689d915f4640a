"""Workloads that do not record every node: with the state in S3, with plain Pulumi, and from another project."""

import json
import sys

import pytest

from tests.lab.link import remote_project
from tests.lab.project import ADDRESS

pytestmark = [pytest.mark.long, pytest.mark.scenario]

MANAGER, WORKER = "docker-app-1", "swarmpit-mgmt"
IMAGE = "busybox:1.37.0"
SERVICE = {
    "image": IMAGE,
    "command": "sleep 9999",
    "init": True,
    "deploy": {"endpoint_mode": "dnsrr", "mode": "global"},
}
APP = """
import pulumi
from proxmox_swarm import Stack, StackArgs, SwarmRef

swarm = SwarmRef.of(pulumi.StackReference("organization/swarm/prod"))
Stack("app", StackArgs(swarm=swarm, file="compose.json", remove_volumes=True))
"""


@pytest.fixture(scope="module")
def swarm(site, tmp_path_factory):
    with remote_project(site.folder, tmp_path_factory.mktemp("small") / "project", [MANAGER, WORKER]) as project:
        project.images(IMAGE)
        (project.project / "shop.json").write_text(json.dumps({"services": {"web": SERVICE}}))
        project.declare(stacks={"shop": {"file": "shop.json"}})
        project.cli("up --yes")
        yield project


def docker(swarm, words):
    return swarm.ssh(ADDRESS[MANAGER], f"docker {words}").split()


def services(swarm):
    return sorted(docker(swarm, "service ls --format {{.Name}}"))


def test_no_workload_records_the_worker(swarm):
    workloads = [resource for resource in swarm.state()["resources"] if "Workloads$" in resource["urn"]]
    assert {"Service", "Network", "Volumes"} <= {resource["type"].rpartition(":")[2] for resource in workloads}
    assert [resource["urn"] for resource in workloads if WORKER in json.dumps(resource)] == []


def test_another_project_refreshes_and_destroys_without_its_program(swarm, tmp_path):
    (tmp_path / "Pulumi.yaml").write_text(
        f"name: my-app\nruntime: {{name: python, options: {{virtualenv: {sys.prefix}}}}}"
    )
    (tmp_path / "__main__.py").write_text(APP)
    declared = {"services": {"db": {**SERVICE, "volumes": ["data:/data"]}, "web": SERVICE}, "volumes": {"data": {}}}
    (tmp_path / "compose.json").write_text(json.dumps(declared))

    def pulumi(line):
        return swarm.remote("pulumi", "--cwd", str(tmp_path), "--non-interactive", *line.split()).stdout

    def volumes():
        return [swarm.ssh(ADDRESS[node], "docker volume ls -qf name=app_data").strip() for node in (MANAGER, WORKER)]

    pulumi("stack init dev")
    pulumi("up --yes --skip-preview")
    assert (services(swarm), volumes()) == (["app_db", "app_web", "shop_web"], ["app_data", "app_data"])
    docker(swarm, "service rm app_web")
    pulumi("refresh --yes --skip-preview")
    recorded = json.loads(pulumi("stack export"))["deployment"]["resources"]
    assert [resource["id"] for resource in recorded if resource["type"].endswith(":Service")] == ["app_db"]
    pulumi("destroy --yes --skip-preview")
    assert (services(swarm), volumes()) == (["shop_web"], ["", ""])


def test_a_service_is_deleted_before_a_node_that_the_same_run_removes(swarm):
    swarm.declare(nodes={WORKER: None})
    lines = swarm.remote("pulumi", "up", "--yes", "--skip-preview", "--stack", "prod").stdout.splitlines()

    def position(*words):
        return next(number for number, line in enumerate(lines) if all(word in line for word in words))

    assert position(":Service shop_web", "deleted") < position(f":Member {WORKER}", "deleting")
    assert (services(swarm), docker(swarm, "node ls --format {{.Hostname}}")) == ([], [MANAGER])
