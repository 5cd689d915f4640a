from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.lab import bring_up as module
from proxmox_swarm.operations.lab.bring_up import bring_up


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Record the steps in order. All prerequisites are installed."""
    done: list[Any] = []

    class Lab:
        def up(self, _: Any, kernel: str | None, **choices: Any) -> None:
            done.append(f"lab {kernel}" if kernel else "lab")

        def stack_file(self, _: Path) -> None:
            return None

        def enter(self) -> None:
            done.append("inside")

    monkeypatch.setattr(module, "Lab", Lab)
    monkeypatch.setattr(
        module, "prerequisites", SimpleNamespace(missing=list, install=lambda _: done.append("install"))
    )
    monkeypatch.setattr(module, "toolchain", SimpleNamespace(ensure=lambda _: done.append("toolchain")))
    monkeypatch.setattr(module, "image", SimpleNamespace(ensure=lambda _: done.append("image")))
    monkeypatch.setattr(module, "fill_registry", lambda _, stack, project, *__: done.append(("images", stack, project)))
    return done


def test_production_is_refused_before_anything_is_done(steps: list[Any]) -> None:
    with pytest.raises(CommandError, match=r"`proxmox-swarm up --stack prod`"):
        bring_up("prod", Path("/project"), print)
    assert steps == []


def test_bring_up_gets_the_toolchain_starts_the_lab_and_enters_its_network(steps: list[Any]) -> None:
    bring_up("lab", Path("/project"), print)
    assert steps == ["toolchain", "lab", ("images", "lab", Path("/project")), "inside"]


def test_missing_prerequisites_are_installed_first(steps: list[Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module.prerequisites, "missing", lambda: ["systemd-container"])
    bring_up("lab", Path("/project"), print)
    assert steps[0] == "install"
