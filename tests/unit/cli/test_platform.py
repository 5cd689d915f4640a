"""Unsupported platforms, and behavior specific to macOS."""

from __future__ import annotations

import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from proxmox_swarm.common import sockets
from proxmox_swarm.setup import credentials

#: Libraries choose their code by the platform when they are imported, so they come before it is changed.
SCRIPT = """
import importlib, sys, sysconfig
import asyncio, psutil, rich.console, typer, urllib.request, uuid
sysconfig.get_config_vars()  # imports a module whose name contains the platform
_, sys.platform, module, *words = sys.argv
sys.argv = ["command", *words]
importlib.import_module(module).main()
"""


def run(folder: Path, platform: str, module: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", SCRIPT, platform, f"proxmox_swarm.{module}", *words],
        cwd=folder,
        env={"HOME": str(folder), "PROXMOX_SWARM_LAB": str(folder / "lab")},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize("module", ["cli.main", "lab.cli", "toolchain.__main__"])
def test_an_unsupported_platform_is_refused_at_startup(tmp_path: Path, module: str) -> None:
    done = run(tmp_path, "win32", module, "--help")
    assert done.returncode == 1 and len(done.stderr.splitlines()) == 1
    assert "win32" in done.stderr and "WSL" in done.stderr


@pytest.mark.parametrize("words", ["lab.cli up", "cli.main up", "cli.main down", "cli.main status --stack lab"])
def test_the_lab_is_refused_on_macos(tmp_path: Path, words: str) -> None:
    done = run(tmp_path, "darwin", *words.split())
    assert done.returncode == 1 and "Traceback" not in done.stderr
    assert "Linux" in done.stderr and "proxmox-swarm setup" in done.stderr
    assert not (tmp_path / "lab").exists()


def test_other_commands_run_on_macos(tmp_path: Path) -> None:
    done = run(tmp_path, "darwin", "cli.main", "new", "project")
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "project" / "Pulumi.yaml").exists()


@pytest.mark.parametrize(
    ("temporary", "base"),
    [("/var/tmp", "/var/tmp"), ("/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T", "/tmp")],
)
def test_sockets_avoid_a_long_temporary_folder(monkeypatch: pytest.MonkeyPatch, temporary: str, base: str) -> None:
    monkeypatch.setattr(tempfile, "tempdir", temporary)
    assert sockets.base_folder() == Path(base)


@pytest.mark.parametrize(("platform", "expected"), [("darwin", ["first", "second"]), ("linux", [])])
def test_only_macos_needs_the_ca_certificates_in_the_keychain(monkeypatch, tmp_path, platform, expected) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "with space"))
    credentials.save_bundle("prod", "")
    with monkeypatch.context() as other:
        other.setattr(sys, "platform", platform)
        commands = credentials.keychain_commands("prod", ["first", "second"])
    assert [Path(shlex.split(command)[-1]).read_text() for command in commands] == expected
