"""Measure time, bytes and memory behind a link with 40 ms of delay and 20 Mbit/s, with the state in S3."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.lab import Lab
from tests.bench import outcome, stack
from tests.lab.hosts.fleet import Fleet
from tests.lab.link import MIB, Traffic, command, remote_project
from tests.lab.project import ADDRESS, MANAGERS
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, docker, nodes_of, write
from tests.lab.support import ALL_NODES

IMAGE = "192.168.2.20:5000/library/busybox:1.37.0"
SERVICE = {"command": "sleep 100000", "init": True, "deploy": {"endpoint_mode": "dnsrr"}}
DOCKERFILE = f"FROM {IMAGE}\nRUN head -c 198000000 /dev/urandom > /dependencies\nCOPY app.txt /\n"
DATA = "/var/lib/docker/volumes/data_files/_data/file"
#: The services of one stack, and the stacks that make 200 services.
SERVICES, STACKS = 20, 10


@dataclass
class Cost:
    seconds: float
    traffic: Traffic
    #: The peak sum of the resident memory of the command's processes, in bytes.
    memory: int


def resident(pid):
    total = 0
    with suppress(OSError):  # the process has exited
        total += int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(map(resident, children.read_text().split()))
    return total


def median(costs):
    return sorted(costs, key=lambda cost: cost.seconds)[len(costs) // 2]


class Bench:
    def __init__(self, swarm, rounds):
        self.swarm, self.rounds, self.version = swarm, rounds, 0
        self.stacks, self.nodes = {}, {}
        self.costs = {}
        self.services = lambda: docker(swarm, "service ls --format {{.Name}}")

    def measure(self, argv):
        swarm, memory = self.swarm, 0
        environment = {key: value for key, value in swarm.environment_inside().items() if key != "PULUMI_PYTHON_CMD"}
        swarm.link.shape()
        with tempfile.TemporaryFile("w+") as log, swarm.link.counting() as traffic:
            started, options = time.monotonic(), {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            with subprocess.Popen(swarm.behind_link(*argv), cwd=swarm.project, env=environment, **options) as process:
                while process.poll() is None:
                    memory = max(memory, resident(process.pid))
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(0.25)
            seconds = time.monotonic() - started
            log.seek(0)
            assert process.returncode == 0, log.read()
        swarm.link.shape(0, 0)
        print(f"{' '.join(argv)[:60]}: {seconds:.1f} s, {traffic.total / MIB:.1f} MiB", flush=True)
        return Cost(seconds, traffic, memory)

    def declare(self, **stacks):
        self.stacks = {name: value for name, value in (self.stacks | stacks).items() if value is not None}
        self.swarm.declare(stacks=self.stacks, nodes=self.nodes)

    def up(self, **stacks):
        self.declare(**stacks)
        self.swarm.cli("up --yes")

    def write(self, name, services, **more):
        write(self.swarm, name, {"compose.yaml": json.dumps({"services": services, **more})})

    def change_line(self, name, source):
        self.version += 1
        self.write(name, {"a": {**SERVICE, **source, "environment": {"V": str(self.version)}}})

    def deploy(self, name, argv=None):
        cost = self.measure(argv or command(f"deploy {name} --yes"))
        outcome.assert_deployed(self.swarm.ssh(ADDRESS[MANAGER], outcome.tasks(f"{name}_a")), f"V={self.version}")
        return cost

    def one_line(self):
        plain = ["docker", "-H", f"ssh://ansible@{ADDRESS[MANAGER]}", "stack", "deploy", "--detach=false"]
        plain += ["-c", "stacks/line/compose.yaml", "plain"]
        self.change_line("line", {"image": IMAGE})
        self.up(line={})
        self.swarm.remote(*plain)
        ours, dockers = [], []
        for _ in range(self.rounds):
            self.change_line("line", {"image": IMAGE})
            ours.append(self.deploy("line"))
            dockers.append(self.deploy("plain", plain))
        docker(self.swarm, "stack rm plain")
        self.costs |= {"`deploy` of one line": median(ours), "`docker stack deploy --detach=false`": median(dockers)}
        # Any option for Pulumi turns the inline refresh off.
        for name, options in {"": "", ", with a separate refresh": " -- --parallel=32"}.items():
            costs = [self.measure(command(f"up --yes{options}")) for _ in range(self.rounds)]
            self.costs[f"`up` without changes{name}"] = median(costs)
        return median(ours).seconds / median(dockers).seconds

    def deploy_source(self):
        text = f"{time.time()}"
        write(self.swarm, "built", {"app/app.txt": text})
        cost = self.measure(command("deploy built --yes"))
        (node,) = nodes_of(self.swarm, "built_a")
        assert docker(self.swarm, "exec $(docker ps -qf name=built_a) cat /app.txt", node) == text
        return cost

    def build(self):
        write(self.swarm, "built", {"app/Dockerfile": DOCKERFILE, "app/app.txt": "first"})
        self.change_line("built", {"build": "app"})
        self.up(built={})
        built, unbuilt = [], []
        for _ in range(self.rounds):
            built.append(self.deploy_source())
            self.change_line("built", {"build": "app"})
            unbuilt.append(self.deploy("built"))
        self.costs["`deploy` of one line in a 200 MB image"] = median(built)
        self.costs["`deploy` of the same stack without a build"] = median(unbuilt)
        return max(cost.traffic.total for cost in built), median(built).seconds / median(unbuilt).seconds

    def move(self):
        self.write("data", {"a": {**SERVICE, "image": IMAGE, "volumes": ["files:/files"]}}, volumes={"files": {}})
        self.up(data={})
        (source,) = nodes_of(self.swarm, "data_a")
        target = next(name for name in WORKERS if name != source)
        digest = self.swarm.ssh(ADDRESS[source], f"head -c 1G /dev/urandom | tee {DATA} | md5sum")
        cost = self.costs["`volumes move` of 1 GiB"] = self.measure(command(f"volumes move data_files --to {target}"))
        assert self.swarm.ssh(ADDRESS[target], f"md5sum <{DATA}") == digest
        assert nodes_of(self.swarm, "data_a") == [target]
        return cost.traffic.total

    def add_services(self, numbers):
        """Create stacks whose services have no tasks. Return the cost, and the state's growth for each service."""
        idle = {**SERVICE, "image": IMAGE, "deploy": {"replicas": 0, "endpoint_mode": "dnsrr"}}
        self.write("many", {f"s{number}": idle for number in range(SERVICES)})
        before = len(json.dumps(self.swarm.state()))
        self.declare(**{f"many{number}": {"file": "stacks/many/compose.yaml"} for number in numbers})
        cost, count = self.measure(command("up --yes")), len(numbers) * SERVICES
        assert self.services().count("many") == count
        growth = (len(json.dumps(self.swarm.state())) - before) / count
        self.up(**{f"many{number}": None for number in numbers})
        return cost, growth

    def grow(self, names, more=None):
        self.swarm.names, self.nodes = list(names), more or {}
        self.up()


@contextmanager
def cluster():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as lab, tempfile.TemporaryDirectory() as folder:
        try:
            with (
                remote_project(Path(lab), Path(folder, "project"), (MANAGER, *WORKERS)) as swarm,
                Path(os.devnull).open("w") as swarm.transcript,
            ):
                swarm.images("busybox:1.37.0")
                yield swarm
        finally:
            Lab(Path(lab)).down()


def services_on_hosts():
    """Create 200 services on existing hosts. Their state lacks the encrypted first-boot files, which do not compress."""
    with cluster() as swarm:
        bench, fleet = Bench(swarm, 1), Fleet(swarm, swarm.project)
        fleet.add(hosts := {f"host-{number}": f"192.168.4.{200 + number}" for number in range(3)})
        nodes = {name: fleet.entry(name, role="worker") for name in hosts}
        nodes["host-0"]["role"] = "manager"
        bench.services = lambda: fleet.ssh("host-0", "docker service ls --format {{.Name}}")
        bench.grow([], nodes)
        return bench.add_services(range(STACKS))[0]


def main(args):
    """Time, bytes and memory at 40 ms and 20 Mbit/s, with the state in S3."""
    with cluster() as swarm:
        bench = Bench(swarm, args.rounds)
        against_docker = bench.one_line()
        build_bytes, against_no_build = bench.build()
        move_bytes = bench.move()
        _, small = bench.add_services(range(1))
        many = bench.costs["`up` that creates 200 services"] = bench.add_services(range(STACKS))[0]
        bench.grow(ALL_NODES)
        seven = bench.costs["`deploy` of one line in a 200 MB image, seven nodes"] = bench.deploy_source()
        bench.up(built=None)
        more = stack.workers(20 - len(ALL_NODES))
        for name in list(more)[: 5 - len(MANAGERS)]:
            more[name]["pool"] = "app"
        bench.grow(ALL_NODES, more)
        _, large = bench.add_services(range(1))
    on_hosts = bench.costs["`up` that creates 200 services on existing hosts"] = services_on_hosts()
    print("| Command | Time | Nodes and API | State, up | State, down | Peak memory |\n|---|---|---|---|---|---|")
    for name, cost in bench.costs.items():
        sizes = (
            f"{size / MIB:.2f} MiB" for size in (cost.traffic.cluster, cost.traffic.state_up, cost.traffic.state_down)
        )
        print(f"| {name} | {cost.seconds:.1f} s | {' | '.join(sizes)} | {cost.memory / MIB:.0f} MiB |")
    print(
        f"one line in a 200 MB image: {build_bytes / MIB:.1f} MiB, seven nodes {seven.traffic.total / MIB:.1f} (aim 5)"
    )
    print(f"its time against a deployment without a build: {against_no_build:.2f} (aim 1.5)")
    print(f"`volumes move` of 1 GiB: {move_bytes / MIB:.1f} MiB (aim 5)")
    print(f"`deploy` of one line against Docker: {against_docker:.2f} (aim 1.5)")
    uploads = f"{many.traffic.state_up / MIB:.1f} MiB, on existing hosts {on_hosts.traffic.state_up / MIB:.1f}"
    print(f"state uploaded while creating 200 services: {uploads} (aim 25)")
    print(f"state for each service: {large:.0f} bytes on 20 nodes, {small:.0f} on 3, {large / small:.2f} (aim 1.2)")
