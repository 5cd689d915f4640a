"""The warning about published ports in a lab without IPVS."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.common import hints
from proxmox_swarm.operations import routing_mesh
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests.unit.state.records import state_of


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
    monkeypatch.setattr(routing_mesh, "connect", lambda *_: node)
    found = state(a_mesh=["ingress"], a_both=["host", "ingress"], a_host=["host"], a_none=[])
    warning = routing_mesh.mesh_warning("lab", found) or ""
    assert [name in warning for name in ("a_mesh", "a_both", "a_host", "a_none")] == [warns, warns, False, False]


def test_the_commands_are_for_the_stack_of_the_run(monkeypatch):
    monkeypatch.setattr(hints, "in_lab", lambda: True)
    node = SimpleNamespace(run=lambda *_, **__: SimpleNamespace(code=1))
    monkeypatch.setattr(routing_mesh, "connect", lambda *_: node)
    assert routing_mesh.mesh_warning("demo", state(web=["ingress"])).split("`")[3::2] == [
        "lab exec -- proxmox-swarm destroy --stack demo",
        "lab down",
        "lab up --kernel full",
        "lab exec -- proxmox-swarm up --stack demo",
    ]
