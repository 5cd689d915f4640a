"""For each fault, curl decides whether the application works. `status` or `doctor` must agree, and its command must help."""

import json
import re
from dataclasses import dataclass

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.stacks.deploy.support import MANAGER, docker, write
from tests.lab.support import until

pytestmark = pytest.mark.long

NODES = [MANAGER, WORKER := "docker-infra-1"]
COMPOSE = """
x-server: &server
  image: busybox:1.37.0
  command: httpd -f -h /etc
  stop_grace_period: 1s
  deploy: &deploy
    endpoint_mode: dnsrr
    placement: {constraints: [node.role == manager]}
    restart_policy: {delay: 1s}
    update_config: {order: start-first, monitor: 1s}
services:
  api: *server
  search: *server
  web:
    <<: *server
    command: sh /start.sh
    ports: [{target: 80, published: 8080, mode: host}, {target: 443, published: 8443, mode: host}]
    secrets: [token]
    volumes: [data:/data, /var/lib/data/uploads:/uploads, ./start.sh:/start.sh:ro, ./page.sh:/page.sh:ro, ./title:/title:ro]
    deploy: {<<: *deploy, placement: {constraints: [node.role == worker]}, update_config: {monitor: 1s}}
  helper: {<<: *server, deploy: {<<: *deploy, placement: {constraints: [node.role == worker]}}}
  job: {image: "busybox:1.37.0", command: sleep 2, deploy: {mode: replicated-job, endpoint_mode: dnsrr}}
volumes: {data: }
secrets: {token: {external: true}}
"""
START = """
mkdir -p /www/cgi-bin; cp /page.sh /www/cgi-bin/page; chmod +x /www/cgi-bin/page
httpd -h /www
until [ -e /data/poison ]; do sleep 1; done
sleep 20; echo "cannot parse /data/poison"; exit 1
"""
PAGE = """#!/bin/sh -e
cat /run/secrets/token /title > /dev/null
for folder in /data /uploads; do head -c 65536 /dev/zero > $folder/$$; rm $folder/$$; done
wget -q -O /dev/null http://api/passwd
printf 'Content-Type: text/plain\\r\\n\\r\\nworks'
"""
WEB, API = (f"$(docker ps -qf name=shop_{name})" for name in ("web", "api"))
PID = f"$(docker inspect -f '{{{{.State.Pid}}}}' {WEB})"
DATA = "/var/lib/docker/volumes/shop_data/_data"


@dataclass(frozen=True)
class Fault:
    script: str
    #: A pattern for the report, with the node or service.
    reported: str
    node: str = WORKER
    #: If the suggested command only shows the cause: what it must print, and what the user then does.
    shows: str = ""
    then: str = ""
    command: str = "status"


FAULTS = {
    "no inodes": Fault(
        f"mkdir {DATA}/sessions; cd {DATA}/sessions; seq 70000 | xargs touch 2>/dev/null; true",
        "shop_web.*/data.*inodes",
        shows="_data/sessions",
        then=f"rm -r {DATA}/sessions",
    ),
    "full disk": Fault(
        f"mkdir {DATA}/logs; cd {DATA}/logs; fallocate -l 2G a; cat /dev/zero > b; sync; cat /dev/zero > c; true",
        "shop_web.*/data.*full",
        shows="_data/logs",
        then=f"rm -r {DATA}/logs",
    ),
    "immutable volume": Fault(f"chattr +i {DATA}", "shop_web.*immutable"),
    "paused container": Fault(f"docker pause {WEB}", "shop_web.*paused"),
    "suspended process": Fault(f"docker kill --signal STOP {API}", "shop_api.*suspended", MANAGER),
    "blocked overlay": Fault("iptables -I INPUT -p udp --dport 4789 -j DROP", f"{WORKER}.*overlay"),
    "dead server process": Fault(f"docker exec {WEB} killall httpd", "shop_web.*listen"),
    "missing secret": Fault(
        f"nsenter -m -t {PID} sh -c 'umount /run/secrets/token; rm -r /run/secrets'", "shop_web.*secret token"
    ),
    "missing config": Fault(f"nsenter -m -t {PID} sh -c 'umount /title; rm /title'", "shop_web.*config /title"),
    "replaced folder": Fault("cd /var/lib/data; rm -r uploads; mkdir uploads", "shop_web.*/uploads.*deleted"),
    "task without its interface": Fault(f"nsenter -n -t {PID} ip link set eth0 down", "shop_web.*overlay"),
    "no name server": Fault(f"nsenter -n -t {PID} iptables -t nat -F", "shop_web.*resolve", command="doctor"),
    "flushed iptables": Fault("iptables -F", f"{WORKER}.*8080/tcp of shop_web"),
    "no forwarding": Fault("sysctl -w net.ipv4.ip_forward=0", f"{WORKER}.*8080/tcp of shop_web"),
    "dead tunnel": Fault(
        "for ns in /run/docker/netns/1-*; do nsenter --net=$ns ip link set vxlan0 down; done", f"{WORKER}.*overlay"
    ),
    "scaled to nothing": Fault("docker service scale -d shop_api=0", "shop_api.*scaled", MANAGER),
    "crash loop": Fault(
        f"touch {DATA}/poison", "shop_web: 1 of 1.*stay up", shows="/data/poison", then=f"rm {DATA}/poison"
    ),
}


def create(lab, folder):
    project = Project(lab, folder, NODES)
    write(project, "shop", {"compose.yaml": COMPOSE, "start.sh": START, "page.sh": PAGE, "title": "Shop"})
    project.declare(nodes={WORKER: {"data": 1}})
    project.make("up")
    project.ssh(ADDRESS[WORKER], "mkdir /var/lib/data/uploads")
    project.declare(nodes={WORKER: {"data": 1}}, stacks={"shop": {}}, secrets={"token": {"generate": 1}})
    project.make("up")
    return project


@pytest.fixture(scope="module")
def swarm(site, tmp_path_factory):
    return create(site.folder, tmp_path_factory.mktemp("declared") / "project")


def works(swarm):
    return (
        swarm.exec("curl", "-s", "-m", "5", f"http://{ADDRESS[WORKER]}:8080/cgi-bin/page", check=False).stdout
        == "works"
    )


def assert_repaired(swarm):
    until(lambda: works(swarm), 120, "the application works again")
    until(lambda: not swarm.exec("proxmox-swarm", "status", check=False).returncode, 120, "a healthy status")


@pytest.mark.parametrize("name", FAULTS)
def test_the_fault_is_reported_and_the_suggested_command_helps(swarm, name):
    fault = FAULTS[name]
    assert works(swarm)
    swarm.ssh(ADDRESS[fault.node], f"systemctl reset-failed docker; {fault.script}")
    until(lambda: not works(swarm), 120, "a failed request")

    def report():
        done = swarm.exec("proxmox-swarm", fault.command, check=False)
        print(done.stdout, done.stderr)
        return done.returncode == 1 and re.search(rf"{fault.reported}(?s:.*?)(?:next:|→) (.*)", done.stdout)

    # Only these two take time to count as a fault.
    found = until(report, 180 if name in ("crash loop", "dead server process") else 0, "the report")
    assert fault.shows in swarm.exec("sh", "-c", found[1].partition("    ")[0]).stdout
    if fault.then:
        swarm.ssh(ADDRESS[fault.node], fault.then)
    assert_repaired(swarm)


def test_up_replaces_a_task_that_lacks_its_secret(swarm):
    swarm.ssh(ADDRESS[WORKER], FAULTS["missing secret"].script)
    assert not works(swarm)
    assert "HEALTHY" in swarm.make("up").stdout
    assert works(swarm)


def test_the_network_report_finds_a_blocked_overlay(swarm):
    with swarm.rules({ADDRESS[WORKER]: ["INPUT -p udp --dport 4789 -j DROP"]}):
        done = swarm.exec("proxmox-swarm", "status", "--network", check=False)
    assert done.returncode == 1 and "4789/udp" in done.stdout


def test_fifty_checks_of_a_busy_cluster_give_no_alarm(swarm):
    """The cluster has an old crash, an unused port, a job, updates, requests, a firewall and a slow node."""
    docker(swarm, f"kill {API}")
    assert_repaired(swarm)
    work = {
        MANAGER: "docker service update -q --force shop_search; docker service update -q --force shop_job",
        WORKER: "curl -s localhost:8080/cgi-bin/page; kill -STOP $pid; sleep 1; kill -CONT $pid; sleep 1",
    }
    for node, step in work.items():
        swarm.ssh(
            ADDRESS[node],
            f"pid=$(cat /run/docker.pid); touch /run/busy; while [ -e /run/busy ]; do {step}; done >/dev/null 2>&1 &",
        )
    try:
        with swarm.rules({ADDRESS[WORKER]: ["PREROUTING -t raw -p tcp --dport 8080 ! -i lo -j DROP"]}):
            assert not works(swarm)
            checks = [
                json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout) for _ in range(50)
            ]
            doctor = swarm.exec("proxmox-swarm", "doctor", check=False).stdout
    finally:
        swarm.on_all_nodes(lambda address: swarm.ssh(address, "rm /run/busy"))
    assert [check["problems"] for check in checks if check["exit"]] == []
    assert not [note for check in checks for note in check["notes"] if "probe" in note]
    assert re.search("^note .*8080/tcp", doctor, re.MULTILINE) and not re.search("WRONG +(service|network)", doctor), (
        doctor
    )
