"""The providers keep their state in ProviderRun, and only entry points change the garbage collector."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest

PROVIDERS = Path(__file__).parents[3] / "providers"


def variables(file):
    """Yield the module-level names that are neither constants nor types."""
    for statement in ast.parse(file.read_text()).body:
        match statement:
            case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)) if name.islower():
                yield f"{file.stem}.{name}"


def test_the_run_is_the_only_module_variable():
    assert [name for file in PROVIDERS.rglob("*.py") for name in variables(file)] == ["provider_run.current"]


@pytest.mark.parametrize("configured", [False, True])
def test_the_provider_process_tunes_the_garbage_collector_and_an_import_does_not(configured):
    script = (
        "import atexit, gc\n"
        "before = gc.get_threshold()\n"
        "atexit.register(lambda: print(gc.get_threshold() != before, gc.get_freeze_count() > 10_000))\n"  # runs last
        "import proxmox_swarm.cli.main, proxmox_swarm.components.program\n"
        "from proxmox_swarm.providers.base.provider import Provider\n"
        f"if {configured}: Provider().configure(None)"
    )
    printed = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout
    assert printed.split() == [str(configured)] * 2
