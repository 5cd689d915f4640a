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


def test_a_refresh_of_claims_does_not_load_the_settings_model() -> None:
    program = "import sys, proxmox_swarm.proxmox.ownership; sys.exit('pydantic' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
