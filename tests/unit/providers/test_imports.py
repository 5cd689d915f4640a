"""An unchanged preview imports every provider twice, in the program and in the provider process, and calls little."""

import subprocess
import sys

PROGRAM = """
import importlib, pkgutil, sys
from proxmox_swarm.providers import state_paths
for folder in state_paths.FOLDERS:
    package = importlib.import_module(f"{state_paths.PACKAGE}.{folder}")
    for module in pkgutil.iter_modules(package.__path__):
        if module.name != "vm_control":  # a helper that providers import inside functions
            importlib.import_module(f"{package.__name__}.{module.name}")
print(*sys.modules)
"""
LIBRARIES = {"asyncssh", "docker", "requests", "proxmoxer", "cryptography", "pydantic"}
SLOW = LIBRARIES | {"proxmox_swarm.swarm.engine.managers", "proxmox_swarm.host.ssh.connection"}


def test_importing_the_providers_loads_no_client():
    loaded = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True).stdout.split()
    assert "proxmox_swarm.providers.swarm.member" in loaded
    assert not SLOW.intersection(loaded)
