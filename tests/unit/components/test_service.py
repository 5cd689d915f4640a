"""A service declared in Python equals the one that the Docker CLI derives from an equivalent Compose file."""

from __future__ import annotations

import base64
import json
from dataclasses import replace
from typing import Any

import pulumi
import pytest
import yaml

from proxmox_swarm.components.login import Login
from proxmox_swarm.components.service import (
    Bind,
    File,
    Healthcheck,
    Port,
    Resources,
    RestartPolicy,
    Service,
    Tmpfs,
    UpdateConfig,
    Volume,
)
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.swarm.objects import secret_text
from tests import golden
from tests.unit.components.graph import SECRET, Graph, run

NODE = {"node": "a", "address": "192.0.2.1", "user": "u", "host_key": "k"}
SWARM = SwarmRef(managers=[NODE], cluster_id="c", nodes=[NODE])
SHARED: dict[str, Any] = {"secrets": {"password": "a secret"}, "configs": {"site": "a config"}}

#: Options of Service, and the same in a Compose file.
EQUIVALENT: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "nothing": ({}, {}),
    "replicas": (
        {"replicas": 3, "max_replicas_per_node": 1, "accept": 2, "constraints": ["node.role==worker"]},
        {
            "deploy": {
                "replicas": 3,
                "labels": {"proxmox-swarm.accept": "2"},
                "placement": {"constraints": ["node.role==worker"], "max_replicas_per_node": 1},
            }
        },
    ),
    "global": ({"mode": "global"}, {"deploy": {"mode": "global"}}),
    "replicated-job": (
        {"mode": "replicated-job", "total_completions": 3, "max_concurrent": 3},
        {"deploy": {"mode": "replicated-job", "replicas": 3}},
    ),
    "global-job": ({"mode": "global-job"}, {"deploy": {"mode": "global-job"}}),
    "process": (
        {
            "command": ["sh", "-c", "echo $HOME; exec sleep 1"],
            "entrypoint": ["/bin/env"],
            "env": {"PLACE": "{{.Node.Hostname}}", "EQUATION": "a=b"},
            "hostname": "{{.Node.Hostname}}",
            "user": "33:33",
            "working_dir": "/srv",
            "read_only": True,
            "init": True,
            "stop_grace_period": 1.5,
        },
        {
            "command": ["sh", "-c", "echo $$HOME; exec sleep 1"],
            "entrypoint": ["/bin/env"],
            "environment": {"PLACE": "{{.Node.Hostname}}", "EQUATION": "a=b"},
            "hostname": "{{.Node.Hostname}}",
            "user": "33:33",
            "working_dir": "/srv",
            "read_only": True,
            "init": True,
            "stop_grace_period": "1500ms",
        },
    ),
    "mounts": (
        {
            "mounts": {
                "/data": Volume(source="data", labels={"color": "red"}, driver_opts={"type": "tmpfs", "device": "x"}),
                "/plain": Volume(source="plain", read_only=True, nocopy=True),
                "/other": Volume(source="other", external=True),
                "/srv": Bind(source="/srv", read_only=True),
                "/tmp": Tmpfs(size=0.25),
                "/run": Tmpfs(),
            }
        },
        {
            "volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {
                    "type": "volume",
                    "source": "plain",
                    "target": "/plain",
                    "read_only": True,
                    "volume": {"nocopy": True},
                },
                {"type": "volume", "source": "other", "target": "/other"},
                {"type": "bind", "source": "/srv", "target": "/srv", "read_only": True},
                {"type": "tmpfs", "target": "/tmp", "tmpfs": {"size": 1 << 28}},
                {"type": "tmpfs", "target": "/run"},
            ]
        },
    ),
    "files": (
        {
            "secrets": {"password": File(), "/etc/key": File(source="password", uid="33", gid="34", mode=0o400)},
            "configs": {"/etc/site": File(), "/etc/nginx.conf": File(source="site", uid="33", mode=0o440)},
        },
        {
            "secrets": [
                {"source": "password", "target": "password"},
                {"source": "password", "target": "/etc/key", "uid": "33", "gid": "34", "mode": 0o400},
            ],
            "configs": [
                {"source": "site", "target": "/etc/site"},
                {"source": "site", "target": "/etc/nginx.conf", "uid": "33", "mode": 0o440},
            ],
        },
    ),
    "ports": (
        {
            "ports": {"80": Port(published=8080), "53/udp": Port(published=53, mode="host"), "99": Port()},
            "endpoint_mode": "vip",
        },
        {
            "ports": ["8080:80", {"target": 53, "published": 53, "protocol": "udp", "mode": "host"}, "99"],
            "deploy": {"endpoint_mode": "vip"},
        },
    ),
    "networks": ({"networks": ["front", "default", "lan"]}, {"networks": ["front", "default", "lan"]}),
    "policies": (
        {
            "update_config": UpdateConfig(
                parallelism=2,
                delay=10,
                failure_action="rollback",
                monitor=7.5,
                max_failure_ratio=0.25,
                order="start-first",
            ),
            "rollback_config": UpdateConfig(parallelism=0),
            "restart_policy": RestartPolicy(condition="on-failure", delay=5, max_attempts=3, window=60),
            "healthcheck": Healthcheck(
                test=["CMD", "true"], interval=10, timeout=3, retries=3, start_period=5, start_interval=1
            ),
        },
        {
            "deploy": {
                "update_config": {
                    "parallelism": 2,
                    "delay": "10s",
                    "failure_action": "rollback",
                    "monitor": "7500ms",
                    "max_failure_ratio": 0.25,
                    "order": "start-first",
                },
                "rollback_config": {"parallelism": 0},
                "restart_policy": {"condition": "on-failure", "delay": "5s", "max_attempts": 3, "window": "60s"},
            },
            "healthcheck": {
                "test": ["CMD", "true"],
                "interval": "10s",
                "timeout": "3s",
                "retries": 3,
                "start_period": "5s",
                "start_interval": "1s",
            },
        },
    ),
    "defaults of policies": (
        {"update_config": UpdateConfig(), "healthcheck": Healthcheck(test=["NONE"])},
        {"deploy": {"update_config": {}}, "healthcheck": {"disable": True}},
    ),
    "resources": (
        {"limits": Resources(cpus=0.5, memory=0.25, pids=100), "reservations": Resources(memory=0.125)},
        {
            "deploy": {
                "resources": {
                    "limits": {"cpus": "0.5", "memory": "256M", "pids": 100},
                    "reservations": {"memory": "128M"},
                }
            }
        },
    ),
    "labels": (
        {"labels": {"a": "b"}, "container_labels": {"c": "d"}},
        {"deploy": {"labels": {"a": "b"}}, "labels": {"c": "d"}},
    ),
}
COMPOSE = {
    "services": {str(i): {"image": "nginx:1.29.3", **compose} for i, (_, compose) in enumerate(EQUIVALENT.values())},
    "volumes": {
        "data": {"labels": {"color": "red"}, "driver_opts": {"type": "tmpfs", "device": "x"}},
        "plain": {},
        "other": {"external": True},
    },
    "networks": {"front": {"driver_opts": {"a": "b"}}, "lan": {"external": True}},
    "secrets": {"password": {"external": True}},
    "configs": {"site": {"file": "./site"}},
}


def stack(**args: Any) -> Graph:
    return run(lambda: Stack("shop", StackArgs(swarm=SWARM, **args)))


def inputs(graph: Graph, kind: str) -> dict[str, dict[str, Any]]:
    """Return the inputs of the resources of one kind, without the serialized provider."""
    return {r.name: {key: value for key, value in r.inputs.items() if key != "__provider"} for r in graph.of(kind)}


@pytest.fixture(scope="module")
def graphs(tmp_path_factory: pytest.TempPathFactory) -> tuple[Graph, Graph]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "site").write_text("a config")
    (folder / "compose.yaml").write_text(yaml.safe_dump(COMPOSE))
    services = {str(i): Service(image="nginx:1.29.3", **python) for i, (python, _) in enumerate(EQUIVALENT.values())}
    return (
        stack(services=services, networks={"front": {"options": {"a": "b"}}}, **SHARED),
        stack(file=folder / "compose.yaml", secrets=SHARED["secrets"]),
    )


@pytest.mark.parametrize("options", EQUIVALENT)
def test_python_and_compose_declare_the_same_service(graphs: tuple[Graph, Graph], options: str) -> None:
    name = f"shop_{list(EQUIVALENT).index(options)}"
    python, compose = (inputs(graph, "Service")[name] for graph in graphs)
    assert python == compose


@pytest.mark.parametrize("kind", ["Network", "Secret", "Config"])
def test_python_and_compose_declare_the_same_networks_secrets_and_configs(
    graphs: tuple[Graph, Graph], kind: str
) -> None:
    python, compose = (inputs(graph, kind) for graph in graphs)
    assert python == compose != {}


def test_a_service_depends_on_its_secrets_configs_and_networks(graphs: tuple[Graph, Graph]) -> None:
    python, compose = graphs
    key = f"Service shop_{list(EQUIVALENT).index('files')}"
    assert python.direct(key) == compose.direct(key) >= {"Secret password", "Config shop_site", "Network shop_default"}


def test_a_secret_from_a_file_keeps_its_bytes_and_templating() -> None:
    contents = {"shop_key": Content(b"\xff\x00"), "shop_page": Content(b"{{ .Node.Hostname }}", templating="golang")}
    registered = inputs(
        run(lambda: Stack("shop", StackArgs(SWARM, file=StackSpec("shop", secrets=contents)))), "Secret"
    )
    assert secret_text.to_base64(registered["shop_key"]["value"]["value"]) == "/wA="
    assert "templating" not in registered["shop_key"]
    assert registered["shop_page"]["templating"] == "golang"


def test_a_service_accepts_outputs_of_other_resources() -> None:
    def program() -> None:
        image, address = pulumi.Output.from_input("ghcr.io/me/app:1"), pulumi.Output.secret("db:5432")
        logins = {"ghcr.io": Login("me", "pw"), "docker.io": Login("me", "other")}
        services = {"web": Service(image=image, env={"DB": address})}
        Stack("shop", StackArgs(swarm=SWARM, services=services, registries=logins))

    registered = inputs(run(program), "Service")["shop_web"]
    assert registered["image"] == "ghcr.io/me/app:1"
    assert registered["env"]["DB"] == {**SECRET, "value": "db:5432"}
    auth = json.loads(base64.urlsafe_b64decode(registered["auth"]["value"]))
    assert auth == {"username": "me", "password": "pw", "serveraddress": "ghcr.io"}


def test_a_service_that_fits_no_declared_node_is_refused() -> None:
    node = DeclaredNode("a", "manager", "active", {}, cpu=4, memory=8, adopted=False)
    swarm = replace(SWARM, declared=[node], members={})
    service = Service(image="x:1", constraints=["node.hostname==b"], env={"A": "1"})
    with pytest.raises(pulumi.RunError, match=r"shop_web: .*node\.hostname"):
        run(lambda: Stack("shop", StackArgs(swarm=swarm, services={"web": service})))


def test_in_a_referenced_swarm_only_an_external_secret_adds_a_lookup() -> None:
    """Earlier releases left networks and configs to the engine, so an upgrade must not add a lookup for them."""
    options: dict[str, Any] = {"networks": ["web", "host"], "configs": {"/etc/motd": File()}}
    before = stack(services={"web": Service(image="x:1", **options)})
    assert not before.of("External")
    graph = stack(services={"web": Service(image="x:1", secrets={"key": File()}, **options)})
    used = {"networks": {"web": ["shop_web"]}, "secrets": {"key": ["shop_web"]}, "configs": {"motd": ["shop_web"]}}
    assert graph["External shop"].inputs["used"] == used
    assert graph.direct("Service shop_web") == {"External shop", "Volumes shop"}


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ({"mode": "global", "replicas": 2}, ["shop_web", "replicas", "replicated", "global"]),
        ({"max_concurrent": 2}, ["max_concurrent", "replicated-job"]),
    ],
)
def test_options_that_conflict_with_the_service_mode_are_refused(options: dict[str, Any], names: list[str]) -> None:
    with golden.raises(pulumi.RunError, *names):
        stack(services={"web": Service(image="x:1", **options)})
