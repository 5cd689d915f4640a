"""The two forms of ``SwarmCluster``: with only a name and settings, and with the released keyword arguments."""

from __future__ import annotations

import json
import runpy

import pulumi
import pytest
from pulumi.runtime.mocks import MockMonitor

from proxmox_swarm.common import atomic
from proxmox_swarm.common.run_options import CONTINUE, RunOptions
from proxmox_swarm.components.stack_config import read_settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.host import first_boot
from proxmox_swarm.providers.workarounds import silent_exit
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.state import Kind, protection
from tests.unit.components.graph import ROOT, Graph, prod, run, run_main, stack_config

NODE = "swarmpit-mgmt"


def short_form():
    SwarmCluster(pulumi.get_stack(), read_settings())


def described(graph):
    return {
        one.urn: (one.inputs, one.request.parent, graph.direct(key), one.request.protect, one.request.deletedWith)
        for key, one in graph.resources.items()
    }


@pytest.fixture(scope="module", autouse=True)
def first_up():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(endpoint, "first_answering", lambda endpoints: endpoints[0])
        patch.setattr(endpoint, "has_credentials", lambda: False)
        yield run_main(stack_config())


@pytest.fixture
def registered(monkeypatch):
    found = []
    monkeypatch.setattr(Graph, "add", lambda _, resource: found.append(resource))
    return found


def test_a_name_and_settings_declare_the_same_as_the_shipped_program(first_up):
    graph = run_main(stack_config(), program=short_form)
    assert graph.of("Service")
    assert described(graph) == described(first_up)
    assert graph.outputs == first_up.outputs


def test_the_second_run_changes_one_manager_at_a_time(first_up):
    graph = run_main(stack_config(), first_up.outputs, program=short_form)
    assert "Member docker-app-1" in graph.direct("VmLegacy docker-app-2") - first_up.direct("VmLegacy docker-app-2")


def test_a_guard_refuses_before_any_resource_is_declared(first_up, registered):
    config = {**stack_config(), "swarm:stacks": "{}"}
    nodes = {name: node for name, node in json.loads(config["swarm:nodes"]).items() if name != NODE}
    state = {claim.urn: {"outputs": claim.inputs} for claim in first_up.of("Claim")}
    with pytest.raises(pulumi.RunError, match=f"--remove {NODE}"):
        run_main({**config, "swarm:nodes": json.dumps(nodes)}, state=state, program=short_form)
    assert registered == []


def test_the_constructor_waits_for_the_refresh_without_blocking_the_root_resource(tmp_path, monkeypatch):
    """The command may give its verdict only when it sees the root resource's step."""
    verdict, register = tmp_path / "verdict", MockMonitor.RegisterResource

    def answer(monitor, request):
        if request.type == Kind.ROOT:
            atomic.write(verdict, CONTINUE)
        return register(monitor, request)

    monkeypatch.setattr(MockMonitor, "RegisterResource", answer)
    monkeypatch.setattr(silent_exit, "stop", lambda: pytest.fail("no verdict arrived"))
    for name, value in RunOptions(refresh_verdict=str(verdict), stacks=()).added_to({}).items():
        monkeypatch.setenv(name, value)
    assert run_main(stack_config(), program=short_form).of("Member")
    assert not verdict.exists()


def test_a_vm_records_its_protection_and_an_excluded_vm_keeps_its_record(first_up, monkeypatch):
    def protected(graph):
        return {vm.name for vm in graph.of("VirtualMachine") if graph.component_outputs[vm.urn][protection.OUTPUT]}

    assert protected(first_up) == {*prod().nodes}
    for name, value in RunOptions(excluded=(NODE,), stacks=()).added_to({}).items():
        monkeypatch.setenv(name, value)
    config = stack_config()
    config["swarm:proxmox"] = json.dumps({**json.loads(config["swarm:proxmox"]), "protect": False})
    state = {urn: {"outputs": outputs} for urn, outputs in first_up.component_outputs.items()}
    assert protected(run_main(config, state=state)) == {NODE}


def test_the_program_of_the_first_release_declares_the_same_resources(first_up):
    graph = run_main(stack_config(), program=lambda: runpy.run_path(str(ROOT / "tests/upgrade/record/main.txt")))
    assert graph.urns() == first_up.urns()
    assert graph.outputs == first_up.outputs


def test_released_arguments_declare_only_the_nodes_and_accept_their_released_defaults():
    defaults = {
        **dict.fromkeys(["endpoint", "swarm_id"], ""),
        **dict.fromkeys(["update_first", "excluded_nodes", "rekeyed", "data_examined", "first", "left"], ()),
        **dict.fromkeys(["existing_nodes", "engines", "datastores", "devices", "file_endings", "file_stems"]),
        **dict.fromkeys(["folders", "offline", "fact_labels", "there", "opts"]),
    }
    graph = run(lambda: SwarmCluster("prod", prod(), established=False, **defaults))
    assert described(graph) == described(run(lambda: SwarmCluster("prod", prod(), established=False)))
    assert (graph.calls, graph.outputs, graph.of("Workloads")) == ([], {}, [])


def test_released_arguments_reach_the_resources(monkeypatch):
    monkeypatch.setattr(first_boot, "with_keys", lambda text, _keys: text)  # The mocks render no cloud-config.
    arguments = {"file_stems": {NODE: "former"}, "file_endings": {NODE: ".yml"}, "rekeyed": [NODE]}
    graph = run(
        lambda: SwarmCluster("prod", prod(), established=True, endpoint="own", data_examined=[NODE], **arguments)
    )
    file = json.dumps(graph[f"FileLegacy {NODE}:keys"].inputs)
    assert "former" in file and ".yml" in file
    assert graph["proxmoxve proxmox"].inputs["endpoint"] == "own"
    assert [boot.name for boot in graph.of("FirstBoot") if "examined" in json.dumps(boot.inputs)] == [NODE]


@pytest.mark.parametrize(
    ("arguments", "named"), [({"left": [NODE]}, "established"), ({"established": True, "exclude": [NODE]}, "exclude")]
)
def test_an_incomplete_or_misspelled_plan_is_refused(registered, arguments, named):
    with pytest.raises(TypeError, match=named):
        run(lambda: SwarmCluster("prod", prod(), **arguments))
    assert registered == []
