"""Measure the cost of a backup, a restore and the probes of `status`."""

import os
import statistics
import time
from collections import defaultdict

from tests.bench.deployments import cluster
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, docker, write

APP = """
services:
  app: {image: "busybox:1.37.0", command: sleep 100000, init: true, volumes: [data:/data], deploy: {endpoint_mode: dnsrr}}
volumes: {data: }
"""
DATA = "/var/lib/docker/volumes/shop_data/_data"
RESTIC = "docker exec $(docker ps -qf name=backup_volumes) restic --quiet"
#: `status` with or without its probes, by the last argument.
WITHOUT_PROBES = """
import sys
from proxmox_swarm.cli.main import main
from proxmox_swarm.swarm.status import collect
if sys.argv.pop() == "without":
    collect._with_probes = lambda status, *_, **__: status
main()
"""


def measure(swarm, *argv):
    """Return a command's seconds, and the peak memory of its largest process in MiB."""
    started, process = time.monotonic(), swarm.open(*argv)
    output = process.stdout.read()
    _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, output
    return time.monotonic() - started, usage.ru_maxrss / 1024


def round_trip(args):
    """A backup and a restore of 1 GiB, compared with restic alone and a restart of the service."""
    with cluster([MANAGER]) as swarm:

        def on_node(script):
            started = time.monotonic()
            swarm.ssh(ADDRESS[MANAGER], script)
            return time.monotonic() - started

        def fill(files):  # New random data, so that restic can neither skip nor compress any.
            write_files = f"for n in $(seq {files}); do head -c 16M /dev/urandom > $n; done"
            on_node(f"cd {DATA}; {write_files}; cksum * > /tmp/sums; sync")

        def with_product(files):
            fill(files)
            backup = measure(swarm, "proxmox-swarm", "volumes", "backup", "shop_data")
            on_node(f"rm {DATA}/*")
            restore = measure(swarm, "proxmox-swarm", "volumes", "restore", "shop_data")
            on_node(f"cd {DATA}; cksum * | cmp - /tmp/sums")
            return backup[0] + restore[0], max(backup[1], restore[1])

        def plain():
            fill(64)
            seconds = on_node(f"{RESTIC} backup --host plain /volumes/shop_data/_data")
            on_node(f"rm {DATA}/*")
            seconds += on_node(f"{RESTIC} restore --host plain latest:/volumes/shop_data/_data -t /host{DATA} && sync")
            on_node(f"cd {DATA}; cksum * | cmp - /tmp/sums")
            return seconds, on_node("docker service update --force --quiet shop_app")

        write(swarm, "shop", {"compose.yaml": APP})
        stacks = {"shop": {}, "backup": {"env": {"BACKUP_REPOSITORY": "/repository"}}}
        swarm.declare(stacks=stacks, secrets={"backup_password": "bench", "backup_s3": "[default]"})
        swarm.make("up")
        small = with_product(1)[1]
        rounds = [(*with_product(64), *plain()) for _ in range(args.rounds)]
    seconds, memory, restic, restart = map(statistics.median, zip(*rounds, strict=True))
    print(f"proxmox-swarm {seconds:.1f} s, restic {restic:.1f} s, restart {restart:.1f} s")
    print(f"ratio without the restart {(seconds - restart) / restic:.2f}")
    print(f"peak memory: {small:.0f} MiB for 16 MiB, {memory:.0f} MiB for 1 GiB")


def probes(args):
    """`status` of 30 tasks on three nodes, with and without its probes."""
    deploy = "{endpoint_mode: dnsrr, mode: global}"
    common = f'image: "busybox:1.37.0", command: httpd -f, volumes: [data:/data], secrets: [key], deploy: {deploy}'
    services = "".join(
        f"  s{n}: {{{common}, ports: [{{target: 80, published: 800{n}, mode: host}}]}}\n" for n in range(10)
    )
    times = defaultdict(list)
    with cluster() as swarm:
        write(
            swarm,
            "s",
            {"compose.yaml": f"services:\n{services}volumes: {{data: }}\nsecrets: {{key: {{external: true}}}}"},
        )
        swarm.declare(stacks={"s": {}}, secrets={"key": {"generate": 1}})
        swarm.make("up")
        assert docker(swarm, "service ls").count("3/3") == 10
        for side in ("with", "without") * 3 * args.rounds:
            times[side].append(measure(swarm, "python", "-c", WITHOUT_PROBES, "status", side)[0])
    probing, plain = map(statistics.median, times.values())
    print(f"with probes {probing:.2f} s, without {plain:.2f} s, ratio {probing / plain:.2f}")
