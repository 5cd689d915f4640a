"""stacks/traefik with three instances, which all serve one certificate from the lab's ACME server."""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.stacks.shipped.authority import write_certificate
from tests.lab.support import ALL_NODES, until

ACME = ADDRESS["docker-infra-1"]
VIRTUAL_IP = "192.168.4.20"
SITE = "site.swarm.example"


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Iterator[Project]:
    """Three managers with Traefik on each, and a worker with an ACME server."""
    project = clusters.project()
    acme = project.project / "acme"
    shutil.copytree(Path(__file__).parent / "acme", acme)
    authority = write_certificate(acme, ACME).strip().replace("\n", "\\n")
    project.declare(
        nodes=dict.fromkeys(set(ALL_NODES) - {*MANAGERS, "docker-infra-1"}),
        cluster={"virtualIp": {"address": VIRTUAL_IP, "port": 443}},
        os={"firewall": {"allow": [{"ports": [80, 443]}, {"ports": [8056, 14000, 15000], "from": ["192.168.4.0/24"]}]}},
        overlays={"traefik": {}},
        secrets={"dns_credentials": f"HTTPREQ_ENDPOINT=http://{ACME}:8056\nACME_CA={authority}\n"},
        stacks={
            "acme": {"file": "acme/compose.yaml"},
            "traefik": {
                "after": ["acme"],
                "env": {
                    "DOMAINS": "swarm.example,*.swarm.example",
                    "ACME_SERVER": f"https://{ACME}:14000/dir",
                    "DNS_PROVIDER": "httpreq",
                    "DNS_RESOLVERS": "192.168.4.5:53",
                    "DNS_UNCHECKED": "true",
                },
            },
        },
    )
    project.make("up")
    yield project


def fetch_site(swarm: Project, address: str) -> tuple[str, str]:
    """Return the certificate serial and the response of one Traefik, trusting only the ACME server's root."""
    root = f"https://{ACME}:15000/roots/0"
    file = swarm.folder / "root.pem"
    script = (
        f"curl -fsSk {root} -o {file} && "
        f"curl -sS --max-time 10 --cacert {file} --resolve {SITE}:443:{address} -w '%{{certs}}' https://{SITE}/"
    )
    response = swarm.exec("sh", "-c", script, check=False).stdout
    serial = re.search(r"Serial Number:\s*(\S+)", response)
    return (serial[1] if serial else "", response)


def common_serial(swarm: Project, *excluded: str) -> str:
    """Return the serial of the certificate that all instances serve the site with, or "" if any fails or differs."""
    found = {fetch_site(swarm, ADDRESS[node]) for node in MANAGERS if node not in excluded}
    serials = {serial for serial, response in found if "nginx" in response}
    return serials.pop() if len(found) == 1 and len(serials) == 1 else ""


def test_every_traefik_instance_serves_the_same_certificate(swarm: Project) -> None:
    assert until(lambda: common_serial(swarm), 60, "the same certificate on all managers")


def test_http_redirects_to_https(swarm: Project) -> None:
    for node in MANAGERS:
        template = "%{http_code} %{redirect_url}"
        request = ("curl", "-sS", "-o", "/dev/null", "-w", template, "-H", f"Host: {SITE}", f"http://{ADDRESS[node]}/")
        assert swarm.exec(*request).stdout == f"301 https://{SITE}/"


def test_a_second_up_changes_nothing(swarm: Project) -> None:
    assert swarm.steps() == {}


def test_all_instances_serve_the_new_certificate_after_the_issuer_moves(swarm: Project) -> None:
    before = until(lambda: common_serial(swarm), 60, "the same certificate on all managers")
    manager = ADDRESS["docker-app-1"]
    (issuer_node,) = swarm.tasks("traefik_issuer", manager).values()
    swarm.ssh(manager, f"docker node update --availability drain {issuer_node}")
    try:
        until(lambda: common_serial(swarm, issuer_node) not in ("", before), 120, "another certificate on the others")
    finally:
        swarm.ssh(manager, f"docker node update --availability active {issuer_node}")


def test_the_virtual_ip_serves_the_site_after_its_manager_crashes(swarm: Project) -> None:
    until(
        lambda: common_serial(swarm) and "nginx" in fetch_site(swarm, VIRTUAL_IP)[1], 120, "the site at the virtual IP"
    )
    [holder] = [name for name in MANAGERS if f" {VIRTUAL_IP}/" in swarm.ssh(ADDRESS[name], "ip -4 -o address show")]
    swarm.faults.crash(VM_ID[holder])
    start_time = time.monotonic()
    until(lambda: "nginx" in fetch_site(swarm, VIRTUAL_IP)[1], 60, "the site again")
    print(f"{time.monotonic() - start_time:.1f} s without an answer")
