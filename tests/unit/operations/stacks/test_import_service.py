"""`proxmox-swarm stacks import`: the Compose file and the report."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.compose.export.running import Running
from proxmox_swarm.operations.stacks import import_service
from proxmox_swarm.operations.stacks.import_service import Options
from proxmox_swarm.swarm.objects.labels import STACK
from tests import golden

STACK_LABELS = {STACK: "shop"}
WEB = {
    "name": "shop_web",
    "mode": "replicated",
    "image": "nginx:1.29@sha256:ab",
    "labels": STACK_LABELS,
    "container_labels": STACK_LABELS,
    "env": {"DB_PASSWORD": "hunter2-canary"},
    "networks": {"shop_default": {"aliases": ["web"]}},
    "privileges": {"NoNewPrivileges": False},
}
NETWORK: dict[str, Any] = {
    "driver": "overlay",
    "attachable": False,
    "internal": False,
    "ingress": False,
    "encrypted": False,
    "mtu": 0,
    "subnets": {},
    "options": {},
    "labels": STACK_LABELS,
}


class Swarm:
    def __init__(self, project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.project = project
        self.services: dict[str, dict[str, Any]] = {"shop_web": WEB}
        self.declared: dict[str, None] = {}
        settings = SimpleNamespace(source="Pulumi.prod.yaml", stack="prod", stacks=self.declared)
        nodes = SimpleNamespace(swarm=None, settings=settings)
        monkeypatch.setattr(import_service, "read_inventory", lambda *_: nodes)
        monkeypatch.setattr(
            import_service.running, "read_running", lambda *_: Running(self.services, {"shop_default": NETWORK})
        )

    def run_import(self, *names: str, **options: Any) -> str:
        output: list[str] = []
        import_service.import_stacks("prod", self.project, names, output.append, Options(**options))
        return "\n".join(output)


@pytest.fixture
def swarm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Swarm:
    return Swarm(tmp_path, monkeypatch)


def test_import_writes_the_file_and_names_passwords_without_their_values(swarm: Swarm) -> None:
    output = swarm.run_import("shop")
    file = swarm.project / "stacks/shop/compose.yaml"
    assert yaml.safe_load(file.read_text()) == {
        "services": {"web": {"image": "nginx:1.29", "environment": {"DB_PASSWORD": "hunter2-canary"}}}
    }
    assert file.stat().st_mode & 0o777 == 0o600
    assert [path.name for path in file.parent.iterdir()] == [file.name]
    golden.check(output, "shop", "1", "stacks/shop/compose.yaml", "swarm:stacks:\n    shop: {}")
    assert "secret set DB_PASSWORD --env shop --stack prod" in output
    assert "hunter2" not in output
    assert output.count("shop_web") == 1, "the password is the only note about the service"


def test_import_overwrites_a_file_only_on_request(swarm: Swarm) -> None:
    swarm.run_import("shop")
    with golden.raises(CommandError, "stacks/shop/compose.yaml", "--to FOLDER", "--overwrite"):
        swarm.run_import("shop")
    golden.check(swarm.run_import("shop", folder="apps/shop"), "apps/shop/compose.yaml")
    swarm.services = {"shop_web": {**WEB, "env": {}}}
    swarm.declared["shop"] = None
    with golden.raises(CommandError, "shop", "Pulumi.prod.yaml"):
        swarm.run_import("shop", folder="elsewhere")
    swarm.run_import("shop", overwrite=True)
    file = swarm.project / "stacks/shop/compose.yaml"
    assert "hunter2" not in file.read_text()
    assert file.stat().st_mode & 0o777 == 0o644


def test_fields_that_compose_cannot_express_are_reported_with_their_consequence(swarm: Swarm) -> None:
    swarm.services = {"shop_web": {**WEB, "groups": ["video"], "env": {"BARE": False, "A": "secret-a"}}}
    output = swarm.run_import("shop")
    golden.check(output, "shop_web", "up", "groups", "[video]", "env", "BARE")
    assert "secret-a" not in output
