"""The virtual IP keeps serving a page when the manager that holds it loses power or its engine stops."""

from __future__ import annotations

import json
import time

from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import until

NODES = MANAGERS
VIRTUAL_IP = "192.168.4.20"
PAGE = {
    "services": {
        "page": {
            "image": "nginx:1.30.7-alpine",
            "ports": [{"target": 80, "published": 8080, "mode": "host"}],
            "deploy": {"mode": "global", "endpoint_mode": "dnsrr"},
        }
    }
}


def responds(swarm: Project) -> bool:
    got = swarm.exec("curl", "--silent", "--fail", "--max-time", "1", f"http://{VIRTUAL_IP}:8080/", check=False)
    return got.returncode == 0


def holders(swarm: Project, names: list[str]) -> list[str]:
    return [name for name in names if f" {VIRTUAL_IP}/24 " in swarm.ssh(ADDRESS[name], "ip -4 -o address show")]


def test_the_virtual_ip_fails_over_when_a_manager_or_its_engine_stops(swarm: Project) -> None:
    (swarm.project / "page.json").write_text(json.dumps(PAGE))
    shared = {
        "cluster": {"virtualIp": {"address": VIRTUAL_IP, "port": 8080}},
        "stacks": {"page": {"file": "page.json"}},
    }
    swarm.declare(**shared)
    swarm.make("up")
    until(lambda: responds(swarm), 20, "a page")
    [first] = holders(swarm, [*MANAGERS])
    others = [name for name in MANAGERS if name != first]

    swarm.faults.crash(VM_ID[first])
    start_time = time.monotonic()
    until(lambda: responds(swarm), 10, "a page from another manager")
    assert time.monotonic() - start_time < 5
    [second] = holders(swarm, others)

    swarm.make("up")
    assert holders(swarm, [*MANAGERS]) == [second], "the virtual IP does not move back"

    swarm.ssh(ADDRESS[second], "systemctl stop docker.socket docker")
    until(lambda: responds(swarm), 15, "a page from a manager with a running engine")
    swarm.ssh(ADDRESS[second], "systemctl start docker.socket docker")

    swarm.declare(stacks=shared["stacks"])
    swarm.up()
    assert holders(swarm, [*MANAGERS]) == [] and swarm.steps() == {}
