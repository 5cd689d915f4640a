"""Workload resources: their inputs, their order, and the checks that run before any change."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pulumi
import pytest

from proxmox_swarm.common.run_options import VARIABLE, with_lenient_rules
from proxmox_swarm.components import login
from tests import golden
from tests.unit.components.graph import ROOT, SECRET, Graph, failing, run_main, stack_config

NODES = [f"Member {name}" for name in ("docker-app-1", "docker-app-2", "docker-app-3", "docker-infra-1")]


@pytest.fixture(scope="module")
def fresh() -> Graph:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        return run_main(stack_config())


EDGE = ROOT / "stacks" / "edge" / "compose.yaml"


def edge_on(port: str) -> dict[str, Any]:
    return {"edge": {"env": {"HTTP_PORT": port}}}


def graph_of(*, preview: bool = False, **changed: Any) -> Graph:
    config = stack_config() | {f"swarm:{key}": json.dumps(value) for key, value in changed.items()}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        return run_main(config, preview=preview)


def test_every_service_network_secret_and_config_is_a_resource_of_its_own(fresh: Graph) -> None:
    assert {r.name for r in fresh.of("Service")} == {"storage_db", "storage_dump", "core_php-fpm", "edge_gateway"}
    assert [r.name for r in fresh.of("Network")] == ["lemp-overlay"]
    assert {r.name for r in fresh.of("Secret")} == {"lemp_db_password", "lemp_db_root_password"}
    assert "core_site-index.php" in " ".join(r.name for r in fresh.of("Config"))


def test_stacks_are_deployed_in_order_and_after_their_eligible_nodes(fresh: Graph) -> None:
    assert set(NODES) <= fresh.transitive("Service edge_gateway")
    assert "Member docker-infra-2" not in fresh.transitive("Service storage_db"), "its volume is on docker-infra-1"
    assert "Member docker-infra-1" in fresh.direct("Service storage_db")
    assert "Service storage_db" in fresh.transitive("Service core_php-fpm")
    assert "Service core_php-fpm" in fresh.transitive("Service edge_gateway")
    assert "Network lemp-overlay" in fresh.direct("Service storage_db")
    assert "Secret lemp_db_password" in fresh.direct("Service core_php-fpm")


def test_a_failed_service_does_not_stop_a_run_with_continue_on_error() -> None:
    with failing("Service edge_gateway"):
        assert graph_of().outputs["stacks"]["edge"] == ["edge_gateway"]


def test_secret_values_are_encrypted_and_services_use_versioned_names(fresh: Graph) -> None:
    for secret in fresh.of("Secret"):
        assert next(iter(SECRET)) in secret.inputs["value"]
        assert isinstance(secret.inputs["version"], str)
    used = fresh["Service core_php-fpm"].inputs["secrets"]["lemp_db_password"]
    version = fresh["Secret lemp_db_password"].inputs["version"]
    assert used["secret_name"] == f"lemp_db_password-{version}"


def test_keep_old_versions_applies_to_secrets_and_configs(fresh: Graph) -> None:
    kept = graph_of(cluster={"keepOldVersions": 2})
    for graph, number in ((fresh, 0), (kept, 2)):
        assert {r.inputs["keep"] for kind in ("Secret", "Config") for r in graph.of(kind)} == {number}


def test_workloads_are_deleted_with_the_cluster(fresh: Graph) -> None:
    cluster = next(r.urn for r in fresh.of("Cluster"))
    kinds = ("Service", "Network", "Secret", "Config")
    assert {r.request.deletedWith for kind in kinds for r in fresh.of(kind)} == {cluster}


def test_the_after_up_hook_runs_after_all_nodes_and_services(fresh: Graph) -> None:
    assert not fresh.of("AfterUp")
    declared = json.loads(stack_config()["swarm:nodes"])
    declared["docker-infra-1"] = {**declared["docker-infra-1"], "hooks": {"afterUp": "echo up"}}
    graph = graph_of(nodes=declared)
    awaited = {str(resource) for kind in ("Member", "Service") for resource in graph.of(kind)}
    assert awaited <= graph.direct("AfterUp docker-infra-1")
    assert graph["AfterUp docker-infra-1"].inputs["run"] == "echo up"


def test_without_stacks_no_workload_resource_is_registered() -> None:
    graph = graph_of(stacks={}, overlays={}, secrets={})
    assert not [r for kind in ("Service", "Network", "Secret", "Config", "Generated") for r in graph.of(kind)]


def test_only_selected_stacks_are_registered(monkeypatch: pytest.MonkeyPatch) -> None:
    """Other resources are kept, so a database has the same password when its stack is deployed again."""
    monkeypatch.setenv("PROXMOX_SWARM_STACKS", "storage")
    graph = run_main(stack_config())
    assert set(graph.outputs["stacks"]) == {"storage"}
    assert {"Generated lemp_db_password", "Network lemp-overlay"} <= graph.resources.keys()


def test_a_service_that_fits_no_node_is_refused_before_any_resource_is_registered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Pulumi applies the resources declared before a failure, so a run without a preview would change the cluster."""
    declared: list[str] = []
    monkeypatch.setattr(Graph, "add", lambda _, resource: declared.append(str(resource)))
    with pytest.raises(pulumi.RunError, match=r"storage_db.*docker-infra-9"):
        graph_of(stacks={"storage": {"env": {"DB_NODE": "docker-infra-9"}}})
    assert declared == []


@pytest.mark.parametrize("preview", [True, False])
def test_a_policy_violation_is_refused_before_any_resource_is_registered(
    preview: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    declared: list[str] = []
    monkeypatch.setattr(Graph, "add", lambda _, resource: declared.append(str(resource)))
    with pytest.raises(pulumi.RunError) as refused:
        graph_of(preview=preview, policy={"publishedPorts": "refuse", "imagesPinned": "refuse"}, stacks=edge_on("8080"))
    line = next(n for n, text in enumerate(EDGE.read_text().splitlines(), 1) if text.startswith("    ports:"))
    golden.check(refused.value, "edge_gateway", "8080", "edge", f"{EDGE}", f"line {line}", "policy.publishedPorts")
    assert declared == []


@pytest.mark.parametrize(("level", "lenient"), [("advise", False), ("refuse", True)])
def test_a_policy_violation_is_a_warning_at_level_advise_or_in_a_lenient_run(
    level: str, lenient: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr("pulumi.log.warn", lambda text, *_: warnings.append(text))
    if lenient:
        monkeypatch.setenv(VARIABLE, with_lenient_rules({})[VARIABLE])
    graph = graph_of(policy={"publishedPorts": level}, stacks=edge_on("8080"))
    golden.check([text.partition(" is")[0] for text in warnings], "edge_gateway", "8080")
    assert graph["Service edge_gateway"].inputs == graph_of(stacks=edge_on("8080"))["Service edge_gateway"].inputs


def test_external_objects_are_looked_up_before_the_stack_is_changed() -> None:
    graph = graph_of(overlays={}, secrets={"lemp_db_root_password": {"generate": 1}})
    lookup = graph["External storage"]
    assert lookup.inputs["used"] == {
        "networks": {"lemp-overlay": ["storage_db", "storage_dump"]},
        "secrets": {"lemp_db_password": ["storage_db", "storage_dump"]},
    }
    assert set(NODES) <= graph.transitive("External storage"), "the swarm is complete before the manual step"
    assert "External storage" in graph.direct("Service storage_db")
    assert "External core" in graph.direct(next(str(r) for r in graph.of("Config") if r.name.startswith("core_")))
    used = graph["Service storage_db"].inputs
    assert set(used["networks"]) == {"lemp-overlay"}
    assert used["network_ids"] == []
    assert used["secrets"]["lemp_db_password"]["secret_name"] == "lemp_db_password"
    assert used["secrets"]["lemp_db_root_password"]["secret_name"] != "lemp_db_root_password"


def test_an_encrypted_overlay_is_refused_where_the_declared_engine_is_too_old() -> None:
    with golden.raises(pulumi.RunError, "lemp-overlay", "docker.version", "29.8.2"):
        graph_of(overlays={"lemp-overlay": {"encrypted": True}}, docker={"version": "29.8.1"})


@pytest.mark.parametrize(
    ("image", "host"),
    [
        ("nginx", "docker.io"),
        ("prom/prometheus:v3", "docker.io"),
        ("ghcr.io/me/app:1", "ghcr.io"),
        ("localhost/app", "localhost"),
        ("registry:5000/app", "registry:5000"),
    ],
)
def test_the_registry_host_is_parsed_from_the_image_name(image: str, host: str) -> None:
    assert login.registry_of(image) == host


def test_inputs_that_contain_encrypted_variables_are_secret(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: 'nginx:${TAG}', environment: [TOKEN]}}")
    stack = {"file": str(file), "env": {"TAG": "1", "TOKEN": "very-hidden"}}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("pulumi.runtime.is_config_secret", lambda key: key == "swarm:stacks")
        patch.setattr(
            "proxmox_swarm.components.docker_stacks.planned.encrypted_variables", lambda *_: {"shop": {"TOKEN"}}
        )
        inputs = graph_of(stacks={"shop": stack})["Service shop_web"].inputs
    assert next(iter(SECRET)) in inputs["env"]
    assert inputs["image"] == "nginx:1"


def test_a_service_healthy_condition_becomes_a_resource_dependency(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: a, depends_on: {db: {condition: service_healthy}}}, db: {image: a}}")
    graph = graph_of(stacks={"shop": {"file": str(file)}})
    assert "Service shop_db" in graph.direct("Service shop_web")
    assert "Service shop_web" not in graph.transitive("Service shop_db")
