"""What is loaded before Pulumi starts delays every run."""

import subprocess
import sys

import pytest


def loaded(code):
    code += "\nimport sys; print(*sys.modules)"
    return subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()


@pytest.mark.parametrize("module", ["operations.plan", "operations.stacks.lifecycle"])
def test_up_and_preview_do_not_load_pulumis_sdk(module):
    assert "pulumi" not in loaded(f"import proxmox_swarm.{module}")


def test_the_program_asks_for_the_provider_process_before_its_slow_imports():
    modules = loaded(
        "import sys, types\n"
        "from proxmox_swarm.providers.workarounds import early_start\n"
        "early_start.provider_process = lambda: sys.modules.setdefault('asked', types.ModuleType('asked'))\n"
        "import proxmox_swarm.components.program"
    )
    assert modules.index("asked") < modules.index("pydantic")
    assert "pulumi_proxmoxve" not in modules, "a stack without VMs does not need it"
