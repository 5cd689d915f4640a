"""stacks/traefik with three instances, which all serve one certificate from the lab's ACME server."""

from __future__ import annotations

import re
import shlex
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.stacks.shipped.authority import write_certificate
from tests.lab.support import ALL_NODES, ROOT, until

ACME = ADDRESS["docker-infra-1"]
VIRTUAL_IP = "192.168.4.20"
SITE = "site.swarm.example"


def declare(project: Project, **variables: str) -> None:
    """Declare three managers with Traefik on each, and a worker with an ACME server."""
    authority = (project.project / "acme" / "certificate.pem").read_text().strip().replace("\n", "\\n")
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
                    **variables,
                },
            },
        },
    )


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Iterator[Project]:
    project = clusters.project()
    shutil.copytree(Path(__file__).parent / "acme", project.project / "acme")
    write_certificate(project.project / "acme", ACME)
    declare(project)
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


def key_types(swarm: Project) -> set[str]:
    """Return the key algorithm of the certificate that each instance serves the site with, or its error."""
    responses = [fetch_site(swarm, ADDRESS[node])[1] for node in MANAGERS]
    return {found[1] if (found := re.search(r"Public Key Algorithm:\s*(\S+)", one)) else one for one in responses}


def test_every_traefik_instance_serves_the_same_certificate(swarm: Project) -> None:
    assert until(lambda: common_serial(swarm), 60, "the same certificate on all managers")


def test_the_certificate_has_an_ecdsa_key(swarm: Project) -> None:
    """With Traefik's default, RSA-4096, handshakes queue up on a busy node until the health check fails."""
    assert key_types(swarm) == {"id-ecPublicKey"}


def test_http_redirects_to_https(swarm: Project) -> None:
    for node in MANAGERS:
        template = "%{http_code} %{redirect_url}"
        request = ("curl", "-sS", "-o", "/dev/null", "-w", template, "-H", f"Host: {SITE}", f"http://{ADDRESS[node]}/")
        assert swarm.exec(*request).stdout == f"301 https://{SITE}/"


def test_a_second_up_changes_nothing(swarm: Project) -> None:
    assert swarm.steps() == {}


def test_the_manuals_commands_change_the_key_type(swarm: Project) -> None:
    section = (ROOT / "docs" / "shipped-stacks.md").read_text().partition("### Change the certificate's key")[2]
    commands = section.split("```")[1].replace("manager-1", MANAGERS[0]).splitlines()[1:]
    declare(swarm, ACME_KEY_TYPE="RSA2048")
    for command in commands:
        swarm.exec("env", "PROXMOX_SWARM_STACK=lab", *shlex.split(command))
        assert key_types(swarm) <= {"id-ecPublicKey", "rsaEncryption"}
    until(lambda: key_types(swarm) == {"rsaEncryption"}, 120, "an RSA certificate on all managers")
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
