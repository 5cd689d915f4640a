"""Stacks that can never run on the declared nodes are refused with a reason, before any node is created."""

from __future__ import annotations

import itertools
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.compose.capacity import DeclaredNode, objections, risks, schedulable_nodes, totals
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests import golden

GIB = 1 << 30


def node(name: str, memory: float = 8, role: Any = "worker", **labels: str) -> DeclaredNode:
    return DeclaredNode(name, role, "active", labels, 4, memory, adopted=False)


APPS = [node(f"docker-app-{n}", role="manager") for n in (1, 2, 3)]
INFRAS = [node(f"docker-infra-{n}", storage="ssd") for n in (1, 2, 3)]
MGMT = node("swarmpit-mgmt", memory=6, **{"portainer.data": "true"})
#: The cluster of Pulumi.prod.yaml.
CLUSTER = [*APPS, *INFRAS, MGMT]
EVERY_NODE = ", ".join(n.name for n in CLUSTER)


def service(
    *constraints: str,
    replicas: int | None = 1,
    mode: dict[str, Any] | None = None,
    max_per_node: int = 0,
    cpu: float = 0,
    memory: float = 0,
    limit: float = 0,
    ports: tuple[str, ...] = (),
    accept: str | None = None,
) -> ServiceSpec:
    """A spec as the CLI sends it; ``ports`` such as host:80/udp or ingress:80."""
    published = []
    for port in ports:
        publish_mode, _, rest = port.partition(":")
        number, _, protocol = rest.partition("/")
        published.append({"TargetPort": 80, "PublishedPort": int(number), "PublishMode": publish_mode})
        if protocol:
            published[-1]["Protocol"] = protocol
    body = {
        "Labels": {} if accept is None else {"proxmox-swarm.accept": accept},
        "Mode": mode or {"Replicated": {} if replicas is None else {"Replicas": replicas}},
        "TaskTemplate": {
            "Placement": {"Constraints": list(constraints), "MaxReplicas": max_per_node},
            "Resources": {
                "Reservations": {"NanoCPUs": int(cpu * 1e9), "MemoryBytes": int(memory * GIB)},
                "Limits": {"MemoryBytes": int(limit * GIB)},
            },
        },
        "EndpointSpec": {"Ports": published},
    }
    return ServiceSpec(body)


def global_service(*constraints: str, **more: Any) -> ServiceSpec:
    return service(*constraints, mode={"Global": {}}, **more)


def job(replicas: int, *constraints: str, **more: Any) -> ServiceSpec:
    mode = {"ReplicatedJob": {"MaxConcurrent": replicas, "TotalCompletions": replicas}}
    return service(*constraints, mode=mode, **more)


ON_1 = "node.hostname == docker-infra-1"


@pytest.mark.parametrize(
    ("constraints", "expected"),
    [
        ([], CLUSTER),
        (["node.role == manager"], APPS),
        (["node.role != manager"], [*INFRAS, MGMT]),
        (["node.hostname==Docker-Infra-2"], [INFRAS[1]]),
        (["node.labels.storage == ssd"], INFRAS),
        (["node.Labels.storage==ssd"], INFRAS),
        (["node.labels.storage != ssd"], [*APPS, MGMT]),
        (["node.labels.portainer.data == true"], [MGMT]),
        (["node.role == manager", "node.labels.storage == ssd"], []),
        (["node.labels.Storage == ssd"], []),
        (["node.role = manager"], []),
        (["node.rolle == manager"], []),
        (
            ["node.id == x", "node.ip == 10.0.0.0/8", "node.platform.arch != x86_64", "engine.labels.disk == nvme"],
            CLUSTER,
        ),
    ],
)
def test_constraints_select_the_schedulable_nodes(constraints: list[str], expected: list[DeclaredNode]) -> None:
    assert schedulable_nodes(service(*constraints), CLUSTER) == expected


@pytest.mark.parametrize("availability", ["pause", "drain"])
def test_a_paused_or_drained_node_is_not_schedulable_but_causes_no_refusal(availability: Any) -> None:
    nodes = [*APPS, *INFRAS, replace(MGMT, availability=availability)]
    pinned = service("node.labels.portainer.data == true")
    assert schedulable_nodes(pinned, nodes) == []
    assert objections({"portainer_server": pinned}, nodes) == []


def test_adopted_nodes_may_have_undeclared_labels() -> None:
    nodes = [*APPS, *INFRAS, replace(MGMT, adopted=True)]
    assert schedulable_nodes(service("node.labels.disk == nvme"), nodes) == [nodes[-1]]
    assert schedulable_nodes(service("node.labels.portainer.data == no"), nodes) == []


@pytest.mark.parametrize(
    ("spec", "parts"),
    [
        (
            service("node.labels.portainer.dat == true"),
            ["node.labels.portainer.dat == true", EVERY_NODE, "portainer.data"],
        ),
        (
            service("node.role == worker", "node.labels.storage == tape"),
            [
                "node.labels.storage == tape",
                "docker-app-1, docker-app-2, docker-app-3, swarmpit-mgmt",
                "docker-infra-1, docker-infra-2, docker-infra-3 have storage=ssd",
            ],
        ),
        (
            service("node.role == manager", "node.labels.storage == ssd"),
            ["node.role == manager", "node.labels.storage == ssd", "docker-app-1, docker-app-2"],
        ),
        (
            service("node.labels.portainer.data == true", "node.role == manager"),
            ["node.labels.portainer.data == true", "node.role == manager", "swarmpit-mgmt"],
        ),
        (service("node.hostname == docker-infra-4"), ["node.hostname == docker-infra-4", "docker-infra-3"]),
        (service("node.role = manager"), ["node.role = manager", "node.role"]),
        (
            service("node.labels.storage == ssd", replicas=4, max_per_node=1),
            [
                "4",
                "docker-infra-1, docker-infra-2, docker-infra-3",
                "3",
                "max_replicas_per_node",
                "1",
                'proxmox-swarm.accept: "3"',
            ],
        ),
        (
            service(replicas=8, ports=("host:80",), cpu=0.5),
            ["8", EVERY_NODE, "7", "80/tcp", 'proxmox-swarm.accept: "7"'],
        ),
        (service(memory=10, cpu=1), ["1", EVERY_NODE, "10 GiB"]),
        (job(3, cpu=5), ["5"]),
        (global_service(memory=7), ["1", "swarmpit-mgmt", "7 GiB"]),
        (service(accept="two"), ["proxmox-swarm.accept", "two"]),
    ],
)
def test_a_service_that_fits_nowhere_is_refused_with_the_reason(spec: ServiceSpec, parts: list[str]) -> None:
    (found,) = refusals_in(objections({"a_b": spec}, CLUSTER))
    assert found.startswith("a_b: ")
    golden.check(found, *parts)


@pytest.mark.parametrize(
    "spec",
    [
        service("node.hostname == elsewhere", replicas=0),
        job(0, "node.hostname == elsewhere"),
        service(replicas=None, max_per_node=1),
        service("node.labels.storage == ssd", replicas=4, max_per_node=1, accept="3"),
        global_service(memory=7, accept="6"),
        job(100, max_per_node=1, memory=4),
        service("engine.labels.disk == nvme", replicas=7, max_per_node=1),
        # The matching nodes are not known yet.
        global_service("engine.labels.disk == nvme", memory=7),
    ],
)
def test_a_service_that_may_run_is_not_refused(spec: ServiceSpec) -> None:
    assert objections({"a_b": spec}, CLUSTER) == []


INGRESS, HOST = "ingress", "host"


@pytest.mark.parametrize(
    ("a", "b", "parts"),
    [
        (service(ports=("ingress:80",)), service(ports=("ingress:80/tcp",)), [INGRESS]),
        (service(ports=("ingress:80",), replicas=0), service(ON_1, ports=("host:80",)), [INGRESS]),
        (service(ports=("ingress:80",)), service(ports=("ingress:80/udp",)), []),
        (service(ports=("ingress:80",)), service(ports=("ingress:81",)), []),
        (service(ports=("ingress:0",)), service(ports=("ingress:0",)), []),
        (service(ports=("host:80",)), service(ports=("host:80",)), []),
        (
            service(ports=("host:80",)),
            global_service(ports=("host:80",)),
            ["a, b", ", ".join(sorted(n.name for n in CLUSTER)), HOST],
        ),
        (
            service(ON_1, ports=("host:80",)),
            service(ON_1, ports=("host:80",)),
            ["a, b", "docker-infra-1", HOST],
        ),
        (service(ON_1, ports=("host:80",)), global_service("node.role == manager", ports=("host:80",)), []),
        (service(ports=("host:80",)), global_service("node.role == manager", ports=("host:80",)), []),
        (global_service(ports=("host:80",)), job(1, ports=("host:80",)), []),
        (
            service("node.labels.storage == ssd", ports=("host:80",), replicas=2),
            service("node.labels.storage == ssd", ports=("host:80",), replicas=2),
            ["a, b", "docker-infra-1, docker-infra-2, docker-infra-3", HOST],
        ),
    ],
)
def test_conflicting_published_ports_are_refused(a: ServiceSpec, b: ServiceSpec, parts: list[str]) -> None:
    found = refusals_in(objections({"a": a, "b": b}, CLUSTER))
    assert len(found) == bool(parts)
    for text in found:
        golden.check(text, "80/tcp", *parts)


@settings(deadline=None)
@given(
    st.integers(2, 4).flatmap(
        lambda size: st.tuples(
            st.just(size),
            st.lists(
                st.tuples(st.sets(st.integers(0, size - 1), min_size=1), st.integers(0, 3), st.booleans()),
                min_size=2,
                max_size=4,
            ),
        )
    )
)
def test_a_port_in_mode_host_is_refused_exactly_when_no_placement_works(
    case: tuple[int, list[tuple[set[int], int, bool]]],
) -> None:
    size, requests = case
    nodes = [node(f"n{n}") for n in range(size)]
    services, choices = {}, []
    for number, (eligible, replicas, is_global) in enumerate(requests):
        constraints = [f"node.hostname != n{n}" for n in range(size) if n not in eligible]
        spec = global_service(*constraints, ports=("host:80",))
        services[f"s{number}"] = spec if is_global else service(*constraints, replicas=replicas, ports=("host:80",))
        choices.append([eligible] if is_global else list(itertools.combinations(sorted(eligible), replicas)))
    possible = any(
        len({n for taken in placement for n in taken}) == sum(map(len, placement))
        for placement in itertools.product(*choices)
    )
    assert (refusals_in(objections(services, nodes)) == []) is possible


def test_reservations_beyond_node_or_cluster_capacity_are_refused() -> None:
    services = {
        "db": service(ON_1, memory=6),
        "cache": service(ON_1, memory=3),
        "web": service(replicas=20, memory=1.9),
    }
    (node_full,) = refusals_in(objections(services, CLUSTER))
    golden.check(node_full, "docker-infra-1", "9 GiB", "7.83", "6", "db", "3", "cache")
    services["web"] = service(replicas=24, memory=1.9)
    _, cluster_full = refusals_in(objections(services, CLUSTER))
    golden.check(cluster_full, EVERY_NODE, "54.6 GiB", "52.8")


def test_global_services_that_overcommit_every_node_are_refused_with_an_example_node() -> None:
    first = refusals_in(objections({"a": global_service(cpu=3), "b": global_service(cpu=1.5)}, CLUSTER))[0]
    golden.check(first, "docker-app-1", "4.5", "3", "a", "1.5", "b")


def test_totals_count_concurrent_tasks_on_active_nodes() -> None:
    services = {
        "web": service(replicas=3, cpu=0.5, memory=0.25, limit=1),
        "agent": global_service(memory=0.5),
        "dump": service(mode={"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 10}}, cpu=1),
        "sweep": service("node.role == manager", mode={"GlobalJob": {}}, cpu=0.1),
    }
    assert totals(services, CLUSTER) == {
        "cpu": {"total": 28, "reserved": 3.8, "limited": 0},
        "memory": {"total": 54, "reserved": 4.25, "limited": 3},
    }
    assert totals(services, [replace(APPS[0], availability="drain"), *CLUSTER[1:]]) == {
        "cpu": {"total": 24, "reserved": 3.7, "limited": 0},
        "memory": {"total": 46, "reserved": 3.75, "limited": 3},
    }


def stack(**services: ServiceSpec) -> StackSpec:
    return StackSpec("shop", services={name: spec.raw for name, spec in services.items()})


def start_first(spec: ServiceSpec, field: str = "UpdateConfig") -> ServiceSpec:
    """The same service, whose new tasks start before the old ones stop."""
    return ServiceSpec({**spec.raw, field: {"Order": "start-first"}})


@pytest.mark.parametrize(
    ("spec", "parts"),
    [
        (
            start_first(global_service(ports=("host:80",))),
            ["deploy.update_config.order", "80/tcp"],
        ),
        (
            start_first(global_service(ports=("host:80",)), "RollbackConfig"),
            ["deploy.rollback_config.order", "start-first"],
        ),
        (start_first(service(ON_1, ports=("host:80",))), ["stop-first"]),
        (start_first(service(replicas=7, max_per_node=1)), ["max_replicas_per_node", "1"]),
        (start_first(service(ON_1, memory=5)), ["5 GiB"]),
        (global_service(max_per_node=1), ["max_replicas_per_node"]),
    ],
)
def test_a_service_that_can_run_but_not_be_updated_gets_a_warning(spec: ServiceSpec, parts: list[str]) -> None:
    assert objections({"a": spec}, CLUSTER) == []
    (found,) = warnings_in(risks([stack(a=spec)], CLUSTER, None))
    assert found.startswith("a: ")
    golden.check(found, *parts)


@pytest.mark.parametrize(
    "spec",
    [
        global_service(ports=("host:80",)),
        start_first(global_service()),
        start_first(service(replicas=6, ports=("host:80",))),
        start_first(service(ON_1, replicas=0, ports=("host:80",))),
        start_first(service(replicas=7, ports=("ingress:80",))),
        start_first(service(ON_1, memory=3.5)),
        service(max_per_node=1),
    ],
)
def test_an_update_with_spare_capacity_gets_no_warning(spec: ServiceSpec) -> None:
    assert risks([stack(a=spec)], CLUSTER, None) == []


LOCAL = {"Type": "volume", "Source": "shop_data", "VolumeOptions": {"Labels": {"com.docker.stack.namespace": "shop"}}}
NFS = {**LOCAL, "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}}
EXTERNAL_VOLUME = {"Type": "volume", "Source": "data", "Target": "/data"}


def with_volume(spec: ServiceSpec, mount: dict[str, Any] = LOCAL, label: str = "") -> ServiceSpec:
    container = {"ContainerSpec": {"Mounts": [mount]}}
    labels = {"proxmox-swarm.volumes": label} if label else {}
    return ServiceSpec({**spec.raw, "Labels": labels, "TaskTemplate": {**spec.template.raw, **container}})


def test_replicas_on_a_local_volume_get_a_warning_with_the_constraint_to_add() -> None:
    (found,) = warnings_in(
        risks([stack(shop_db=with_volume(service("node.labels.storage == ssd", replicas=2)))], CLUSTER, None)
    )
    golden.check(found, "shop_db", "shop_data", "docker-infra-1, docker-infra-2, docker-infra-3")
    assert "deploy.placement.constraints: [node.labels.proxmox-swarm.node == NODE]" in found
    golden.check(found, "proxmox-swarm.volumes: anywhere")
    for constraints in ([], ["node.platform.arch == x86_64"], [f"{ON_1[:13]} != x"]):
        assert len(warnings_in(risks([stack(a=with_volume(service(*constraints, replicas=2)))], CLUSTER, None))) == 1, (
            constraints
        )
    assert len(warnings_in(risks([stack(a=with_volume(service(replicas=2), EXTERNAL_VOLUME))], CLUSTER, None))) == 1


@pytest.mark.parametrize(
    "spec",
    [
        with_volume(service()),
        with_volume(service(ON_1, replicas=2)),
        with_volume(service("node.labels.portainer.data == true", replicas=2)),
        with_volume(global_service()),
        with_volume(job(1)),
        with_volume(service(replicas=3, max_per_node=1)),
        with_volume(service(replicas=2), NFS),
        with_volume(service(replicas=2), label="anywhere"),
        # It is not known yet which node these select.
        with_volume(service("node.id == x", replicas=2)),
        with_volume(service("engine.labels.disk == nvme", replicas=2)),
    ],
)
def test_a_service_that_stays_with_its_data_or_does_not_need_to_gets_no_warning(spec: ServiceSpec) -> None:
    assert risks([stack(a=spec)], CLUSTER, None) == []


def test_a_label_constraint_on_adopted_nodes_counts_as_a_possible_pin() -> None:
    nodes = [replace(one, adopted=True) for one in CLUSTER]
    assert risks([stack(a=with_volume(service("node.labels.db == true", replicas=2)))], nodes, None) == []
    assert len(warnings_in(risks([stack(a=with_volume(service("node.role == worker", replicas=2)))], nodes, None))) == 1


@pytest.mark.parametrize(
    ("engine", "warned"),
    [(None, True), ("29.0.4", False), ("29.1.0", True), ("29.4.3", True), ("29.5.0", False), ("29.10.0", False)],
)
def test_large_configs_and_secrets_get_a_warning_on_affected_engine_versions(engine: str | None, warned: bool) -> None:
    """The total of all stacks counts. Only managers that join or were offline are affected."""
    content = {f"c{n}": Content(b"x" * 1_000_000) for n in range(3)}
    stacks = [StackSpec("a", configs=content), StackSpec("b", secrets=content)]
    found = warnings_in(risks(stacks, CLUSTER, engine))
    assert len(found) == warned
    assert all("5.7 MiB" in text and "docker.version" in text for text in found)
    assert risks(stacks[:1], CLUSTER, engine) == []


@pytest.mark.parametrize("mode", [{"Global": {}}, {"GlobalJob": {}}])
def test_a_global_service_that_no_node_matches_yet_is_a_warning(mode: dict[str, Any]) -> None:
    services = {"shop_gpu": service("node.labels.gpu == yes", mode=mode, memory=1, ports=("host:80",))}
    assert objections(services, CLUSTER) == []
    (warning,) = warnings_in(risks([stack(**services)], CLUSTER, "29.8.2"))
    assert golden.mentions(warning, "shop_gpu", "node.labels.gpu == yes")


@pytest.mark.parametrize("constraint", ["node.label.gpu == yes", "node.role == master"])
def test_a_global_service_that_no_node_can_ever_match_is_refused(constraint: str) -> None:
    (objection,) = refusals_in(objections({"shop_gpu": global_service(constraint)}, CLUSTER))
    assert golden.mentions(objection, "shop_gpu", constraint)
