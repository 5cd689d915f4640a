"""With real Pulumi: the two dependencies that stand for all members order deletions, and extend protection."""

import sys

import pytest

from tests.contract.test_plain_pulumi import PROD, project, sh

pytestmark = pytest.mark.end_to_end

__all__ = ["project"]

PROVIDER = """
from pulumi.dynamic import *

class Provider(ResourceProvider):
    def create(self, props):
        return CreateResult(props["name"], props)

    def delete(self, id, props):
        with open("deleted", "a") as file:
            print(id, file=file)
"""
PROGRAM = """
import os, pulumi
from pulumi.dynamic import Resource
from provider import Provider
from proxmox_swarm.components.base.dependencies import on_all_nodes

class Thing(Resource, name="Thing"):
    pass

def resource(name, *after, **options):
    return Thing(Provider(), name, {"name": name}, pulumi.ResourceOptions(depends_on=list(after), **options))

cluster, members = pulumi.ComponentResource("swarm:index:SwarmCluster", "prod"), []
pool = pulumi.ComponentResource("swarm:index:WorkerPool", "pool", None, pulumi.ResourceOptions(parent=cluster))
for name in os.environ["NAMES"].split():
    members.append(resource(f"member-{name}", resource(f"vm-{name}", parent=cluster), parent=pool))
all_nodes = on_all_nodes(cluster, resource("undeclared", *members, parent=cluster))
for name in os.environ["NAMES"].split():
    resource(f"service-{name}", *all_nodes, protect=name == "a")
"""


def test_a_service_is_deleted_before_its_node_and_protects_the_other_nodes(project):
    (project / "__main__.py").write_text(PROGRAM)
    (project / "provider.py").write_text(PROVIDER)
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)
    options = "--refresh=false --yes --skip-preview"
    sh(PROD, f"NAMES='a b' pulumi up {options}", f"NAMES=a pulumi up {options}")
    sh(PROD, f"pulumi destroy --exclude-protected {options}")
    assert (project / "deleted").read_text().split() == ["service-b", "member-b", "vm-b"]
