"""The program that declares resources imports the domain, and a preview calls nothing of it."""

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


def test_ssh_and_docker_libraries_are_loaded_by_the_first_call_only() -> None:
    ended = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert ended.stdout == "[]\n"
