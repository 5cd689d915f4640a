"""With real Pulumi: the plan lists a service that is deleted with its network and is no longer declared."""

from __future__ import annotations

import json
import sys

import pytest

from proxmox_swarm.plan import read
from proxmox_swarm.state import State
from tests.contract.test_plain_pulumi import PROD, project, sh

pytestmark = pytest.mark.end_to_end

__all__ = ["project"]

PROVIDER = """
import pathlib
from pulumi.dynamic import *

class Provider(ResourceProvider):
    def diff(self, id, olds, news):
        changed = olds["value"] != news["value"]
        return DiffResult(changed, ["value"] if changed else [], delete_before_replace=True)

    def create(self, props):
        return CreateResult("id", props)
"""
PROGRAM = """
import pathlib, pulumi
from pulumi.dynamic import Resource
from provider import Provider

class Network(Resource, module="swarm", name="Network"):
    pass

class Service(Resource, module="swarm", name="Service"):
    pass

version = pathlib.Path("version").read_text()
network = Network(Provider(), "net", {"value": version})
for name in ("stays", f"web{version}"):
    Service(Provider(), name, {"value": network.value})
"""


def test_a_service_that_is_renamed_while_its_network_is_replaced_is_listed_as_removed(project):
    (project / "__main__.py").write_text(PROGRAM)
    (project / "provider.py").write_text(PROVIDER)
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)
    (project / "version").write_text("1")
    sh(PROD, "pulumi up --refresh=false --yes --skip-preview")
    (project / "version").write_text("2")
    preview = json.loads(sh(PROD, f"pulumi preview --refresh=false {' '.join(read.OPTIONS)}"))
    print([(step["op"], step["urn"].rpartition("::")[2]) for step in preview["steps"]])
    changes = read.read("prod", preview, State()).changes
    found = sorted((name, change.words.split()[0].rstrip(":;")) for change in changes for name in change.names)
    assert found == [("net", "recreated"), ("stays", "recreated"), ("web1", "removed"), ("web2", "created")]
