"""`doctor` checks a stack of VMs as the program of `plan` and `up` does, on the state of a release."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.finding import Finding, refusals_in
from proxmox_swarm.operations import doctor
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.state import State
from tests.unit.components.test_preflight import (
    WITH_DISK,
    WITHOUT_DISK,
    declared,
    refusal_without_proxmox,
)
from tests.unit.lab.pve.support import Cluster
from tests.unit.lab.pve.test_doctor import NODE, SETTINGS, run_doctor
from tests.upgrade.compare import recorded


@pytest.fixture
def stack(monkeypatch):
    """Run `doctor` without contacting Proxmox VE or the nodes. ``visited`` has the addresses that it would log in to."""
    state, visited = State.from_deployment(recorded("state.json.gz")["deployment"]).copy(), {}
    monkeypatch.setattr(doctor, "require_optional", lambda *_: None)
    monkeypatch.setattr(doctor, "_backend", lambda *_: Finding("backend"))
    monkeypatch.setattr(doctor, "open_stack", lambda *_: SimpleNamespace(exists=lambda: True, state=lambda: state))
    monkeypatch.setattr(doctor.preflight, "checks", lambda *_, **__: [])
    monkeypatch.setattr(
        doctor.checkup, "examine", lambda _, at, __: visited.update({t.node: t.address for t in at}) or []
    )

    def refusals(settings):
        monkeypatch.setattr(doctor, "current_settings", lambda *_: settings)
        return refusals_in(doctor.findings("lab", Path()))

    return SimpleNamespace(state=state, visited=visited, refusals=refusals)


@pytest.mark.parametrize(
    ("generation", "nodes", "count"), [(1, {}, 0), (2, {}, 1), (1, {WITH_DISK: {"dataId": 4790}}, 1)]
)
def test_doctor_reports_the_changes_that_up_refuses(stack, generation, nodes, count):
    stack.state.first_boots[WITHOUT_DISK].outputs["generation"] = generation
    up_refusals = refusal_without_proxmox(declared(nodes), stack.state)
    assert len(up_refusals) == count
    assert [f"{line}. Nothing was changed" for line in stack.refusals(declared(nodes))] == up_refusals


def test_doctor_accepts_a_renamed_host_which_up_records(stack):
    assert stack.refusals(declared(rename=("pve02", "rack-2"))) == []


def test_doctor_checks_a_node_at_its_deployed_address(stack):
    stack.refusals(declared({WITHOUT_DISK: {"ip": 59}}))
    assert stack.visited == {name: node.address for name, node in declared().nodes.items()}


@pytest.mark.parametrize(("owner", "taken"), [("prod", False), ("staging", True), (None, True)])
def test_a_vm_with_the_name_of_a_node_needs_the_marker_of_the_stack(tmp_path, owner, taken):
    notes = str(Marker("swarm", owner, NODE, "c")) if owner else "made by hand"
    found = run_doctor(Cluster(tmp_path), guest={"vmid": SETTINGS.vms[NODE].vm_id, "name": NODE, "description": notes})
    assert [finding.what for finding in found if finding.blocks] == ["VM ids"] * taken


@pytest.mark.parametrize("built", [False, True])
def test_an_offline_host_blocks_only_if_a_vm_must_be_created_on_it(tmp_path, built):
    nodes = [node for node in SETTINGS.vms.values() if built]

    def answers(path, answer):
        if path == "cluster/resources":
            return [*answer, *({"vmid": n.vm_id, "node": n.host, "type": "qemu", "status": "unknown"} for n in nodes)]
        return (
            [{**e, "status": "offline"} if e["node"] == "pve03" else e for e in answer] if path == "nodes" else answer
        )

    found = {finding.what: finding.blocks for finding in run_doctor(Cluster(tmp_path), answers) if finding.problem}
    assert found == {"host pve03": not built}


@pytest.mark.parametrize("in_use", [False, True])
def test_a_missing_device_blocks_only_a_node_that_changes(stack, tmp_path, monkeypatch, in_use):
    def checks(settings, _renew, **options):
        found = run_doctor(Cluster(tmp_path), settings=settings, **options)
        [device] = [finding for finding in found if finding.what.startswith("USB") and finding.problem]
        return [device]

    monkeypatch.setattr(doctor.preflight, "checks", checks)
    stack.state.vms[WITHOUT_DISK].outputs["usbs"] = [{"mapping": "zigbee"}] * in_use
    assert bool(stack.refusals(declared({WITHOUT_DISK: {"usb": ["zigbee"]}}))) != in_use
