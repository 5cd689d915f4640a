"""The state grows with workloads plus nodes, not with their product."""

from __future__ import annotations

import json
from functools import cache

import pulumi
import pytest

from proxmox_swarm.components.base.dependencies import detached
from proxmox_swarm.components.service import File, Service
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.workloads.config import ConfigProvider
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.providers.workloads.secret import SecretProvider
from proxmox_swarm.providers.workloads.service import ServiceProvider
from proxmox_swarm.providers.workloads.volumes import VolumesProvider
from tests.unit.components.graph import SECRET, UNKNOWN, Graph, prod, run

PROVIDERS = {
    "Service shop_web": ServiceProvider,
    "Network shop_default": NetworkProvider,
    "Secret key": SecretProvider,
    "Config shop_page": ConfigProvider,
    "Volumes shop": VolumesProvider,
}


@cache
def graph_of(managers: int, workers: int) -> Graph:
    pools = ["app"] * managers + ["mgmt"] * workers
    hooks = {"afterUp": "true"}
    nodes = {
        f"node-{n:02}": {"pool": pool, "host": f"pve0{n % 3 + 1}", "id": 4100 + n, "ip": 30 + n, "hooks": hooks}
        for n, pool in enumerate(pools)
    }
    settings = prod(nodes=lambda _: nodes)

    def program() -> None:
        cluster = SwarmCluster("prod", settings, endpoint="https://pve01:8006/", established=False)
        web = Service(image="web:1", secrets={"key": File()}, configs={"/page": File()})
        args = StackArgs(cluster.ref(), services={"web": web}, secrets={"key": "text"}, configs={"page": "text"})
        cluster.run_after_up([*Stack("shop", args).deployed.values()])

    return run(program)


def stored_bytes(graph: Graph, key: str) -> int:
    """Return the size of a resource's values and dependencies, without the rest of the record that dilutes the ratio."""
    resource, provider = graph[key], PROVIDERS[key]()
    given = {name: value["value"] if name == "value" else value for name, value in resource.inputs.items()}
    record = {
        "inputs": provider.check({}, given).inputs,
        "outputs": provider.to_record(given),
        "dependencies": [*resource.request.dependencies],
        "propertyDependencies": {name: [*on.urns] for name, on in resource.request.propertyDependencies.items()},
    }
    return len(json.dumps(record, indent=4))


@pytest.fixture(autouse=True)
def no_swarm(monkeypatch):
    monkeypatch.setattr(provider_run, "current", provider_run.ProviderRun(swarms={"the cluster's id": None}))


@pytest.mark.parametrize("key", PROVIDERS)
def test_a_workload_on_twenty_nodes_stores_only_two_more_logins_than_on_three(key):
    small, large = (stored_bytes(graph_of(*size), key) for size in ((1, 2), (5, 15)))
    assert large - small < 400
    assert not key.startswith("Service") or large / small <= 1.2


def test_a_service_depends_on_every_member_through_the_cluster():
    graph = graph_of(5, 15)
    assert {str(member) for member in graph.of("Member")} <= graph.transitive("Service shop_web")
    assert "SwarmCluster prod" in graph.direct("Service shop_web")


def test_only_one_after_up_hook_lists_the_services():
    graph = graph_of(5, 15)
    hooks = [str(hook) for hook in graph.of("AfterUp")]
    assert len(hooks) == 20 and all("Service shop_web" in graph.transitive(hook) for hook in hooks)
    assert [hook for hook in hooks if "Service shop_web" in graph.direct(hook)] == ["AfterUp node-00"]
    assert len({(graph[hook].inputs["there"], graph[hook].inputs["parts"]) for hook in hooks}) == 1


@pytest.mark.parametrize(
    ("members", "names", "expected"),
    [("abcde", "ab", ["a", "b"]), ("abcde", "abcd", ["all"]), ("ab", "ab", ["all"]), ("ab", ["a", "offline"], ["a"])],
)
def test_a_workload_for_a_few_nodes_waits_only_for_those(members, names, expected):
    swarm = SwarmRef([], "id", [], members={name: name for name in members}, all_nodes=["all"])
    assert swarm.after_nodes(names) == expected


def test_a_detached_value_stays_secret_or_unknown():
    def program() -> None:
        source = pulumi.CustomResource("test:index:Source", "a", {"text": pulumi.Output.secret("b")})
        values = {"id": source.id, "text": source.text, "plain": "c"}
        pulumi.CustomResource("test:index:User", "a", detached(values))

    graph = run(program, preview=True)
    assert graph["User a"].inputs == {"id": UNKNOWN, "text": {**SECRET, "value": "b"}, "plain": "c"}
    assert not graph.direct("User a")
