"""What the settings put into the swarm: which resources, in which order, and what is refused before anything is done."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pulumi
import pytest

from proxmox_swarm.components import login
from proxmox_swarm.settings.run_options import VARIABLE, with_lenient_rules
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


def started(*, preview: bool = False, **changed: Any) -> Graph:
    config = stack_config() | {f"swarm:{key}": json.dumps(value) for key, value in changed.items()}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        return run_main(config, preview=preview)


def test_every_service_network_secret_and_config_is_a_resource_of_its_own(fresh: Graph) -> None:
    assert {r.name for r in fresh.of("Service")} == {"storage_db", "storage_dump", "core_php-fpm", "edge_gateway"}
    assert [r.name for r in fresh.of("Network")] == ["lemp-overlay"]
    assert {r.name for r in fresh.of("Secret")} == {"lemp_db_password", "lemp_db_root_password"}
    assert "core_site-index.php" in " ".join(r.name for r in fresh.of("Config"))


def test_stacks_come_one_after_the_other_and_after_the_members_they_could_run_on(fresh: Graph) -> None:
    assert set(NODES) <= fresh.direct("Service edge_gateway")
    assert "Member docker-app-1" not in fresh.direct("Service storage_db"), "its volume is on docker-infra-1"
    assert "Member docker-infra-1" in fresh.direct("Service storage_db")
    assert "Service storage_db" in fresh.behind("Service core_php-fpm")
    assert "Service core_php-fpm" in fresh.behind("Service edge_gateway")
    assert "Network lemp-overlay" in fresh.direct("Service storage_db")
    assert "Secret lemp_db_password" in fresh.direct("Service core_php-fpm")


def test_a_service_that_fails_does_not_end_a_run_that_is_to_continue_on_error() -> None:
    with failing("Service edge_gateway"):
        assert started().outputs["stacks"]["edge"] == ["edge_gateway"]


def test_secrets_are_secret_and_services_know_them_by_a_versioned_name(fresh: Graph) -> None:
    for secret in fresh.of("Secret"):
        assert next(iter(SECRET)) in secret.inputs["value"]
        assert isinstance(secret.inputs["version"], str)
    used = fresh["Service core_php-fpm"].inputs["secrets"]["lemp_db_password"]
    version = fresh["Secret lemp_db_password"].inputs["version"]
    assert used["secret_name"] == f"lemp_db_password-{version}"


def test_former_versions_are_kept_where_that_is_declared(fresh: Graph) -> None:
    kept = started(cluster={"keepOldVersions": 2})
    for graph, number in ((fresh, 0), (kept, 2)):
        assert {r.inputs["keep"] for kind in ("Secret", "Config") for r in graph.of(kind)} == {number}


def test_a_destroyed_cluster_takes_its_workloads_with_it(fresh: Graph) -> None:
    cluster = next(r.urn for r in fresh.of("Cluster"))
    kinds = ("Service", "Network", "Secret", "Config")
    assert {r.request.deletedWith for kind in kinds for r in fresh.of(kind)} == {cluster}


def test_the_last_hook_comes_after_all_nodes_and_services(fresh: Graph) -> None:
    assert not fresh.of("AfterUp")
    declared = json.loads(stack_config()["swarm:nodes"])
    declared["docker-infra-1"] = {**declared["docker-infra-1"], "hooks": {"afterUp": "echo up"}}
    graph = started(nodes=declared)
    awaited = {str(resource) for kind in ("Member", "Service") for resource in graph.of(kind)}
    assert awaited <= graph.direct("AfterUp docker-infra-1")
    assert graph["AfterUp docker-infra-1"].inputs["run"] == "echo up"


def test_without_stacks_there_is_nothing_of_them() -> None:
    graph = started(stacks={}, overlays={}, secrets={})
    assert not [r for kind in ("Service", "Network", "Secret", "Config", "Generated") for r in graph.of(kind)]


def test_only_stacks_that_there_are_to_be_are_there(monkeypatch: pytest.MonkeyPatch) -> None:
    """All else stays: a database's password is the same when its stack comes back."""
    monkeypatch.setenv("PROXMOX_SWARM_STACKS", "storage")
    graph = run_main(stack_config())
    assert set(graph.outputs["stacks"]) == {"storage"}
    assert {"Generated lemp_db_password", "Network lemp-overlay"} <= graph.resources.keys()


def test_what_fits_no_node_is_refused_before_anything_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pulumi finishes what a program has declared before it fails: without a preview the cluster would be changed."""
    declared: list[str] = []
    monkeypatch.setattr(Graph, "add", lambda _, resource: declared.append(str(resource)))
    with pytest.raises(pulumi.RunError, match=r"storage_db.*docker-infra-9"):
        started(stacks={"storage": {"env": {"DB_NODE": "docker-infra-9"}}})
    assert declared == []


@pytest.mark.parametrize("preview", [True, False])
def test_a_rule_refuses_in_a_preview_and_in_up_before_anything_is_done(
    preview: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    declared: list[str] = []
    monkeypatch.setattr(Graph, "add", lambda _, resource: declared.append(str(resource)))
    with pytest.raises(pulumi.RunError) as refused:
        started(preview=preview, policy={"publishedPorts": "refuse", "imagesPinned": "refuse"}, stacks=edge_on("8080"))
    line = next(n for n, text in enumerate(EDGE.read_text().splitlines(), 1) if text.startswith("    ports:"))
    golden.check(refused.value, "edge_gateway", "8080", "edge", f"{EDGE}", f"line {line}", "policy.publishedPorts")
    assert declared == []


@pytest.mark.parametrize(("level", "looks"), [("advise", False), ("refuse", True)])
def test_what_a_rule_advises_against_is_a_warning_and_so_is_all_where_nothing_is_to_change(
    level: str, looks: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[str] = []
    monkeypatch.setattr("pulumi.log.warn", lambda text, *_: said.append(text))
    if looks:
        monkeypatch.setenv(VARIABLE, with_lenient_rules({})[VARIABLE])
    graph = started(policy={"publishedPorts": level}, stacks=edge_on("8080"))
    golden.check([text.partition(" is")[0] for text in said], "edge_gateway", "8080")
    assert graph["Service edge_gateway"].inputs == started(stacks=edge_on("8080"))["Service edge_gateway"].inputs


def test_what_nobody_declares_is_looked_for_before_anything_of_the_stack_is_changed() -> None:
    graph = started(overlays={}, secrets={"lemp_db_root_password": {"generate": 1}})
    look = graph["External storage"]
    assert look.inputs["used"] == {
        "networks": {"lemp-overlay": ["storage_db", "storage_dump"]},
        "secrets": {"lemp_db_password": ["storage_db", "storage_dump"]},
    }
    assert set(NODES) <= graph.direct("External storage"), "who has to make it by hand finds a whole swarm"
    assert "External storage" in graph.direct("Service storage_db")
    assert "External core" in graph.direct(next(str(r) for r in graph.of("Config") if r.name.startswith("core_")))
    used = graph["Service storage_db"].inputs
    assert set(used["networks"]) == {"lemp-overlay"}
    assert used["network_ids"] == []
    assert used["secrets"]["lemp_db_password"]["secret_name"] == "lemp_db_password"
    assert used["secrets"]["lemp_db_root_password"]["secret_name"] != "lemp_db_root_password"


def test_an_encrypted_overlay_is_refused_where_the_declared_engine_is_too_old() -> None:
    with golden.raises(pulumi.RunError, "lemp-overlay", "docker.version", "29.8.2"):
        started(overlays={"lemp-overlay": {"encrypted": True}}, docker={"version": "29.8.1"})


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
def test_the_registry_that_an_image_comes_from(image: str, host: str) -> None:
    assert login.registry_of(image) == host


def test_what_encrypted_variables_become_is_secret(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: 'nginx:${TAG}', environment: [TOKEN]}}")
    stack = {"file": str(file), "env": {"TAG": "1", "TOKEN": "very-hidden"}}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("pulumi.runtime.is_config_secret", lambda key: key == "swarm:stacks")
        patch.setattr(
            "proxmox_swarm.components.internal.workloads.planned.encrypted_variables", lambda *_: {"shop": {"TOKEN"}}
        )
        inputs = started(stacks={"shop": stack})["Service shop_web"].inputs
    assert next(iter(SECRET)) in inputs["env"]
    assert inputs["image"] == "nginx:1"


def test_a_service_comes_after_those_whose_health_it_waits_for(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: a, depends_on: {db: {condition: service_healthy}}}, db: {image: a}}")
    graph = started(stacks={"shop": {"file": str(file)}})
    assert "Service shop_db" in graph.direct("Service shop_web")
    assert "Service shop_web" not in graph.behind("Service shop_db")
