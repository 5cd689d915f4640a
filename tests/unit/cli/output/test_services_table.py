"""`proxmox-swarm stacks`: one row per service, JSON output, and an exit status for monitoring."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import stacks as commands
from proxmox_swarm.cli.output import services_table as stack_status
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks import status as operation
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.services.overview import Failure, ServiceOverview
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from tests import golden


def overview(stack: str, name: str, *, running: int = 2, failed: bool = False) -> ServiceOverview:
    status = ServiceStatus("id", name, "replicated", running, 2, 0, running == 2, "1 pending" if running < 2 else "")
    failure = Failure("2026-01-01T10:00:00.123456789Z", "app-1", '"non-zero exit (1)"') if failed else None
    return ServiceOverview(
        stack, status, f"{name}:1@sha256:{'c' * 64}", "2026-01-01T10:00:00.1Z", ("app-1", "app-2"), failure
    )


@pytest.fixture
def services(monkeypatch: pytest.MonkeyPatch) -> list[ServiceOverview]:
    found = [overview("shop", "shop_web", failed=True), overview("", "alone")]
    settings = SimpleNamespace(
        source="Pulumi.prod.yaml", stack="prod", stacks={"shop": None, "core": None}, stacks_in_order=["core", "shop"]
    )
    declared = SimpleNamespace(
        managers=["a"],
        inventory=SimpleNamespace(swarm=None, joined=[]),
        deployed=SimpleNamespace(nodes=()),
        settings=settings,
        warnings=(),
        services=lambda: ([], ()),
    )
    monkeypatch.setattr(operation, "read_declaration", lambda *_: declared)
    monkeypatch.setattr(operation.overview, "list_overviews", lambda *_: found)
    monkeypatch.setattr("proxmox_swarm.operations.context.enter_stack", lambda _: None)
    return found


def print_rows(capsys: pytest.CaptureFixture[str], *names: str) -> tuple[int, list[list[str]]]:
    code = stack_status.print_services("prod", Path(), names, as_json=False)
    return code, [line.split() for line in capsys.readouterr().out.splitlines()]


def test_a_service_row_shows_replicas_image_age_and_last_failure(
    services: list[ServiceOverview], capsys: pytest.CaptureFixture[str]
) -> None:
    code, (_, web) = print_rows(capsys, "shop")
    assert code == 0
    assert web[:7] == ["shop", "shop_web", "2", "of", "2", "running", "shop_web:1"]
    assert web[7] == "c" * 12
    assert web[9:12] == ["d", "app-1", "app-2"]
    assert web[13:] == ["d", "ago", "on", "app-1:", '"non-zero', "exit", '(1)"']
    services[0] = overview("shop", "shop_web", running=1, failed=True)
    code, (_, web) = print_rows(capsys, "shop")
    assert (code, web[-2:]) == (1, ["1", "pending"])


def test_all_services_are_listed_and_a_stack_that_is_down_is_reported(
    services: list[ServiceOverview], capsys: pytest.CaptureFixture[str]
) -> None:
    code, (_, _, standalone, absent) = print_rows(capsys)
    assert code == 1
    assert standalone[:2] == ["-", "alone"]
    golden.check(" ".join(absent), "core", "proxmox-swarm stacks up core --stack prod")
    with golden.raises(CommandError, "nginx"):
        print_rows(capsys, "nginx")


def test_json_output_has_the_services_errors_and_exit_status(
    services: list[ServiceOverview], monkeypatch: pytest.MonkeyPatch
) -> None:
    result = CliRunner().invoke(commands.app, ["stacks", "--json", "--stack", "prod"])
    found: dict[str, Any] = json.loads(result.stdout)
    assert (result.exit_code, found["exit"], found["absent"]) == (1, 1, ["core"])
    assert found["services"][0]["digest"] == "c" * 64
    assert found["services"][0]["lastFailure"]["node"] == "app-1"
    assert found["services"][1]["stack"] is None

    def no_manager(*_: object) -> None:
        raise NoManager("looking for a manager", cause="none answers")

    monkeypatch.setattr(operation.overview, "list_overviews", no_manager)
    result = CliRunner().invoke(commands.app, ["stacks", "status", "--json"])
    assert result.exit_code == 3
    assert "none answers" in json.loads(result.stdout)["error"]
