"""``enroll install`` into an image, and ``enroll stick``."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands.enroll import app
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.enroll import install, key
from proxmox_swarm.enroll.on_host import enroll as script
from proxmox_swarm.operations.enroll import access, prepare


@pytest.fixture
def root(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("PROXMOX_SWARM_KNOWN_HOSTS", str(tmp_path / "known_hosts"))
    (tmp_path / "image/etc/systemd").mkdir(parents=True)
    return tmp_path / "image"


def enroll(*args):
    return CliRunner().invoke(app, ["enroll", *map(str, args)])


def test_an_image_accepts_the_stick_of_the_same_workstation(root, tmp_path):
    (stick := tmp_path / "stick").mkdir()
    (stick / "photo.jpg").touch()
    results = [enroll("install", "--root", root), enroll("stick", stick, "--managers", 5)]
    assert [result.exit_code for result in results] == [0, 0]
    file = root / "etc/proxmox-swarm-enroll/key"
    secret = file.read_text().strip()
    assert script.load(stick, script.PLAN, bytes.fromhex(secret))["managers"] == 5
    assert {path.name for path in stick.rglob("*")} == {"photo.jpg", "swarm_tokens", script.PLAN}
    assert secret not in (stick / script.PLAN).read_text() + results[0].output + results[1].output
    assert {path.stat().st_mode & 0o777 for path in (file, key.default_file())} == {0o600}
    link = root / "etc/systemd/system/multi-user.target.wants" / install.UNIT
    assert f"ExecStart={install.SCRIPT}\n" in Path(f"{root}{link.readlink()}").read_text()
    assert Path(f"{root}{install.SCRIPT}").stat().st_mode & 0o100


def test_installing_again_keeps_the_configuration(root):
    enroll("install", "--root", root, "--worker-only")
    enroll("install", "--root", root, "--address", "bat0")
    config = script.parse_config(Path(f"{root}{install.CONFIG}").read_text())
    assert (config["CAN_BECOME_MANAGER"], config["ADDRESS"]) == ("false", "bat0")


def test_an_option_value_with_a_newline_is_refused(root):
    assert isinstance(enroll("install", "--root", root, "--address", "a\nSTICK=/dev/sda").exception, CommandError)
    assert not (root / "usr").exists()


def test_a_link_out_of_the_image_is_not_followed(root, tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (root / "usr").symlink_to(outside)
    assert isinstance(enroll("install", "--root", root).exception, CommandError)
    assert not list(outside.iterdir())


def test_a_host_whose_key_is_not_pinned_is_refused(root):
    error = enroll("install", "pi@anton.invalid").exception
    assert isinstance(error, CommandError) and "known_hosts" in str(error)


def test_a_stick_that_holds_a_swarm_and_a_device_are_not_written(root):
    (root / "swarm_tokens").mkdir()
    (root / script.SWARM).write_text("kept")
    for path in (root, root / script.SWARM):
        assert isinstance(enroll("stick", path).exception, CommandError)
    assert (root / script.SWARM).read_text() == "kept" and not (root / script.PLAN).exists()


@pytest.mark.parametrize(("text", "mode"), [("short", 0o600), ("0" * 64, 0o644)])
def test_an_invalid_or_world_readable_key_is_refused(root, text, mode):
    (file := root / "key").write_text(text)
    file.chmod(mode)
    assert isinstance(enroll("stick", root, "--key", file).exception, CommandError)


@pytest.mark.parametrize("args", ["install", "revoke", "revoke --stack a --manager b", "stick {} --managers 2"])
def test_usage_errors(root, args):
    assert enroll(*args.format(root).split()).exit_code == 2


@pytest.mark.parametrize(("daemon", "data"), [(None, "/var/lib/docker"), ('{"data-root": "/srv/d"}', "/srv/d")])
def test_dockerd_waits_for_its_route_to_the_manager(root, daemon, data):
    if daemon:
        (root / "etc/docker").mkdir()
        (root / "etc/docker/daemon.json").write_text(daemon)
    assert enroll("install", "--root", root).exit_code == 0
    (drop_in,) = (root / "etc/systemd/system/docker.service.d").iterdir()
    before = next(line for line in drop_in.read_text().splitlines() if line.startswith("ExecStartPre="))
    assert f"{data}/swarm/docker-state.json" in Path(f"{root}{before.split()[1]}").read_text()


def test_a_stick_whose_folder_is_a_link_is_refused(root, tmp_path):
    (root / "swarm_tokens").symlink_to(tmp_path)
    assert isinstance(enroll("stick", root).exception, CommandError)
    assert not (root / script.PLAN).exists()


def test_a_stack_with_a_firewall_gets_no_stick_but_can_revoke_one(root, monkeypatch):
    inventory = SimpleNamespace(settings=SimpleNamespace(os=SimpleNamespace(firewall={})), swarm="the swarm")
    calls = []
    monkeypatch.setattr(access, "read_inventory", lambda *_: inventory)
    monkeypatch.setattr("proxmox_swarm.cli.commands.enroll.enter_stack", lambda _: None)
    monkeypatch.setattr(prepare, "prepare_stick", lambda *_: calls.append("stick"))
    monkeypatch.setattr(prepare, "revoke", lambda swarm, _: calls.append(swarm))
    error = enroll("stick", root, "--stack", "prod").exception
    assert isinstance(error, CommandError) and "os.firewall" in str(error)
    assert enroll("revoke", "--stack", "prod").exit_code == 0 and calls == ["the swarm"]
