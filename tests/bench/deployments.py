"""Measure the failed requests and the duration of a deployment, compared with plain Docker."""

from __future__ import annotations

import json
import statistics
import tempfile
import time
from collections import defaultdict
from contextlib import contextmanager
from pathlib import Path

from proxmox_swarm.lab import Lab
from tests.bench import outcome
from tests.lab.project import ADDRESS, Project
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, cli, docker, nodes_of, write
from tests.lab.stacks.deploy.traffic import App, requests
from tests.lab.support import until

STACKS, PLAIN_HOST = 20, "plain.example.org"


@contextmanager
def cluster(nodes=(MANAGER, *WORKERS)):
    with tempfile.TemporaryDirectory(dir="/var/tmp") as lab, tempfile.TemporaryDirectory() as folder:
        try:
            yield Project(Path(lab), Path(folder, "project"), nodes)
        finally:
            Lab(Path(lab)).down()


def stack_deploy(swarm, name, file, *variables):
    command = [
        "docker",
        "-H",
        f"ssh://ansible@{ADDRESS[MANAGER]}",
        "stack",
        "deploy",
        "--detach=false",
        "-c",
        file,
        name,
    ]
    swarm.exec("env", *variables, *command)


def failed_requests(args):
    """Failed requests to one replica in each kind of planned work."""
    counts = defaultdict(lambda: [0, 0])

    def count(key, action, **where):
        with requests(swarm, **where) as result:
            action()
        counts[key][0] += len(result.failures)
        counts[key][1] += len(result.failures) + len(result.answers)
        print(key, counts[key], *result.failures[:3], flush=True)

    def deploy_plain(version):
        stack_deploy(swarm, "plain", "stacks/hello/compose.yaml", "COMPOSE_PROJECT_NAME=plain", f"VERSION={version}")

    def drain_plain():
        (node,) = nodes_of(swarm, "plain_app")
        docker(swarm, f"node update --availability drain {node}")
        until(lambda: set(nodes_of(swarm, "plain_app")) - {node}, 120, "the task has moved")
        docker(swarm, f"node update --availability active {node}")

    with cluster() as swarm:
        app = App(swarm)
        app.start()
        for operation in App.OPERATIONS * args.rounds:
            count((operation, "ours"), getattr(app, operation))
        delivered = app.delivered()
        assert len(delivered) == len(set(delivered)), "a POST was delivered twice"
        deploy_plain(1)
        app.wait(PLAIN_HOST)
        count(("deploy", "plain"), lambda: deploy_plain(2), host=PLAIN_HOST)
        count(("rollback", "plain"), lambda: docker(swarm, "service rollback -q plain_app"), host=PLAIN_HOST)
        count(("drain", "plain"), drain_plain, host=PLAIN_HOST)
    print(f"| Operation | proxmox-swarm, {args.rounds} rounds | Docker, once |\n|---|---|---|")
    for operation in App.OPERATIONS:
        product, plain = counts[operation, "ours"], counts.get((operation, "plain"))
        print(
            f"| {operation} | {product[0]} of {product[1]} | {f'{plain[0]} of {plain[1]}' if plain else 'See drain.'} |"
        )


def one_change(args):
    """A one-line change among 60 services."""
    service = {"image": "192.168.2.20:5000/library/busybox:1.37.0", "command": "sleep 100000", "init": True}
    service["deploy"] = {"endpoint_mode": "dnsrr"}
    changing = {"a": {**service, "environment": {"V": "${V:-0}"}}}  # Docker waits for a stack's services one by one.
    files = {"compose.yaml": {"services": changing}, "other.yaml": {"services": dict.fromkeys("abc", service)}}
    times = defaultdict(list)
    with cluster() as swarm:
        swarm.make("up")
        swarm.run("lab", "images", "busybox:1.37.0")
        write(swarm, "s", {name: json.dumps(file) for name, file in files.items()})

        def declare(value):
            stacks = {f"s{number + 1}": {"file": "stacks/s/other.yaml"} for number in range(STACKS)}
            swarm.declare(stacks=stacks | {"s0": {"file": "stacks/s/compose.yaml", "env": {"V": value}}})

        declare("0")
        cli(swarm, "up")
        stack_deploy(swarm, "plain", "stacks/s/compose.yaml")
        for value in map(str, range(1, args.rounds + 1)):
            declare(value)
            for name in ("s0", "plain"):
                started = time.monotonic()
                if name == "plain":
                    stack_deploy(swarm, name, "stacks/s/compose.yaml", f"V={value}")
                else:
                    swarm.exec("env", "-u", "PULUMI_PYTHON_CMD", "proxmox-swarm", "deploy", name, "--yes")
                times[name].append(time.monotonic() - started)
                outcome.assert_deployed(swarm.ssh(ADDRESS[MANAGER], outcome.tasks(f"{name}_a")), f"V={value}")
    product, plain = (statistics.median(times[name]) for name in ("s0", "plain"))
    print(f"deploy {product:.1f} s, docker stack deploy {plain:.1f} s, ratio {product / plain:.2f}")
