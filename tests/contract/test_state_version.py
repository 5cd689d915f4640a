"""With real Pulumi: neither a command nor plain Pulumi changes a state that has a newer format."""

import json
import os
import subprocess
import sys

import pytest

from proxmox_swarm.runner.environment import open_stack, use_environment
from proxmox_swarm.state import Kind, version
from tests.contract.test_plain_pulumi import project

__all__ = ["project"]
pytestmark = pytest.mark.slow

PROGRAM = """
from proxmox_swarm.components.base import recorded
from proxmox_swarm.providers.workloads.generated import Generated

recorded.read_sync()
Generated("password", length=20, number=1)
"""
NODES = "swarm:nodes: {one: {role: manager, address: one.test, hostKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI%s}}"


def test_a_newer_state_is_not_changed(project):
    (project / "__main__.py").write_text(PROGRAM)
    file = project / "Pulumi.prod.yaml"
    file.write_text(file.read_text().replace("swarm:a: b", NODES % ("A" * 43)))
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)
    use_environment("prod", os.environ)
    stack = open_stack("prod", project)
    stack.run("up", "--yes", "--skip-preview")

    def generated(exported):
        return next(one for one in exported["deployment"]["resources"] if one["type"] == Kind.GENERATED)

    newer = json.loads(stack.run("stack", "export", "--show-secrets"))
    generated(newer)["outputs"]["writtenBy"] = {"version": "9.1.0", "format": version.FORMAT + 1}
    with pytest.raises(version.NewerState):
        stack.replace_state(newer)  # as `restore` does with a newer backup
    (project / "newer.json").write_text(json.dumps(newer))
    stack.run("stack", "import", "--file", "newer.json")

    wrapper = [sys.executable, "-m", "proxmox_swarm.cli.main"]
    commands = [stack.command(word, "--yes", "--skip-preview") for word in ("up", "refresh", "destroy")]
    commands += [[*wrapper, *words.split(), "--stack", "prod"] for words in ("up -y", "refresh", "repair", "plan")]
    for command in commands:
        result = subprocess.run(
            command, cwd=project, env=stack.environment, capture_output=True, text=True, check=False
        )
        assert result.returncode != 0 and "9.1.0" in result.stdout + result.stderr, result
    after = json.loads(stack.run("stack", "export", "--show-secrets"))
    assert generated(after)["outputs"] == generated(newer)["outputs"]
