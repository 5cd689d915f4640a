"""Helpers for the tests of `deploy`."""

import shlex

from tests.lab.project import ADDRESS
from tests.lab.support import IMAGE_BUILD_TIMEOUT

MANAGER = "docker-app-1"
WORKERS = ["docker-infra-1", "docker-infra-2"]


def write(swarm, stack, files):
    for name, text in files.items():
        path = swarm.project / "stacks" / stack / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def cli(swarm, line, check=True):
    options, dashes, command = line.partition(" -- ")
    done = swarm.run(
        *shlex.split(f"proxmox-swarm {options} --stack lab{dashes}{command}"), check=check, timeout=IMAGE_BUILD_TIMEOUT
    )
    print(f"$ {line}\n{done.stdout}{done.stderr}", flush=True)
    return done


def docker(swarm, line, node=MANAGER):
    return swarm.ssh(ADDRESS[node], f"docker {line}").strip()


def nodes_of(swarm, service):
    """Return the nodes with a task whose current and desired states are both running."""
    lines = docker(
        swarm, f"service ps -f desired-state=running --format '{{{{.CurrentState}}}} {{{{.Node}}}}' {service}"
    )
    return sorted(line.split()[-1] for line in lines.splitlines() if line.startswith("Running"))
