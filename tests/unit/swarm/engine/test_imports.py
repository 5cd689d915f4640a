"""The Pulumi program imports the swarm modules, but a preview calls none of them."""

from __future__ import annotations

import subprocess
import sys

PROGRAM = """
import sys
import proxmox_swarm.swarm.cluster.bootstrap
import proxmox_swarm.swarm.membership.lifecycle
import proxmox_swarm.swarm.membership.maintenance
import proxmox_swarm.swarm.objects.networks
print(sorted({"asyncssh", "docker", "cryptography", "requests"} & sys.modules.keys()))
"""


def test_importing_swarm_modules_loads_no_ssh_or_docker_library() -> None:
    result = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert result.stdout == "[]\n"
