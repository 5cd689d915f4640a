"""A task whose container was created but not yet started when dockerd stopped."""

import base64
import shlex

import pytest

from proxmox_swarm.host.script import ARGV, payload
from tests.lab.project import ADDRESS, Project
from tests.lab.support import until

pytestmark = pytest.mark.long

MANAGER = "docker-app-1"
NODE_ADDRESS = ADDRESS[MANAGER]
#: Swarm creates the next task's container immediately, and starts it after the restart delay.
FAIL_A_TASK = """
set -e; printf correct-horse | docker secret create word -; printf blue | docker config create color -
docker service create --quiet --no-resolve-image --name shop --stop-signal KILL --secret word --config color \
  --restart-delay 45s sleeper
docker kill $(docker ps -qf name=shop)
"""


def test_a_task_that_waited_during_the_restart_gets_its_secrets_and_configs(site, tmp_path):
    swarm = Project(site.folder, tmp_path / "project", [MANAGER])
    swarm.declare()
    swarm.make("up")
    swarm.add_image()
    swarm.ssh(NODE_ADDRESS, FAIL_A_TASK)
    until(lambda: swarm.ssh(NODE_ADDRESS, "docker ps -aqf status=created").strip(), 30, "the next task's container")

    # A clean stop leaves a container only if it is being created at that moment. A killed dockerd always leaves it.
    swarm.ssh(NODE_ADDRESS, "systemctl kill --kill-whom=main -s KILL docker; systemctl stop docker.socket docker")
    # The last step of `recover` and `restore`.
    finish = payload("swarm_files", {"root": "/var/lib/docker", "finish": True, "timeout": 120})
    swarm.ssh(NODE_ADDRESS, f"echo {base64.b64encode(finish).decode()} | base64 -d | {shlex.join(ARGV)}")

    container = until(lambda: swarm.ssh(NODE_ADDRESS, "docker ps -qf name=shop").strip(), 180, "a running task")
    root = f"/proc/$(docker inspect -f {{{{.State.Pid}}}} {container})/root"
    assert swarm.ssh(NODE_ADDRESS, f"cat {root}/run/secrets/word {root}/color") == "correct-horseblue"
