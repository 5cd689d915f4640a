"""`proxmox-swarm stacks update`: which services are updated, with which login, and how the others are reported."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks import update as command
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.services.image_update import ResolvedImage
from proxmox_swarm.swarm.services.of_stack import StackService
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from tests import golden
from tests.unit.state.records import state_of

#: The digests in the registry, by tag.
TAGS = {"app:stable": "b" * 64, "db:17": "a" * 64}


def recorded(name: str, image: str, login: str = "") -> dict[str, Any]:
    auth = {"auth": {"4dabf18193072939515e22adb298388d": "1b", "plaintext": json.dumps(login)}} if login else {}
    return {
        "type": Kind.SERVICE,
        "urn": f"urn:pulumi:prod::swarm::{Kind.SERVICE}::{name}",
        "inputs": {"name": name, "image": image, **auth},
    }


class Swarm:
    """Two stacks. ``done`` records each rollout with its image and registry login."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        old = f"@sha256:{'a' * 64}"
        self.services = {
            "storage": [StackService("storage_db", f"db:17{old}"), StackService("storage_dump", "db:17", is_job=True)],
            "shop": [
                StackService("shop_app", f"app:stable{old}", auto_update=True),
                StackService("shop_fixed", f"app:stable{old}"),
                StackService("shop_by_hand", "app:stable"),
            ],
        }
        self.records = [
            recorded("storage_db", "db:17"),
            recorded("shop_app", "app:stable", "a login"),
            recorded("shop_fixed", f"app:stable{old}"),
        ]
        self.done: list[tuple[str, str, str]] = []
        self.messages: list[str] = []
        stacks = {name: SimpleNamespace(timeout=600) for name in self.services}
        settings = SimpleNamespace(stack="prod", stacks=stacks, stacks_in_order=["storage", "shop"])
        nodes = SimpleNamespace(swarm=None, settings=settings, targets={})
        self.lost_mounts = {}
        monkeypatch.setattr(command.restart_loss, "prepare_restart", lambda *_: self.lost_mounts)
        monkeypatch.setattr(command, "read_inventory", lambda *_: nodes)
        monkeypatch.setattr(command, "open_stack", lambda *_: self)
        monkeypatch.setattr(command, "services_of", lambda _swarm, stack: self.services[stack])
        monkeypatch.setattr(command.domain, "look_up", self._look_up)
        monkeypatch.setattr(command.domain, "roll_out", self._roll_out)

    def update(self, *names: str, **options: Any) -> list[str]:
        self.messages = []
        command.update("prod", Path(), names, self.messages.append, **options)
        return [name for name, _, _ in self.done]

    def state(self) -> State:
        hidden = {"auth": {"4dabf18193072939515e22adb298388d": "1b", "ciphertext": "v1:x"}}
        return state_of(*({**r, "inputs": r["inputs"] | hidden} if "auth" in r["inputs"] else r for r in self.records))

    def export(self, *, secrets: bool) -> State:
        assert secrets
        return state_of(*self.records)

    def _look_up(self, handle: Any, image: str, *, auth: str) -> ResolvedImage:
        if image not in TAGS:
            raise EngineError(403, "denied")
        return ResolvedImage(f"{image}@sha256:{TAGS[image]}", [])

    def _roll_out(
        self, _swarm: object, name: str, found: ResolvedImage, *, timeout: float, auth: str, roll_back: bool, **_: Any
    ) -> Any:
        assert timeout == 600 and roll_back
        self.done.append((name, found.image, auth))
        return ServiceStatus(name, name, "replicated", running=2, wanted=2, completed=0, healthy=True, reason="")


@pytest.fixture
def swarm(monkeypatch: pytest.MonkeyPatch) -> Swarm:
    return Swarm(monkeypatch)


def test_an_update_names_the_anonymous_volume_that_it_empties(monkeypatch):
    swarm = Swarm(monkeypatch)
    swarm.lost_mounts = {"shop_app": [Mount("anonymous", "", "/uploads")]}
    swarm.update("shop")
    assert any("shop_app" in line and "/uploads" in line for line in swarm.messages)


def test_new_images_are_rolled_out_with_their_login_and_other_services_are_reported(swarm: Swarm) -> None:
    swarm.update()
    assert swarm.done == [("shop_app", f"app:stable@sha256:{'b' * 64}", "a login")]
    golden.check(
        swarm.messages[:5],
        "storage_db",
        "db:17",
        "aaaaaaaaaaaa",
        "storage_dump",
        "shop_app",
        "app:stable",
        "bbbbbbbbbbbb",
        "shop_fixed",
    )
    golden.check(swarm.messages[3], "shop_app", "2 of 2")
    golden.check(swarm.messages[5:], "shop_by_hand", "up")


def test_a_dry_run_changes_nothing(swarm: Swarm) -> None:
    assert swarm.update("shop", dry_run=True) == []
    assert swarm.messages[0] == "shop_app: app:stable aaaaaaaaaaaa → bbbbbbbbbbbb"


def test_only_the_selected_services_are_updated(swarm: Swarm) -> None:
    assert swarm.update("storage") == []
    assert swarm.update(services=["db"]) == []
    golden.check(swarm.messages, "storage_db", "db:17", "aaaaaaaaaaaa")
    assert swarm.update(auto=True) == ["shop_app"]
    assert len(swarm.messages) == 2
    swarm.update("storage", auto=True)
    golden.check(swarm.messages, "proxmox-swarm.auto-update", "true")
    with golden.raises(CommandError, "web", "shop_app"):
        swarm.update("shop", services=["web"])


def test_a_registry_error_fails_the_command_after_the_other_services_are_updated(swarm: Swarm) -> None:
    swarm.records[0] = recorded("storage_db", "gone:1")
    with golden.raises(CommandError, "storage_db"):
        swarm.update()
    assert [name for name, _, _ in swarm.done] == ["shop_app"]
    golden.check(swarm.messages[0], "storage_db", "gone:1", "denied")


def test_auto_does_not_bring_back_an_image_that_was_rolled_back(swarm: Swarm) -> None:
    app = swarm.services["shop"][0]
    swarm.services["shop"][0] = replace(app, undone_image=f"app:stable@sha256:{TAGS['app:stable']}")
    assert swarm.update(auto=True) == []
    assert swarm.update(services=["app"]) == ["shop_app"]
