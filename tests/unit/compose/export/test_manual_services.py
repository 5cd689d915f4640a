"""Services from `docker service create` keep their names in an exported stack and are not restarted."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.compose import manual_services, recorder
from proxmox_swarm.compose.compose import read_stack
from proxmox_swarm.compose.export import compose_file, differences
from proxmox_swarm.compose.export.running import Running
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.drift import live_fields
from tests import golden

Create = Callable[[str], dict[str, Any]]


@pytest.fixture
def create(tmp_path: Path, docker: Path) -> Create:
    """Run `docker service create` with the given arguments, and return the fields that it sends to the engine."""

    def run(arguments: str) -> dict[str, Any]:
        socket = tmp_path / "engine"
        with recorder.recording(socket) as recorded:
            command = [str(docker), "--host", f"unix://{socket}", "--config", str(tmp_path), "service", "create"]
            subprocess.run(
                [*command, "--detach", "--no-resolve-image", *arguments.split()], check=True, capture_output=True
            )
        socket.unlink()
        return live_fields(ServiceSpec(next(iter(recorded.made["services"].values()))))

    return run


def test_manually_created_services_are_unchanged_except_for_fields_that_compose_lacks(
    create: Create, tmp_path: Path, docker: Path
) -> None:
    created = [
        create(
            "--name web --publish 8080:80 --mount source=data,target=/data --env PRICE=5$ --limit-memory 64m nginx:1.29"
        ),
        create("--name shop_api --network app --host db:10.0.0.3 --secret key --health-cmd true --group video nginx"),
        create("--name shop_tool --network shop_default --mode global nginx"),
    ]
    running = Running({fields["name"]: fields for fields in created}, {})
    file = tmp_path / "compose.yaml"
    file.write_text(compose_file.text("shop", list(running.services), running))
    spec = read_stack("shop", file, {}, docker)
    spec = replace(spec, services=manual_services.keep_manual_specs("shop", spec.services))
    assert list(spec.services) == ["shop_api", "shop_tool", "web"]
    found = {
        (one.service, one.field): one.live
        for one in differences.of_services("shop", [*running.services], spec, running)
    }
    assert found.pop(("shop_api", "groups")) == ["video"]
    # A service on only the stack's default network becomes an ordinary stack service, or it would lose that network.
    assert found.keys() == {("shop_tool", field) for field in ("container_labels", "networks", "privileges")}


def test_stack_and_service_names_select_the_stacks_to_export() -> None:
    services: dict[str, dict[str, Any]] = {
        name: {"name": name, "image": "nginx"} for name in ("web", "shop_api", "blog_app")
    }
    services["blog_app"]["labels"] = {STACK: "blog"}
    running = Running(services, {})
    assert running.stacks(["blog", "shop_api"]) == {"blog": ["blog_app"], "shop": ["shop_api"]}
    assert running.stacks(["blog", "web", "web"], "all") == {"all": ["blog_app", "web"]}
    with golden.raises(SwarmError, "web", "--as STACK"):
        running.stacks(["web"])
    with golden.raises(SwarmError, "blog", "shop_api, web"):
        running.stacks(["shpo"])
