"""The rules that every stack in stacks/ follows."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from proxmox_swarm.compose.capacity import DeclaredNode, risks
from proxmox_swarm.compose.capacity.refusals import refusals
from proxmox_swarm.compose.compose import read_stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.toolchain import docker_cli

ROOT = Path(__file__).parents[3]
STACKS = sorted(path.parent for path in (ROOT / "stacks").glob("*/compose.yaml"))

#: Services with access to the engine. Its socket gives root on the node, even if mounted read-only.
SOCKET_HOLDERS = {
    "backup_volumes",
    "monitoring_node-exporter",  # through the root folder, as a user who cannot open it
    "portainer_agent",
    "swarmpit_app",
    "swarmpit_agent",
    "monitoring_socket-proxy",
    "traefik_socket-proxy",
}
#: Services published through the routing mesh; all others publish on the nodes that run them.
IN_ROUTING_MESH = {"portainer_portainer", "swarmpit_app"}
#: Services whose image has no program for a check, or that resolve their own name (DNS lists only healthy tasks).
WITHOUT_HEALTHCHECK = {"swarmpit_agent", "portainer_agent"}
#: Part of the released settings, whose preview has to stay empty (tests/unit/upgrade).
WITHOUT_DELAY = {"edge_gateway"}

#: Services that may start on any node, because they obtain missing data again.
RENEWS_ITS_DATA = {"traefik_issuer"}

#: An image tag with a full version: 1.30.7, v3.6.14, 4.48, pg17.12-ts2.32.1
VERSION = re.compile(r"\d+\.\d+")
SECRET_NAME = re.compile(r"PASSWORD|PASSPHRASE|SECRET|TOKEN|PRIVATE|CREDENTIAL|(?:^|_)KEY$|ACCESS_KEY", re.IGNORECASE)


def compose(stack: Path) -> dict[str, Any]:
    """The file, with its variables at their defaults."""
    text = re.sub(r"(?<!\$)\$\{\w+(?::[-?]([^}]*))?\}", r"\1", (stack / "compose.yaml").read_text())
    loaded: dict[str, Any] = yaml.safe_load(text)
    return loaded


def services() -> list[Any]:
    return [
        pytest.param(stack.name, name, service, id=f"{stack.name}_{name}")
        for stack in STACKS
        for name, service in compose(stack)["services"].items()
    ]


def declared_nodes() -> list[DeclaredNode]:
    """Return the nodes of Pulumi.prod.yaml, which the lab also uses."""
    return [
        DeclaredNode(node.name, node.role, node.availability, node.labels, node.cpu, node.memory, node.adopted)
        for node in read_settings(ROOT, "prod").nodes.values()
    ]


def volumes_of(service: dict[str, Any]) -> list[dict[str, Any]]:
    """A service's mounts, in the long form."""
    found = []
    for volume in service.get("volumes", []):
        if isinstance(volume, str):
            source, target, *mode = volume.split(":")
            kind = "bind" if source.startswith((".", "/")) else "volume"
            found.append({"type": kind, "source": source, "target": target, "read_only": mode == ["ro"]})
        else:
            found.append({"source": "", "read_only": False, **volume})
    return found


def environment_of(service: dict[str, Any]) -> dict[str, Any]:
    variables = service.get("environment", {})
    if isinstance(variables, list):
        return dict(line.partition("=")[::2] for line in variables)
    return dict(variables)


def is_job(service: dict[str, Any]) -> bool:
    return str(service["deploy"].get("mode")).endswith("-job")


each_stack = pytest.mark.parametrize("stack", STACKS, ids=lambda path: path.name)
each_service = pytest.mark.parametrize(("stack", "name", "service"), services())


def test_the_storage_core_and_edge_stacks_exist() -> None:
    assert {"storage", "core", "edge"} <= {stack.name for stack in STACKS}


@each_stack
def test_the_docker_cli_and_the_engine_accept_each_stack(stack: Path) -> None:
    text = (stack / "compose.yaml").read_text()
    required = dict.fromkeys(re.findall(r"(?<!\$)\$\{(\w+):\?", text), "given")
    spec = read_stack(stack.name, stack / "compose.yaml", required, docker_cli.program())
    assert spec.services.keys() == {f"{stack.name}_{name}" for name in compose(stack)["services"]}
    assert spec.warnings == ()
    assert [reason for name, body in spec.service_specs.items() for reason in refusals(name, body)] == []
    assert risks([spec], declared_nodes(), None) == []


@each_stack
def test_the_docs_name_the_variables_secrets_and_networks_that_a_stack_needs(stack: Path) -> None:
    manual = "\n".join(page.read_text() for page in (ROOT / "docs").rglob("*.md"))
    text = (stack / "compose.yaml").read_text()
    file = compose(stack)
    external = {name for name, network in file.get("networks", {}).items() if (network or {}).get("external")}
    needed = {*re.findall(r"(?<!\$)\$\{(\w+):\?", text), *file.get("secrets", {}), *external - {"host"}}
    assert {name for name in needed if name not in manual} == set()


@each_stack
def test_mounted_project_files_exist(stack: Path) -> None:
    for service in compose(stack)["services"].values():
        for mount in volumes_of(service):
            if mount["type"] == "bind" and mount["source"].startswith("."):
                assert (stack / mount["source"]).exists(), mount["source"]
                assert mount["read_only"], f"{mount['source']} becomes a config, which is read-only"


@each_stack
def test_secrets_come_from_the_settings(stack: Path) -> None:
    for name, secret in compose(stack).get("secrets", {}).items():
        assert secret == {"external": True}, name


@each_service
def test_images_are_pinned(stack: str, name: str, service: dict[str, Any]) -> None:
    image, _, tag = service["image"].rpartition(":")
    assert image, service["image"]
    assert VERSION.search(tag), service["image"]


@each_service
def test_no_secret_is_in_an_environment_variable(stack: str, name: str, service: dict[str, Any]) -> None:
    for variable, value in environment_of(service).items():
        if SECRET_NAME.search(variable):
            assert variable.endswith("_FILE") or str(value).startswith("/run/secrets/"), variable


@each_service
def test_only_listed_services_mount_the_docker_socket(stack: str, name: str, service: dict[str, Any]) -> None:
    has_socket = any(mount["source"].endswith(("docker.sock", "/")) for mount in volumes_of(service))
    assert has_socket == (f"{stack}_{name}" in SOCKET_HOLDERS)


@each_service
def test_services_have_a_health_check(stack: str, name: str, service: dict[str, Any]) -> None:
    assert ("healthcheck" in service) != (is_job(service) or f"{stack}_{name}" in WITHOUT_HEALTHCHECK)


@each_service
def test_no_health_check_starts_python(stack: str, name: str, service: dict[str, Any]) -> None:
    """A check counts towards the service's limit: at a tenth of a processor Python's imports outlast its timeout."""
    assert "python" not in str(service.get("healthcheck", {}).get("test"))


@each_service
def test_services_with_a_volume_stay_on_its_node(stack: str, name: str, service: dict[str, Any]) -> None:
    """A volume exists on one node: a service that writes to one runs on every node, or is pinned to one."""
    deploy = service["deploy"]
    if any(mount["type"] == "volume" and not mount["read_only"] for mount in volumes_of(service)):
        constraints = deploy.get("placement", {}).get("constraints", [])
        pinned = any(re.match(r"node\.(?:hostname|id|labels\.\S+) *==", constraint) for constraint in constraints)
        renewed = f"{stack}_{name}" in RENEWS_ITS_DATA
        assert pinned or renewed or is_job(service) or deploy.get("mode") == "global"
        assert is_job(service) or deploy["update_config"]["order"] == "stop-first", "two would write to one volume"


@each_service
def test_resources_are_limited_and_a_failed_update_stops(stack: str, name: str, service: dict[str, Any]) -> None:
    deploy = service["deploy"]
    limits = deploy["resources"]["limits"]
    assert float(limits["cpus"]) > 0
    assert re.fullmatch(r"\d+[MG]", limits["memory"])
    assert deploy["resources"]["reservations"]
    if not is_job(service):
        assert deploy["update_config"]["failure_action"] in ("rollback", "pause")


@each_service
def test_services_run_without_virtual_ips(stack: str, name: str, service: dict[str, Any]) -> None:
    """Names resolve to the containers, and ports are published on the node: neither routing mesh nor IPVS is needed."""
    if f"{stack}_{name}" in IN_ROUTING_MESH or is_job(service):
        return
    assert service["deploy"].get("endpoint_mode") == "dnsrr"
    for port in service.get("ports", []):
        assert isinstance(port, dict)
        assert port["mode"] == "host"


@each_service
def test_stop_first_rolling_updates_have_a_delay(stack: str, name: str, service: dict[str, Any]) -> None:
    """Without a delay, SwarmKit may stop the next task while it is still monitoring the failed one."""
    deploy = service["deploy"]
    update = deploy.get("update_config", {})
    several = deploy.get("mode") == "global" or int(deploy.get("replicas", 1)) > 1
    if several and update.get("order") == "stop-first" and update.get("parallelism") != 0:
        assert (update.get("delay", "0s") == "0s") == (f"{stack}_{name}" in WITHOUT_DELAY)
