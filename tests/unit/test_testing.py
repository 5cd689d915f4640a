"""``proxmox_swarm.testing``, used as a user's unit test would use it."""

import runpy
import socket
import subprocess
import sys

import pulumi
import pytest

import proxmox_swarm as swarm
from tests.unit.components.graph import ROOT
from tests.unit.components.typed import IMAGE, KEY, compose, small

#: Pulumi's own way: one set_mocks for the module. Its mocks know nothing about the components.
PLAIN_MOCKS = """
import pulumi
import proxmox_swarm as swarm
from tests.unit.components.typed import small

class Plain(pulumi.runtime.Mocks):
    def new_resource(self, args):
        return args.name, args.inputs
    def call(self, args):
        return {}

for mocks in (swarm.testing.Mocks(), Plain()):
    pulumi.runtime.set_mocks(mocks, preview=isinstance(mocks, Plain))

    @pulumi.runtime.test
    def test():
        return swarm.SwarmCluster("prod", small(worker_pools={})).manager_addresses.apply(print)

    test()
"""


def test_a_test_contacts_nothing_and_runs_no_command_although_the_shell_has_credentials(monkeypatch, tmp_path):
    contacted = []
    for name in ("connect", "connect_ex"):
        monkeypatch.setattr(socket.socket, name, lambda _, address: contacted.append(address) or 1 / 0)
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *_, **__: contacted.append(host) or 1 / 0)
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "me@pve!real=11111111-1111-1111-1111-111111111111")
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
    host = {"address": "192.0.2.9", "host_key": " ".join(KEY.split()[:2]), "label_rules": {"cpus": {"fact": "cpus"}}}
    file = compose(tmp_path, volumes=["/srv/data:/data"], environment={"ID": "${ID:-}"})

    def program():
        nodes = {"pi": {**host, "may_be_offline": True}}
        secrets = {"token": {"command": ["touch", str(tmp_path / "ran")]}}
        cluster = swarm.SwarmCluster("prod", small(nodes=nodes, secrets=secrets, stacks={"shop": {"file": file}}))
        swarm.Stack("own", swarm.StackArgs(swarm=cluster.ref(), file=file, env={"ID": cluster.cluster_id}))
        return cluster.node_details

    mocks = swarm.testing.run(program)
    assert contacted == [] and not (tmp_path / "ran").exists()
    assert [node["name"] for node in mocks.result] == ["app-1", "manager-1", "pi"]
    assert mocks.inputs("Service")["own_web"]["env"] == {"ID": swarm.testing.CLUSTER_ID}
    assert mocks.inputs("VmLegacy").keys() == {"manager-1", "app-1", "app-1-data"}


def test_each_run_starts_again_also_after_a_refusal():
    with pytest.raises(pulumi.RunError, match=r"managers\.count"):
        swarm.testing.run(lambda: swarm.SwarmCluster("prod", small(managers={"count": -1})))
    for _ in range(2):
        assert len(swarm.testing.run(lambda: swarm.SwarmCluster("prod", small())).inputs("Member")) == 2


def test_a_stack_of_another_project_gets_a_swarm():
    def program():
        ref = swarm.SwarmRef.of(pulumi.StackReference("organization/swarm/prod"))
        service = swarm.Service(
            image="nginx:1", env={"TOKEN": pulumi.Output.secret("a"), "AT": ref.node("manager-1").address}
        )
        return swarm.Stack("shop", swarm.StackArgs(swarm=ref, services={"web": service})).services

    mocks = swarm.testing.run(program)
    assert mocks.result == ["shop_web"]
    assert mocks.inputs("Service")["shop_web"]["env"] == {"TOKEN": "a", "AT": "192.0.2.1"}


def test_the_example_is_short_and_declares_what_it_says(monkeypatch):
    folder = ROOT / "examples" / "cluster"
    monkeypatch.chdir(folder)
    config = {"imageUrl": IMAGE["url"], "imageSha512": IMAGE["sha512"], "sshKey": KEY}
    mocks = swarm.testing.run(lambda: runpy.run_path("__main__.py") and None, config=config)
    assert sorted(member["role"] for member in mocks.inputs("Member").values()) == ["manager"] * 3 + ["worker"] * 2
    assert len((folder / "__main__.py").read_text().splitlines()) < 40
    assert (folder / "__main__.py").read_text().split("\n\n", 1)[1] in (ROOT / "README.md").read_text()


def test_pulumis_own_test_functions_work_with_these_mocks_and_with_plain_ones():
    done = subprocess.run([sys.executable, "-c", PLAIN_MOCKS], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == ["['192.168.4.30']"] * 2, done.stderr
    assert done.returncode == 0 and "proxmox_swarm.testing.Mocks" in done.stderr
