"""The complete program on the production stack: its outputs, and its choice of bring-up or rolling order."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from typing import Any

import pulumi
import pytest

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.planning.last_up import LastUp, last_up
from proxmox_swarm.components.virtual_machine import OWN_DISKS
from proxmox_swarm.proxmox import endpoint
from tests import golden
from tests.unit.components.graph import (
    PRIVATE,
    ROOT,
    SECRET,
    UNLOCK,
    Graph,
    bring_up,
    build,
    prod,
    run,
    run_main,
    stack_config,
)

OUTPUTS = {
    "access",
    "caDigest",
    "clusterId",
    "dockerContext",
    "dockerHost",
    "dockerSshOpts",
    "ingressAddresses",
    "managerAddresses",
    "nodes",
    "previousUnlockKey",
    "resources",
    "sshHostKeys",
    "sshKnownHosts",
    "sshUser",
    "stacks",
    "undeclared",
    "unlockKey",
}
SECRETS = {"previousUnlockKey", "unlockKey"}
NODE = {
    "address",
    "availability",
    "detail",
    "engineId",
    "host",
    "id",
    "labels",
    "datastore",
    "name",
    "pool",
    "role",
    "verdict",
    "vmId",
}


PROBED_ENDPOINTS: list[tuple[str, ...]] = []


@pytest.fixture(scope="module", autouse=True)
def no_network() -> Iterator[None]:
    def first(endpoints: Any) -> str:
        PROBED_ENDPOINTS.append(tuple(endpoints))
        return str(endpoints[1])

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(endpoint, "first_answering", first)
        for name in ("PROXMOX_SWARM_ESTABLISHED", "PROXMOX_SWARM_FIRST"):
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(scope="module")
def fresh(no_network: None) -> Graph:
    """The graph of a stack that has never been deployed."""
    return run_main(stack_config())


def edges(graph: Graph) -> dict[str, set[str]]:
    """Return the direct dependencies of each resource, except for workloads."""
    own = [key for key, resource in graph.resources.items() if "swarm:index:Workloads" not in resource.urn]
    return {key: graph.direct(key) for key in own}


def test_the_stack_has_exactly_the_expected_outputs(fresh: Graph) -> None:
    outputs = fresh.outputs
    assert set(outputs) == OUTPUTS
    assert len(outputs["nodes"]) == 7
    assert all(set(node) == NODE for node in outputs["nodes"])


def test_every_output_is_documented_and_nothing_else_is() -> None:
    page = (ROOT / "docs" / "reference.md").read_text()

    def first_column(heading):
        section = page.partition(f"{heading}\n")[2].partition("\n#")[0]
        cells = [line.split("|")[1] for line in section.splitlines() if line.startswith("| `")]
        return set(re.findall(r"`(\w+)`", " ".join(cells)))

    assert first_column("## Stack outputs") == OUTPUTS | {"stacksDown"}
    assert first_column("### The `nodes` output") == NODE | {"devices"}


def test_outputs_describe_the_cluster(fresh: Graph) -> None:
    outputs = fresh.outputs
    assert outputs["clusterId"] == "the cluster's id"
    assert outputs["managerAddresses"] == ["192.168.4.30", "192.168.4.31", "192.168.4.32"]
    assert outputs["ingressAddresses"] == [f"192.168.4.{n}" for n in (30, 31, 32, 40, 41, 42, 50)]
    assert outputs["sshUser"] == "ansible"
    assert outputs["sshHostKeys"]["swarmpit-mgmt"] == "ssh-ed25519 swarmpit-mgmt"
    assert "192.168.4.50 ssh-ed25519 swarmpit-mgmt" in outputs["sshKnownHosts"]
    assert outputs["dockerContext"] == "docker context create swarm-prod --docker host=ssh://ansible@192.168.4.30"
    assert outputs["nodes"][6] == {
        "name": "swarmpit-mgmt",
        "id": "node id of swarmpit-mgmt",
        "engineId": "engine id of swarmpit-mgmt",
        "role": "worker",
        "availability": "active",
        "address": "192.168.4.50",
        "host": "pve01",
        "pool": "mgmt",
        "vmId": 4300,
        "datastore": "tank",
        "labels": {"portainer.data": "true"},
        "verdict": "ok",
        "detail": "",
    }


def test_the_unlock_keys_are_the_only_secrets_in_the_outputs(fresh: Graph) -> None:
    assert all(fresh.outputs[name] == {**SECRET, "value": UNLOCK} for name in SECRETS)
    text = json.dumps({name: value for name, value in fresh.outputs.items() if name not in SECRETS})
    assert PRIVATE not in text and UNLOCK not in text
    assert next(iter(SECRET)) not in text
    assert "PRIVATE KEY" not in text
    assert "SWMTKN" not in text


def test_a_new_stack_uses_the_bring_up_order(fresh: Graph) -> None:
    assert edges(fresh) == edges(bring_up())


def test_an_established_cluster_gets_a_rolling_update_with_unhealthy_nodes_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_FIRST", "docker-app-3 swarmpit-mgmt")
    graph = run_main(stack_config(), {"clusterId": "7q3x"})
    assert edges(graph) == edges(build(prod(), established=True, first=["docker-app-3", "swarmpit-mgmt"]))


def test_new_workers_do_not_wait_for_the_rolling_update_of_other_workers() -> None:
    nodes = [{"name": node.name} for node in prod().nodes.values() if node.name != "docker-infra-2"]
    graph = run_main(stack_config(), {"clusterId": "7q3x", "nodes": nodes})
    existing = {node["name"] for node in nodes}
    assert edges(graph) == edges(build(prod(), established=True, there=existing))
    assert "Member docker-infra-1" not in graph.transitive("VmLegacy docker-infra-2")


def test_manually_moved_disks_stay_until_another_datastore_is_declared(monkeypatch: pytest.MonkeyPatch) -> None:
    config = {**stack_config(), "swarm:stacks": "{}"}
    first = run_main(config)
    last = {"clusterId": "7q3x", "nodes": first.outputs["nodes"]}

    def vms_ignoring(graph: Graph, ignored: Collection[str]) -> set[str]:
        return {vm.name for vm in graph.of("VmLegacy") if set(ignored) <= set(vm.request.ignoreChanges)}

    nodes = {*prod().nodes}
    assert vms_ignoring(first, OWN_DISKS) == set(), "a new resource is created at its declared location"
    assert vms_ignoring(run_main(config, last), OWN_DISKS) == nodes
    without_datastore = [{key: value for key, value in node.items() if key != "datastore"} for node in last["nodes"]]
    assert vms_ignoring(run_main(config, {**last, "nodes": without_datastore}), OWN_DISKS) == nodes, (
        "an older state does not record it"
    )

    declared = json.loads(config["swarm:nodes"])
    declared["docker-app-1"]["datastore"] = "local-lvm"
    hosts = json.loads(config["swarm:proxmox"])
    hosts["hosts"]["pve01"]["datastores"] = ["local-lvm"]
    moved = {**config, "swarm:nodes": json.dumps(declared), "swarm:proxmox": json.dumps(hosts)}
    assert vms_ignoring(run_main(moved, last), OWN_DISKS) == nodes - {"docker-app-1"}
    # A node that is excluded from one run must still be moved by the next.
    for name, value in RunOptions(excluded=("docker-app-1",)).added_to({}).items():
        monkeypatch.setenv(name, value)
    assert run_main(moved, last).outputs["nodes"] == last["nodes"]


def test_a_firewall_warns_about_undeclared_members_that_it_would_block(monkeypatch: pytest.MonkeyPatch) -> None:
    warned: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: warned.append(text))
    last = {"clusterId": "7q3x", "undeclared": [{"hostname": "old-1", "address": "192.168.4.9", "id": "x"}]}
    config = {**stack_config(), "swarm:stacks": "{}"}
    run_main(config, last)
    assert not [text for text in warned if "firewall" in text]
    with_firewall = json.dumps({**json.loads(config["swarm:os"]), "firewall": {}})
    run_main({**config, "swarm:os": with_firewall}, last)
    golden.check([text for text in warned if "firewall" in text], "old-1")


def test_a_published_port_that_the_firewall_blocks_gets_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    warned: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: warned.append(text))
    config = stack_config()

    def hints(allow: list[dict[str, Any]]) -> list[str]:
        warned.clear()
        run_main({**config, "swarm:os": json.dumps({**json.loads(config["swarm:os"]), "firewall": {"allow": allow}})})
        return [text for text in warned if "firewall" in text]

    golden.check(hints([]), "edge_gateway", "80/tcp", "os.firewall.allow")
    assert hints([{"ports": [80]}]) == []


def read_last_up(last: dict[str, Any], override: bool | None = None) -> tuple[LastUp, list[tuple[str, Any]]]:
    """Return the result of ``last_up`` and the engine calls that it made."""
    found: list[LastUp] = []

    async def main() -> None:
        found.append(await last_up(override))

    graph = run(lambda: pulumi.run(main), last)
    assert graph.urns() == [], "a lookup must not create a resource: a refresh would show its drift"
    return found[0], graph.calls


@pytest.mark.parametrize(
    ("last", "expected"),
    [
        ({}, LastUp(False)),
        ({"clusterId": ""}, LastUp(False)),
        ({"clusterId": None}, LastUp(False)),
        ({"dockerContext": "an up that failed"}, LastUp(False)),
        ({"clusterId": "7q3x"}, LastUp(True)),
        (
            {"clusterId": "7q3x", "nodes": [{"name": "a"}, {"name": "b"}]},
            LastUp(True, frozenset("ab"), datastores={}, devices={}),
        ),
    ],
)
def test_a_cluster_is_established_once_the_outputs_have_a_cluster_id(last: dict[str, Any], expected: LastUp) -> None:
    expected_calls = [("pulumi:pulumi:readStackOutputs", {"name": "organization/swarm/prod"})]
    assert read_last_up(last) == (expected, expected_calls)


@pytest.mark.parametrize("override", [True, False])
def test_the_established_option_overrides_the_last_outputs(override: bool) -> None:
    assert read_last_up({} if override else {"clusterId": "7q3x"}, override) == (LastUp(override), [])


def test_the_provider_uses_the_first_reachable_endpoint(fresh: Graph) -> None:
    assert PROBED_ENDPOINTS[0] == ("https://pve01:8006", "https://pve02:8006", "https://pve03:8006")
    assert fresh["proxmoxve proxmox"].inputs["endpoint"] == "https://pve02:8006"


def test_invalid_settings_fail_the_program_with_every_problem() -> None:
    config = stack_config()
    nodes = json.loads(config["swarm:nodes"])
    nodes["docker-app-1"]["host"] = "pve09"
    nodes["docker-app-2"]["id"] = nodes["docker-app-3"]["id"]
    with pytest.raises(pulumi.RunError) as refused:
        run_main({**config, "swarm:nodes": json.dumps(nodes)})
    assert "pve09" in str(refused.value)
    assert "4102" in str(refused.value)


def test_a_finding_of_the_last_up_is_not_reported_as_current(monkeypatch: pytest.MonkeyPatch) -> None:
    warned: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: warned.append(text))
    read_last_up({"clusterId": "7q3x", "nodes": [{"name": "otto", "detail": "no-route"}]})
    assert [("otto: no-route" in text, "`up`" in text) for text in warned] == [(True, True)]
