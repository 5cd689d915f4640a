"""With real Pulumi: a new output of a component is no change, and the next run of the program can read it."""

import os
import sys

import pytest

from proxmox_swarm.runner.environment import open_stack, use_environment
from tests.contract.test_plain_pulumi import project

__all__ = ["project"]
pytestmark = pytest.mark.end_to_end

PROGRAM = """
import pathlib, pulumi
from proxmox_swarm.components.base import recorded
from proxmox_swarm.state import Kind, protection

pathlib.Path("seen").write_text(str(protection._recorded(recorded.read_sync())))
cluster = pulumi.ComponentResource(Kind.SWARM_CLUSTER, "prod")
machine = pulumi.ComponentResource(Kind.VIRTUAL_MACHINE, "node", opts=pulumi.ResourceOptions(parent=cluster))
machine.register_outputs({protection.OUTPUT: False} if pathlib.Path("upgraded").exists() else {})
"""


def test_an_upgrade_records_protection_without_a_change(project):
    (project / "__main__.py").write_text(PROGRAM)
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)
    use_environment("prod", os.environ)
    stack = open_stack("prod", project)
    stack.run("up", "--yes", "--skip-preview")
    (project / "upgraded").touch()
    stack.run("up", "--yes", "--skip-preview", "--expect-no-changes")
    assert (project / "seen").read_text() == "{}"
    stack.run("preview", "--expect-no-changes")
    assert (project / "seen").read_text() == "{'node': False}"
