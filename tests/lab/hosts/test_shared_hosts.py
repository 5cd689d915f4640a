"""An existing host keeps its containers and its configuration through a join, a removal and a destroy."""

from __future__ import annotations

import json
from pathlib import Path

import asyncssh
import pytest

from tests.lab.hosts.fleet import STACK
from tests.lab.support import until

pytestmark = pytest.mark.scenario

HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102"}
IMPORT = """
tar -C / -ch usr/bin/sleep lib64/ld-linux-x86-64.so.2 lib/x86_64-linux-gnu/libc.so.6 |
docker import --change 'CMD ["/usr/bin/sleep", "infinity"]' - sleeper
"""
KEY = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
PARAMETER = "net.ipv4.tcp_keepalive_time"
SECTIONS = {
    "access": {"keys": [KEY]},
    "docker": {"daemon": {"labels": ["site=attic"], "log-driver": "local"}, "prune": "weekly"},
    "os": {"sysctl": {PARAMETER: "601"}, "dns": {"search": ["attic.lab"], "servers": ["192.168.4.5"]}, "firewall": {}},
}
LISTING = """
find /etc /root/.ssh /home/*/.ssh /usr/local /var/lib/proxmox-swarm -printf '%p %y %m %u %l\\n' 2>/dev/null
find /etc /root/.ssh /home/*/.ssh -type f -exec sha256sum {} + 2>/dev/null
docker inspect own --format '{{.State.Status}} {{.State.StartedAt}} {{.State.Pid}}'
docker info --format '{{.Name}} {{.Labels}} {{.Swarm.LocalNodeState}}'
docker ps -a --format 'container {{.Names}}'; docker network ls --format 'network {{.Name}}'; docker volume ls -q
systemctl show -p MainPID docker; sysctl net.ipv4.tcp_keepalive_time
iptables-save | grep -E 'INGRESS|gwbridge'; true
"""


#: Serves only the test's own `sudo -n sh -c`, so that the product has to do without.
WITHOUT_SUDO = """
printf '#!/bin/sh\\n[ "$2" = sh ] || exit 127\\nshift; exec "$@"\\n' >/tmp/sudo && install /tmp/sudo /usr/bin/sudo
"""
WITHOUT_DOCKER = """
docker network rm -f docker_gwbridge
systemctl disable --now docker.socket docker containerd
DEBIAN_FRONTEND=noninteractive dpkg --purge docker.io docker-buildx docker-cli containerd runc
rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/docker
echo "deb [trusted=yes] file:/srv/offered ./" >/etc/apt/sources.list.d/offered.list
echo 'Acquire::http::Proxy::127.0.0.1 "DIRECT";' >/etc/apt/apt.conf.d/99-direct
! command -v dockerd
"""


def listing(fleet, name):
    return set(fleet.ssh(name, LISTING).splitlines())


def declare(fleet, *workers, **sections):
    nodes = {"anton": fleet.entry("anton", role="manager"), **{name: fleet.entry(name) for name in workers}}
    fleet.declare(**{"nodes": nodes, **SECTIONS, **sections})


def refusal(done):
    assert done.returncode != 0, done.stdout
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def before(fleet):
    fleet.hosts.add("anton", HOSTS["anton"], user="root")
    fleet.hosts.add("ida", HOSTS["ida"])
    fleet.wait(*HOSTS)
    fleet.ssh("anton", WITHOUT_SUDO)
    for name in HOSTS:
        fleet.ssh(name, f"{IMPORT}docker run -d --name own --stop-signal KILL -v own:/data sleeper")
    return {name: listing(fleet, name) for name in HOSTS}


def test_a_host_in_another_swarm_is_refused_unchanged(fleet, before):
    fleet.ssh("anton", "docker swarm init")
    cluster_id = fleet.ssh("anton", "docker info --format '{{.Swarm.Cluster.ID}}'").strip()
    declare(fleet, "ida")
    assert f"adopt: {cluster_id}" in refusal(fleet.command("up", "--yes", check=False))
    assert cluster_id in refusal(fleet.pulumi("preview", check=False))
    fleet.ssh("anton", "docker swarm leave --force")
    until(lambda: fleet.ssh("anton", "docker network rm -f docker_gwbridge && echo ok", check=False), 30, "no bridge")
    assert listing(fleet, "ida") ^ before["ida"] == set()
    assert not any("proxmox-swarm" in line for line in listing(fleet, "anton"))
    before["anton"] = listing(fleet, "anton")


def test_the_first_up_applies_the_settings_and_restarts_nothing(fleet, before):
    assert "log-driver" in fleet.command("up", "--yes").stdout
    for name in HOSTS:
        now = listing(fleet, name)
        assert {line for line in before[name] if line.startswith(("running ", "MainPID"))} < now
        assert {f"{name} [site=attic] active", f"{PARAMETER} = 601"} < now
        assert not any(line.startswith("/usr/local/bin/docker") for line in now - before[name])
        daemon = json.loads(fleet.ssh(name, "cat /etc/docker/daemon.json"))
        assert set(daemon) == {"insecure-registries", "registry-mirrors", "labels", "log-driver"}
    assert KEY in fleet.ssh("ida", "cat /home/pi/.ssh/authorized_keys")
    fleet.pulumi("preview", "--refresh", "--expect-no-changes")


def test_a_renamed_node_is_refused(fleet):
    declare(fleet, nodes={"anton": fleet.entry("anton", role="manager"), "berta": fleet.entry("ida")})
    assert all(name in refusal(done) for done in [fleet.pulumi("preview", check=False)] for name in ("berta", "ida"))


def test_a_removed_host_is_restored_to_its_original_state(fleet, before):
    service = "--name web --mode global -p 8080:80 --stop-signal KILL --no-resolve-image sleeper"
    fleet.ssh("anton", f"docker service create --detach {service}")
    until(lambda: "web." in fleet.ssh("ida", "docker ps"), 60, "a task on ida")
    declare(fleet)
    fleet.command("up", "--yes")
    assert set(fleet.nodes("anton")) == {"anton"}
    assert listing(fleet, "ida") ^ before["ida"] == set()


def test_a_reinstalled_host_joins_again(fleet):
    declare(fleet, "ida")
    fleet.pulumi("up", "--yes", "--skip-preview")
    former = fleet.nodes("anton")["ida"]["ID"]
    fleet.hosts.remove("ida")
    fleet.add({"ida": HOSTS["ida"]})
    declare(fleet, "ida")
    fleet.command("up", "--yes")
    ida = fleet.nodes("anton")["ida"]
    assert (ida["ID"] != former, ida["Status"]["State"]) == (True, "ready")
    assert len(fleet.ssh("anton", "docker node ls -q").split()) == 2
    assert f"{PARAMETER} = 601" in fleet.ssh("ida", f"sysctl {PARAMETER}")


def test_plain_pulumi_destroys_the_swarm_only_when_protection_is_overridden(fleet, before):
    refusal(fleet.pulumi("destroy", "--yes", "--skip-preview", check=False))
    assert f"--confirm {STACK}" in refusal(fleet.command("destroy", "--yes", check=False))
    assert len(fleet.nodes("anton")) == 2
    fleet.pulumi("destroy", "--yes", "--skip-preview", "--ignore-protect")
    assert listing(fleet, "anton") ^ before["anton"] == set()
    assert "ida [] inactive" in listing(fleet, "ida")


def test_an_offline_host_is_removed_from_an_adopted_swarm_and_the_swarm_is_destroyed(fleet):
    fleet.ssh("anton", "docker swarm init")
    cluster_id = fleet.ssh("anton", "docker info --format '{{.Swarm.Cluster.ID}}'").strip()
    fleet.declare(
        nodes={"anton": fleet.entry("anton", role="manager"), "ida": fleet.entry("ida")}, cluster={"adopt": cluster_id}
    )
    fleet.command("up", "--yes")
    assert (cluster_id in fleet.ssh("anton", "docker info"), len(fleet.nodes("anton"))) == (True, 2)
    fleet.hosts.stop("ida", cut=True)
    fleet.declare(nodes={"anton": fleet.entry("anton", role="manager")})
    assert "docker swarm leave" in fleet.command("up", "--yes").stdout
    assert set(fleet.nodes("anton")) == {"anton"}
    fleet.command("destroy", "--confirm", STACK)
    assert "anton [] inactive" in listing(fleet, "anton")


def test_destroy_uninstalls_an_engine_that_up_installed(fleet):
    build = (Path(__file__).parents[1] / "nodes/docker_packages.py").read_text()
    fleet.ssh(
        "anton", f"docker rm -f own; docker volume rm own; python3 -S - /srv/offered 29.8.2 <<'END'\n{build}\nEND"
    )
    fleet.ssh("anton", WITHOUT_DOCKER)
    plain = listing(fleet, "anton")
    # The packages come from the unsigned source above; apt only warns about a mirror that does not answer.
    key = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n"
    docker = {"repository": {"url": "http://127.0.0.1:8098", "key": key}}
    fleet.declare(nodes={"anton": fleet.entry("anton", role="manager")}, docker=docker)
    fleet.command("up", "--yes")
    assert fleet.nodes("anton")["anton"]["Description"]["Engine"]["EngineVersion"].startswith("29.8.2")
    fleet.command("destroy", "--confirm", STACK)
    assert fleet.ssh("anton", "command -v dockerd containerd; apt-mark showhold") == ""
    assert listing(fleet, "anton") ^ plain == set()
