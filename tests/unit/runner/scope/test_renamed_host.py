"""A renamed Proxmox VE host is detected before any change, and the state is updated."""

from __future__ import annotations

import copy
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.hosts import NO_MEMBER
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.scope.renamed_host import moved_nodes, record_moves
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.state import State
from tests import golden
from tests.unit.runner.states import IMAGE, VM, Json, dangling, find, image, node_resources

ROOT = Path(__file__).parents[4]
OLD, NEW = "pve02", "rack-2"
HOST_NODES = ("docker-app-2", "docker-infra-2")


def declared(**hosts: str) -> Settings:
    """Production settings with some hosts renamed."""
    raw = copy.deepcopy(dict(read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")))
    raw["proxmox"]["hosts"] = {hosts.get(name, name): host for name, host in raw["proxmox"]["hosts"].items()}
    for node in raw["nodes"].values():
        node["host"] = hosts.get(node["host"], node["host"])
    return load(raw, project="swarm", stack="prod", base=ROOT)


@pytest.fixture
def state() -> Json:
    """Production as it was recorded before the host was renamed."""
    resources = [image(host) for host in ("pve01", "pve02", "pve03")]
    for node in declared().nodes.values():
        resources += node_resources(node.name, node.host, data=node.data is not None)
    for machine in (resource for resource in resources if resource["type"] == VM):
        machine["replacementTrigger"] = f"image 1 generation 1 host {machine['inputs']['nodeName']} nics 2"
    return {"resources": resources}


@pytest.fixture
def proxmox(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Proxmox VE lists only the new host name, with all VMs of the old one."""
    nodes = declared(pve02=NEW).nodes
    client = SimpleNamespace(
        guests=lambda: [Guest(node.vm_id, name, node.host, "qemu", "running", ()) for name, node in nodes.items()],
        hosts=lambda: dict.fromkeys(("pve01", NEW, "pve03"), "online"),
    )
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: client)
    monkeypatch.setattr(machines, "unavailable_hosts", lambda _, hosts: {OLD: NO_MEMBER} if OLD in hosts else {})
    return client


def test_a_rename_is_detected_after_a_refresh_recorded_the_new_host_name(proxmox, state):
    for name in HOST_NODES:
        find(state, VM, name)["inputs"]["nodeName"] = NEW
    assert moved_nodes(declared(pve02=NEW), State(state)) == dict.fromkeys(HOST_NODES, (OLD, NEW))


def test_an_offline_host_whose_vms_run_elsewhere_is_not_treated_as_renamed(
    proxmox: Any, state: Json, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {OLD: "is offline"})
    excluded = exclusions.find(declared(), State(state))
    golden.check(str(excluded), "pve02", "docker-app-2", "rack-2", "docker-infra-2")


def test_the_state_is_updated_to_the_new_host_name(proxmox: Any, state: Json) -> None:
    settings = declared(pve02=NEW)
    found = moved_nodes(settings, State(state))
    assert found == dict.fromkeys(HOST_NODES, (OLD, NEW))
    assert record_moves(State(state), found)
    assert State(state).vm_hosts == {name: node.host for name, node in settings.nodes.items()}
    assert f'"{OLD}"' not in str(state).replace("'", '"') and f"host {OLD}" not in str(state)
    assert find(state, IMAGE, f"image-{NEW}")["inputs"]["nodeName"] == NEW
    assert not dangling(state)
    assert not moved_nodes(settings, State(state)) and not exclusions.find(settings, State(state))


def test_an_existing_image_on_the_new_host_is_reused(proxmox: Any, state: Json) -> None:
    """For example, high availability has started the VMs on a host that already has other nodes."""
    record_moves(State(state), dict.fromkeys(HOST_NODES, (OLD, "pve03")))
    names = [r["urn"].rpartition("::")[2] for r in state["resources"] if r["type"] == IMAGE]
    assert sorted(names) == ["image-pve01", "image-pve03"]
    assert not dangling(state)


def test_a_host_change_only_in_the_settings_is_not_a_rename(proxmox: Any, state: Json) -> None:
    """The VMs are still on their recorded hosts."""
    settings = declared(pve01="pve03", pve03="pve01")
    assert set(moved_nodes(settings, State(state))) == set()
