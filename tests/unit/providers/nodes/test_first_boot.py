from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import asyncssh
import jsonschema
import pytest
import yaml

from proxmox_swarm.providers.nodes.first_boot import SECRET, FirstBootProvider
from tests.unit.providers.props import boot

PROVIDER = FirstBootProvider()
SCHEMA = "usr/lib/python3/dist-packages/cloudinit/config/schemas/schema-cloud-config-v1.json"
DAEMON = "/etc/docker/daemon.json"
#: Where cloud-init 25.1 keeps ``ssh_pwauth``; it restarts sshd only if it has to change the file (cc_set_passwords.py).
SSHD = "/etc/ssh/sshd_config.d/50-cloud-init.conf"


def written_files(document: dict[str, Any]) -> dict[str, str]:
    return {command[-2]: command[-1] for command in document["bootcmd"] if command[0] == "sh"}


def created(**changes: Any) -> dict[str, Any]:
    outputs = PROVIDER.create(boot(**changes)).outs
    assert outputs is not None
    return outputs


@pytest.fixture(scope="module")
def outputs() -> dict[str, Any]:
    return created(keys=["ssh-ed25519 AAAA someone: with a colon", "ssh-rsa BBBB 'quoted' # not a comment"])


@pytest.fixture(scope="module")
def document(outputs: dict[str, Any]) -> dict[str, Any]:
    loaded: dict[str, Any] = yaml.safe_load(outputs["user_data"])
    return loaded


def test_the_public_host_key_matches_the_private_key(outputs: dict[str, Any], document: dict[str, Any]) -> None:
    private = asyncssh.import_private_key(outputs["host_private_key"])
    public = asyncssh.import_public_key(outputs["host_public_key"])
    assert private.public_data == public.public_data
    assert outputs["host_public_key"].split()[0] == "ssh-ed25519"
    assert len(outputs["host_public_key"].split()) == 2
    assert document["ssh_keys"] == {
        "ed25519_private": outputs["host_private_key"],
        "ed25519_public": outputs["host_public_key"],
    }


def test_each_machine_gets_a_unique_host_key() -> None:
    assert created()["host_public_key"] != created()["host_public_key"]


def test_the_digest_is_computed_from_the_user_data(outputs: dict[str, Any]) -> None:
    assert outputs["digest"] == hashlib.sha256(outputs["user_data"].encode()).hexdigest()[:12]


def test_outputs_that_contain_the_private_key_are_secret(outputs: dict[str, Any]) -> None:
    private = outputs["host_private_key"]
    with_private_key = {key for key, value in outputs.items() if private.splitlines()[1] in str(value)}
    assert with_private_key == set(SECRET) == {"user_data", "host_private_key"}


def test_a_higher_generation_renders_new_user_data_and_keeps_the_host_key() -> None:
    before = created()
    news = boot(generation=2.0, keys=["ssh-ed25519 CCCC another"])
    assert PROVIDER.diff("app-2", before, news).changes
    after = PROVIDER.update("app-2", before, news).outs or {}
    assert (after["host_public_key"], after["host_private_key"]) == (
        before["host_public_key"],
        before["host_private_key"],
    )
    assert written_files(yaml.safe_load(after["user_data"]))[DAEMON] == '{\n  "log-driver": "json-file"\n}\n'
    assert yaml.safe_load(after["user_data"])["users"][0]["ssh_authorized_keys"] == ["ssh-ed25519 CCCC another"]
    assert after["digest"] != before["digest"]
    assert not PROVIDER.diff("app-2", after, news).changes


def test_the_same_inputs_and_key_render_the_same_text() -> None:
    before = created()
    assert PROVIDER.update("app-2", before, boot()).outs == before


def test_each_generation_has_different_user_data_to_match_the_preview() -> None:
    before = created()
    after = PROVIDER.update("app-2", before, boot(generation=2.0)).outs or {}
    assert (
        after["user_data"] == before["user_data"].replace("# generation 1\n", "# generation 2\n") != before["user_data"]
    )
    assert after["digest"] != before["digest"]


def test_read_and_delete_change_nothing(outputs: dict[str, Any]) -> None:
    result = PROVIDER.read("app-2", dict(outputs))
    assert (result.id, result.outs) == ("app-2", outputs)
    PROVIDER.delete("app-2", dict(outputs))


# -- the user-data itself ----------------------------------------------------------------------------------------------


def test_the_user_data_is_a_cloud_config_under_16_kib(outputs: dict[str, Any]) -> None:
    assert outputs["user_data"].startswith("#cloud-config\n")
    assert len(outputs["user_data"].encode()) < 16 * 1024, "larger ones do not fit every data source"


def test_the_only_user_has_ssh_keys_and_no_password(document: dict[str, Any]) -> None:
    (user,) = document["users"]
    assert user == {
        "name": "ops",
        "shell": "/bin/bash",
        "sudo": "ALL=(ALL) NOPASSWD:ALL",
        "lock_passwd": True,
        "ssh_authorized_keys": ["ssh-ed25519 AAAA someone: with a colon", "ssh-rsa BBBB 'quoted' # not a comment"],
    }
    assert document["disable_root"] is True
    assert document["ssh_pwauth"] is False


def test_sshd_refuses_passwords_from_its_first_start(document: dict[str, Any]) -> None:
    assert written_files(document)[SSHD] == "PasswordAuthentication no\n"


@pytest.mark.parametrize(("serials", "held"), [("\ndata-4700\n", True), ("\n", False), ("my-data-1\n", False)])
@pytest.mark.parametrize("status", [0, 5], ids=["Docker in the image", "no such unit"])
def test_dockerd_waits_for_a_data_disk_at_the_first_boot_only(
    document: dict[str, Any], tmp_path: Path, serials: str, held: bool, status: int
) -> None:
    ((_, frequency, _, *command),) = (command for command in document["bootcmd"] if command[0] == "cloud-init-per")
    assert frequency == "once", "a network change would give a running node a new instance id"
    log = tmp_path / "log"
    for name, text in {"lsblk": f"printf '{serials}'", "systemctl": f'echo "$*" >{log}; exit {status}'}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    subprocess.run(command, env={"PATH": f"{tmp_path}:{os.defpath}"}, check=True)
    assert (log.read_text() if log.exists() else "") == ("stop --no-block docker.service\n" if held else "")


def test_the_machine_gets_only_the_generated_host_key(document: dict[str, Any]) -> None:
    assert document["ssh_deletekeys"] is True
    assert list(document["ssh_keys"]) == ["ed25519_private", "ed25519_public"]


def test_the_user_data_has_only_the_first_boot_settings_and_the_initial_daemon_json(document: dict[str, Any]) -> None:
    assert list(written_files(document)) == [DAEMON, SSHD]
    assert set(document) == {
        "hostname",
        "prefer_fqdn_over_hostname",
        "manage_etc_hosts",
        "users",
        "bootcmd",
        "disable_root",
        "ssh_pwauth",
        "ssh_deletekeys",
        "ssh_keys",
        "runcmd",
    }
    assert document["hostname"] == "app-2"


def test_runcmd_is_one_valid_shell_script(document: dict[str, Any]) -> None:
    ((shell, flag, script),) = document["runcmd"]
    assert (shell, flag) == ("sh", "-c")
    subprocess.run(["sh", "-n"], input=script, text=True, check=True)
    if shutil.which("shellcheck"):
        found = subprocess.run(
            ["shellcheck", "--shell=sh", "--exclude=SC2034", "-"],
            input=script,
            text=True,
            capture_output=True,
            check=False,
        )
        assert found.returncode == 0, found.stdout


@pytest.mark.parametrize(("installed", "expected"), [(True, []), (False, ["update", "install", "start"])])
def test_the_agent_is_installed_only_where_it_is_absent(
    document: dict[str, Any], tmp_path: Path, installed: bool, expected: list[str]
) -> None:
    log = tmp_path / "log"
    for name in ["apt-get", "systemctl", *(["qemu-ga"] if installed else [])]:
        program = tmp_path / name
        program.write_text(f'#!/bin/sh\necho "$1" >>{log}\n')
        program.chmod(0o755)
    subprocess.run(document["runcmd"][0], env={"PATH": str(tmp_path)}, executable="/bin/sh", check=True)
    assert (log.read_text().split() if log.exists() else []) == expected


def schemas() -> list[str]:
    """Return cloud-init's schemas from this machine and from the newest cached lab image."""
    found = []
    local = Path("/") / SCHEMA
    if local.exists():
        found.append(local.read_text())
    from proxmox_swarm.lab.image import cache

    images = sorted(cache.cache_root().glob("*/image.raw"), key=lambda path: path.stat().st_mtime)
    debugfs = shutil.which("debugfs", path=f"{os.defpath}:/usr/sbin:/sbin")
    if images and debugfs:
        result = subprocess.run(
            [debugfs, "-R", f"cat /{SCHEMA}", str(images[-1])], capture_output=True, text=True, check=False
        )
        if result.stdout.startswith("{"):
            found.append(result.stdout)
    return found


def test_the_user_data_matches_the_cloud_init_schema(document: dict[str, Any]) -> None:
    found = schemas()
    if not found:
        pytest.skip("neither cloud-init nor an image of the lab's is on this machine")
    for text in found:
        schema = json.loads(text)
        checker = jsonschema.Draft4Validator(schema)
        assert [f"{list(e.path)}: {e.message}" for e in checker.iter_errors(document)] == []
        wrong = {**document, "users": "nobody", "ssh_pwauth": []}
        assert list(checker.iter_errors(wrong)), "the schema checks nothing"


def test_a_second_cloud_init_run_keeps_later_changes_to_daemon_json(document: dict[str, Any], tmp_path: Path) -> None:
    """cloud-init runs again when the network configuration changes: Proxmox VE derives the instance id from it."""
    shell, flag, script, _, text = next(command for command in document["bootcmd"] if DAEMON in command)
    file = tmp_path / "etc" / "docker" / "daemon.json"

    def boot_once() -> None:
        subprocess.run([shell, flag, script, str(file), text], check=True)

    boot_once()
    assert file.read_text() == text
    file.write_text("day two")
    boot_once()
    assert file.read_text() == "day two"
