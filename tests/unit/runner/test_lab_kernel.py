"""The warnings about published ports and service names in a lab without IPVS."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.common import hints
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.runner import lab_kernel
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests.unit.state.records import record, state_of


def state(**modes):
    node = {"node": "a", "address": "10.0.0.1", "user": "ops", "host_key": "ssh-ed25519 A"}
    resources = [{"type": Kind.HOST_STATE, "urn": "u::a", "inputs": node}]
    for name, listed in modes.items():
        ports = [{"TargetPort": 80, "PublishedPort": 80 + n, "PublishMode": mode} for n, mode in enumerate(listed)]
        inputs = fields_of({"Name": name, "EndpointSpec": {"Ports": ports}})
        resources.append({"type": Kind.SERVICE, "urn": f"u::{name}", "inputs": inputs})
    return state_of(*resources)


@pytest.mark.parametrize(("in_lab", "ipvs", "warns"), [(True, False, True), (True, True, False), (False, False, False)])
def test_only_services_on_the_mesh_of_a_lab_without_ipvs_are_named(monkeypatch, in_lab, ipvs, warns):
    monkeypatch.setattr(hints, "in_lab", lambda: in_lab)
    node = SimpleNamespace(run=lambda *_, **__: SimpleNamespace(code=int(not ipvs)))
    monkeypatch.setattr(connection, "connect", lambda *_: node)
    found = state(a_mesh=["ingress"], a_both=["host", "ingress"], a_host=["host"], a_none=[])
    warning = lab_kernel.mesh_warning("lab", found) or ""
    assert [name in warning for name in ("a_mesh", "a_both", "a_host", "a_none")] == [warns, warns, False, False]


def test_the_commands_are_for_the_stack_of_the_run(monkeypatch):
    monkeypatch.setattr(hints, "in_lab", lambda: True)
    node = SimpleNamespace(run=lambda *_, **__: SimpleNamespace(code=1))
    monkeypatch.setattr(connection, "connect", lambda *_: node)
    assert lab_kernel.mesh_warning("demo", state(web=["ingress"])).split("`")[3::2] == [
        "lab exec -- proxmox-swarm destroy --stack demo",
        "lab down",
        "lab up --kernel full",
        "lab exec -- proxmox-swarm up --stack demo",
    ]


@pytest.mark.parametrize("ipvs", [True, False])
def test_a_failed_service_names_the_virtual_ips_of_its_stack_in_a_lab_without_ipvs(monkeypatch, ipvs):
    monkeypatch.setattr(hints, "in_lab", lambda: True)
    node = SimpleNamespace(run=lambda *_, **__: SimpleNamespace(code=int(not ipvs)))
    monkeypatch.setattr(connection, "connect", lambda *_: node)
    modes = {"shop_migrate": "vip", "shop_db": "vip", "shop_cache": "dnsrr", "blog_db": "vip"}
    services = [
        record(Kind.SERVICE, name, fields_of({"Name": name, "EndpointSpec": {"Mode": mode}}), of=name.split("_")[0])
        for name, mode in modes.items()
    ]
    found = state_of(*(one.record for one in state().resources), *services)
    warning = lab_kernel.virtual_ip_warning("lab", found, {services[0]["urn"]}) or ""
    assert [name for name in modes if name in warning] == ([] if ipvs else ["shop_db"])
