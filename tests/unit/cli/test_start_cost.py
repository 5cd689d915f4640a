"""Modules that are imported before Pulumi starts delay every run."""

import subprocess
import sys

import pytest


def loaded(code):
    code += "\nimport sys; print(*sys.modules)"
    return subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()


@pytest.mark.parametrize("module", ["operations.plan", "operations.stacks.lifecycle"])
def test_up_and_preview_do_not_load_the_pulumi_sdk(module):
    assert "pulumi" not in loaded(f"import proxmox_swarm.{module}")


def test_the_program_does_not_load_the_proxmox_sdk():
    modules = loaded("import proxmox_swarm.components.program")
    assert "pulumi_proxmoxve" not in modules, "a stack without VMs does not need it"
