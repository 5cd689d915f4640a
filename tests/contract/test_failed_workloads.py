"""With real Pulumi: a second `up` without the failed services finishes the rest, and deletes nothing that is declared."""

from __future__ import annotations

import json
import shlex
import sys

import pytest

from proxmox_swarm.runner.scope import failed_workloads
from proxmox_swarm.state import State
from tests.contract.test_plain_pulumi import PROD, project, sh

pytestmark = pytest.mark.end_to_end

__all__ = ["project"]

#: Each service is a file with its version.
PROVIDER = """
import pathlib
from pulumi.dynamic import *
from proxmox_swarm.providers.workarounds import init_failed

class Provider(ResourceProvider):
    def diff(self, id, olds, news):
        replaces = ["version"] if id == "db" and olds["version"] != news["version"] else []
        return DiffResult(olds["version"] != news["version"], replaces, delete_before_replace=True)

    def create(self, props):
        if props["name"] == "refused":
            raise Exception("no image")
        return CreateResult(props["name"], self.update(props["name"], {}, props).outs)

    def update(self, id, olds, news):
        if id == "job" and news["version"] == "2":
            with open("job runs", "a") as runs:
                runs.write("x")
            init_failed.report(id, news, "failed")
        pathlib.Path("swarm", id).write_text(news["version"])
        return UpdateResult(news)

    def delete(self, id, props):
        pathlib.Path("swarm", id).unlink()
"""
PROGRAM = """
import pathlib, pulumi
from pulumi.dynamic import Resource
from provider import Provider

class Service(Resource, module="swarm", name="Service"):
    pass

version = pathlib.Path("version").read_text()
kinds = "swarm:index:Workloads$swarm:index:Stack$pulumi-python:dynamic/swarm:Service"
undeclared = [f"urn:pulumi:prod::swarm::{kinds}::{name}" for name in ("old", "predecessor")]
workloads = pulumi.ComponentResource("swarm:index:Workloads", "workloads")
workloads.register_outputs({"successors": {"predecessor": ["refused"]}, "undeclared": undeclared} if version == "2" else {})
stack = pulumi.ComponentResource("swarm:index:Stack", "s", None, pulumi.ResourceOptions(parent=workloads))

def service(name, *after):
    options = pulumi.ResourceOptions(parent=stack, depends_on=after)
    return Service(Provider(), name, {"name": name, "version": version}, options)

job = service("job")
app = service("app", job)
service("db")
if version == "1":
    service("old"), service("predecessor")
else:
    service("refused"), service("new", app)
"""


def test_a_second_run_excludes_failed_services_and_their_dependents(project):
    (project / "__main__.py").write_text(PROGRAM)
    (project / "provider.py").write_text(PROVIDER)
    (project / "swarm").mkdir()
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)

    def up(version, *options):
        (project / "version").write_text(version)
        output = sh(
            PROD, f"pulumi up --refresh=false --yes --skip-preview {shlex.join(options)} 2>&1 && echo 0 || echo 1"
        )
        print(output)
        return int(output.split()[-1])

    assert up("1") == 0
    assert up("2") != 0
    state = json.loads(sh(PROD, "pulumi stack export"))["deployment"]
    prefix = next(r["urn"] for r in state["resources"] if r["urn"].endswith("::job")).removesuffix("job")
    runs = [file.read_text() for file in project.glob("job runs")]
    failed = {f"{prefix}job", f"{prefix}refused"}
    assert up("2", *failed_workloads.options(failed)) == 0
    state = json.loads(sh(PROD, "pulumi stack export"))["deployment"]
    assert up("2", *failed_workloads.removals(failed, State(state))) == 0
    deployed = {file.name: file.read_text() for file in (project / "swarm").iterdir()}
    assert deployed == {"job": "1", "app": "1", "db": "2", "predecessor": "1"}
    assert [file.read_text() for file in project.glob("job runs")] == runs
