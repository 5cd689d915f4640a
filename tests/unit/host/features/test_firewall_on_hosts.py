"""Firewall checks on an existing host that runs standalone containers and other servers."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from proxmox_swarm.host.features import firewall
from proxmox_swarm.host.remote.features import firewall as remote
from tests.unit.host.fake_host import FakeHost

# In the format of `ss -Hlntup` (iproute2 6.1).
SS = """\
udp UNCONN 0 0   127.0.0.53%lo:53   0.0.0.0:* users:(("systemd-resolve",pid=90,fd=17))
udp UNCONN 0 0         0.0.0.0:51820 0.0.0.0:*
tcp LISTEN 0 128       0.0.0.0:22   0.0.0.0:* users:(("sshd",pid=120,fd=3))
tcp LISTEN 0 50           [::]:445     [::]:* users:(("smbd",pid=130,fd=30))
tcp LISTEN 0 128         [::1]:631     [::]:* users:(("cupsd",pid=140,fd=6))
"""


def container(name, address, port, labels=None):
    ports = {"80/tcp": [{"HostIp": address, "HostPort": port}], "81/tcp": None}
    return {"Name": f"/{name}", "Config": {"Labels": labels}, "NetworkSettings": {"Ports": ports}}


@pytest.fixture
def engine(tmp_path, monkeypatch):
    objects = {
        "container": [
            container("camera", "::", "8080"),
            container("private", "127.0.0.1", "8081"),
            container("web.1", "::", "8082", {"com.docker.swarm.task.id": "t"}),
        ],
        "network": [{"Name": "bridge", "Options": {"com.docker.network.bridge.name": "docker0"}}, {"Name": "none"}],
    }
    host = FakeHost(tmp_path, monkeypatch)
    host.programs |= {"ss": SS, "docker": lambda kind, verb, *_: "id" if verb == "ls" else json.dumps(objects[kind])}
    monkeypatch.setattr(firewall, "run_feature", lambda _, __, action, *a, **k: remote.main({"action": action}))
    return objects


def closed_ports(*opened):
    return firewall.require_no_blocked_containers(SimpleNamespace(target="ida"), opened)


def test_blocking_the_port_of_a_standalone_container_is_refused(engine):
    with pytest.raises(firewall.CutsOffContainers) as refused:
        closed_ports("22/tcp")
    assert (refused.value.ports, refused.value.bridges) == ({"8080/tcp": "camera"}, {})


def test_a_bridge_that_the_rules_treat_as_external_is_refused(engine):
    engine["network"].append({"Name": "sensors", "Options": {"com.docker.network.bridge.name": "sens0"}})
    with pytest.raises(firewall.CutsOffContainers) as refused:
        closed_ports("22/tcp", "8080/tcp")
    assert refused.value.bridges == {"sens0": "sensors"}


def test_other_listening_ports_that_will_be_blocked_are_listed(engine):
    assert closed_ports("22/tcp", "8080/tcp") == ["445/tcp (smbd)", "51820/udp (kernel)"]
