"""`lab up` and the machine image: the settings name what the lab serves, also when the image changes while it runs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from aiohttp import ClientSession

from proxmox_swarm.lab import Lab, LabError, image, namespace, prerequisites, pve_version, workspace
from proxmox_swarm.lab.control import ControlError, NotRunningError
from proxmox_swarm.lab.credentials import Credentials
from proxmox_swarm.lab.image import Image
from proxmox_swarm.lab.network import HOSTS
from proxmox_swarm.lab.services import ImageServer


class FakeDaemon:
    """Fakes the daemon's control socket and its startup."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.running = False
        self.error = ""
        self.requests: list[tuple[str, dict[str, Any]]] = []
        self.on_request: Callable[[], None] = lambda: None

    def pid(self) -> int:
        if not self.running:
            raise NotRunningError("not running")
        return 1

    def ask(self, command: str, timeout: float = 10.0, **arguments: Any) -> Any:
        self.on_request()
        if command == "image" and self.error:
            raise ControlError(self.error)
        self.requests.append((command, arguments))
        return "done"

    def start(self, _: Any) -> None:
        assert not self.running
        self.running = True


@pytest.fixture
def lab(tmp_path: Path) -> Lab:
    return Lab(tmp_path / "lab")


@pytest.fixture
def daemon(lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> FakeDaemon:
    instance = FakeDaemon(lab)
    monkeypatch.setattr(lab, "_client", instance)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(prerequisites, "missing", list)
    monkeypatch.setattr(namespace, "end", lambda _: False)
    monkeypatch.setattr(namespace, "start", instance.start)
    monkeypatch.setattr(workspace.image, "docker_cli", lambda: tmp_path / "docker")
    return instance


@pytest.fixture
def recipe(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Image]:
    """Return a function that switches to another image, identified by the digits of its digest."""

    def change(digits: str) -> Image:
        path = tmp_path / f"{digits}.raw"
        path.write_text(digits)
        instance = Image(path, digits * 64, 2)
        monkeypatch.setattr(image, "ensure", lambda report: instance)
        return instance

    return change


def declared(lab: Lab) -> dict[str, Any]:
    found: dict[str, Any] = yaml.safe_load(lab.paths.settings.read_text())["proxmox"]["image"]
    return found


def test_the_settings_name_the_image_that_the_daemon_starts_with(
    lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]
) -> None:
    recipe("ab")
    lab.up()
    assert declared(lab) == {
        "url": "http://192.168.2.4/images/debian-13-abababababab.raw",
        "sha512": "ab" * 64,
        "size": 2,
    }


def test_a_changed_image_is_sent_to_the_running_daemon(
    lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]
) -> None:
    recipe("ab")
    lab.up()
    recipe("cd")
    daemon.requests.clear()
    daemon.on_request = lambda: pytest.fail("told first") if declared(lab)["sha512"] != "ab" * 64 else None
    messages: list[str] = []
    lab.up(messages.append)
    (offered,) = [arguments for command, arguments in daemon.requests if command == "image"]
    path = lab.paths.images / "debian-13-cdcdcdcdcdcd.raw"
    assert offered == {"path": str(path), "sha512": "cd" * 64}
    assert path.read_text() == "cd"
    assert declared(lab)["url"].endswith("/debian-13-cdcdcdcdcdcd.raw")
    assert len(messages) == 1 and "new machine image" in messages[0]


def test_existing_machines_keep_their_image(lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]) -> None:
    """Otherwise an upgrade of this program would rebuild all machines."""
    recipe("ab")
    lab.up()
    lab.paths.pve.mkdir(exist_ok=True)
    (lab.paths.pve / "state.json").write_text('{"vms": [{"vmid": 4100}]}')
    recipe("cd")
    lab.up()
    assert declared(lab)["sha512"] == "ab" * 64
    (lab.paths.pve / "state.json").write_text('{"vms": []}')
    lab.up()
    assert declared(lab)["sha512"] == "cd" * 64


def test_the_settings_are_unchanged_if_the_daemon_rejects_the_image(
    lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]
) -> None:
    recipe("ab")
    lab.up()
    recipe("cd")
    daemon.error = "no such command"
    with pytest.raises(LabError, match=r"new machine image.*lab down.*lab up.*no such command"):
        lab.up()
    assert declared(lab)["sha512"] == "ab" * 64
    daemon.error = ""
    lab.up()
    assert declared(lab)["sha512"] == "cd" * 64


def test_an_unchanged_image_is_not_sent_again(lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]) -> None:
    recipe("ab")
    lab.up()
    messages: list[str] = []
    lab.up(messages.append)
    assert messages == ["lab       already running"]
    assert not [command for command, _ in daemon.requests if command == "image"]


def test_lab_up_recreates_a_missing_settings_file(lab: Lab, daemon: FakeDaemon, recipe: Callable[[str], Image]) -> None:
    recipe("ab")
    lab.up()
    lab.paths.settings.unlink()
    lab.up()
    assert declared(lab)["sha512"] == "ab" * 64


def test_images_are_served_from_the_moment_they_are_offered(tmp_path: Path) -> None:
    async def scenario() -> None:
        server = ImageServer("127.0.0.1", port=0)
        first, second = tmp_path / "a.raw", tmp_path / "b.raw"
        for path in (first, second):
            path.write_text(path.name)
        one = server.offer(first, "aa")
        await server.start()
        try:
            two = server.offer(second, "bb")
            assert {url: d.sha512 for url, d in server.downloads.items()} == {one.url: "aa", two.url: "bb"}
            async with ClientSession() as session:
                for path, download in ((first, one), (second, two)):
                    url = download.url.replace("127.0.0.1", f"127.0.0.1:{server.port}")
                    async with session.get(url) as response:
                        assert (response.status, await response.text()) == (200, path.name)
                async with session.get(f"http://127.0.0.1:{server.port}/images/c.raw") as response:
                    assert response.status == 404
        finally:
            await server.stop()

    asyncio.run(scenario())


def test_the_version_of_proxmox_is_kept_and_can_change_while_the_lab_runs(lab, daemon, recipe):
    recipe("ab")
    lab.up(pve="8.4")
    lab.up()
    assert pve_version.current(lab.paths) == "8.4"
    assert ("pve-version", {}) not in daemon.requests
    with pytest.raises(LabError, match="'7'"):
        lab.up(pve="7")
    lab.up(pve="9")
    assert pve_version.current(lab.paths) == "9"
    assert ("pve-version", {}) in daemon.requests


def test_a_running_lab_of_an_earlier_version_keeps_its_ca(lab, daemon, recipe):
    recipe("ab")
    lab.up()
    served = lab.paths.ca.read_text()
    # Earlier versions had one certificate for all hosts.
    Credentials(lab.paths, HOSTS).certificate("pve01").unlink()

    lab.up()
    assert lab.paths.ca.read_text() == served

    daemon.running = False
    lab.up()
    assert Credentials(lab.paths, HOSTS).certificate("pve01").exists()


def test_the_lab_does_not_start_without_the_schema_of_its_api(lab, daemon, recipe, monkeypatch):
    def refuse(_):
        raise prerequisites.PrerequisiteError("no index")

    recipe("1")
    monkeypatch.setattr("proxmox_swarm.lab.pve.schema.data.ensure", refuse)
    with pytest.raises(prerequisites.PrerequisiteError):
        lab.up(print)
    assert not daemon.running
