"""``restore`` with the real Pulumi CLI: it fills an empty backend, and overwrites existing data only on request."""

from __future__ import annotations

import hashlib
import json
import os
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery import restore as module
from proxmox_swarm.operations.recovery.recover import Choices
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.state import Kind
from proxmox_swarm.state.version import NewerState
from proxmox_swarm.swarm.engine.errors import BackupUnusable
from proxmox_swarm.swarm.recovery.backup_file import Contents, Manifest, SavedFile, write_backup

MAIN = """
import pulumi
pulumi.export("clusterId", "one")
pulumi.export("word", pulumi.Config().require_secret("word"))
"""


def test_restore_fills_an_empty_backend_and_overwrites_newer_data_only_on_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    for folder in (old, new, tmp_path / "lost"):
        folder.mkdir()
    variables = {name: str(tmp_path / name) for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME", "PULUMI_HOME")}
    variables |= {"PULUMI_CONFIG_PASSPHRASE": "right", "PULUMI_BACKEND_URL": f"file://{tmp_path}/lost"}
    monkeypatch.setattr(os, "environ", {**os.environ, **variables})
    toolchain.ensure(print).link_plugins(tmp_path / "PULUMI_HOME")
    (old / "Pulumi.yaml").write_text(
        f"name: proof\nruntime: {{name: python, options: {{virtualenv: {Path(__file__).parents[2] / '.venv'}}}}}\n"
    )
    (old / "__main__.py").write_text(MAIN)
    stack = open_stack("prod", old)
    stack.create()
    stack.run("config", "set", "--secret", "word", "first")
    stack.run("up", "--yes", "--skip-preview")
    files = {f"project/{file.name}": SavedFile(file.read_bytes()) for file in old.iterdir() if file.is_file()}
    files["state.json"] = SavedFile(stack.run("stack", "export").encode())
    manifest = Manifest("one", "a", "", "", "", "today", 1, False, {}, hashlib.sha256(b"").hexdigest(), "prod")
    file = write_backup(tmp_path / "a.backup", Contents(manifest, b"", files), "right")
    foreign = write_backup(file, Contents(replace(manifest, cluster_id="two"), b"", files), "right")
    swarms: list[str] = []
    monkeypatch.setattr(module, "_is_swarm_working", lambda *_: False)
    monkeypatch.setattr(module, "restore_swarm", lambda _stack, _project, _saved, node, *_: swarms.append(node))

    def restore(backup: Path = file, typed: str | None = None, **chosen: bool) -> None:
        module.restore("prod", new, backup, "", Choices(**chosen), print, input, typed and (lambda _: typed))

    # `backup` notices a wrong passphrase by this, and exports the state without one.
    stack.environment["PULUMI_CONFIG_PASSPHRASE"] = "wrong"
    with pytest.raises(CommandError):
        stack.run("stack", "export", "--show-secrets")
    del stack.environment["PULUMI_CONFIG_PASSPHRASE"]
    assert "ciphertext" in stack.run("stack", "export")

    os.environ["PULUMI_BACKEND_URL"] = f"file://{tmp_path}/empty"
    del os.environ["PULUMI_CONFIG_PASSPHRASE"]
    with pytest.raises(CommandError, match="PULUMI_CONFIG_PASSPHRASE_FILE"):
        restore()
    with pytest.raises(BackupUnusable):
        restore(typed="wrong")
    newer = {"urn": "a", "type": Kind.STACK, "outputs": {"writtenBy": {"version": "9.1.0", "format": 99}}}
    state = {"state.json": SavedFile(json.dumps({"deployment": {"resources": [newer]}}).encode())}
    with mock.patch.dict(os.environ), pytest.raises(NewerState):
        restore(write_backup(tmp_path / "b.backup", Contents(manifest, b"", files | state), "right"), typed="right")
    assert list(new.iterdir()) == [] and not (tmp_path / "empty").exists()
    restore(typed="right")
    stack, settings = open_stack("prod", new), new / "Pulumi.prod.yaml"
    assert stack.outputs(secrets=True)["word"] == "first" and swarms == ["a"]
    assert settings.read_bytes() == files["project/Pulumi.prod.yaml"].data

    stack.run("config", "set", "--secret", "word", "second")
    stack.run("up", "--yes", "--skip-preview")
    newer = settings.read_bytes()
    (new / "__main__.py").unlink()
    restore()
    with pytest.raises(BackupUnusable):
        restore(foreign, overwrite_settings=True)
    assert stack.outputs(secrets=True)["word"] == "second"
    assert settings.read_bytes() == newer and not (new / "__main__.py").exists()

    restore(overwrite_state=True, overwrite_settings=True)
    assert stack.outputs(secrets=True)["word"] == "first" and settings.read_bytes() != newer
    assert [kept.read_bytes() for kept in new.glob(".before-restore-*/*")] == [newer]
    [kept] = (tmp_path / "XDG_STATE_HOME").rglob("prod-before-restore-*.json")
    assert kept.stat().st_mode & 0o777 == 0o600 and "ciphertext" in kept.read_text()
