"""Helpers for the slow tests that install packages from PyPI, and run a Pulumi CLI without the proxmox-swarm command."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.toolchain import store
from tests.wheel import ROOT


def run(*argv, cwd="/", env=None, fails=False) -> str:
    """Run a program, check its exit status, and return its output."""
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    done = subprocess.run(argv, cwd=cwd, env=env, timeout=1500, check=False, **options)
    assert (done.returncode != 0) == fails, done.stdout
    return done.stdout


@pytest.fixture(scope="module")
def installers(tmp_path_factory) -> Path:
    """An environment with uv and pipx."""
    folder = tmp_path_factory.mktemp("installers")
    run(sys.executable, "-m", "venv", folder)
    run(folder / "bin" / "pip", "install", "--quiet", "uv", "pipx")
    return folder


def shell(home: Path, *path: Path) -> dict[str, str]:
    """Return the variables of a user who has logged in to a file backend, and whose Pulumi has its plugins."""
    toolchain.ensure(print).link_plugins(home / ".pulumi")
    # pulumi-command's plugin cannot be had from a package registry. These programs only need it to be listed.
    for version in ("1.0.1", "1.2.1"):
        (folder := home / ".pulumi" / "plugins" / f"resource-command-v{version}").mkdir(exist_ok=True)
        shutil.copy(shutil.which("false"), folder / "pulumi-resource-command")
    (home / "state").mkdir(exist_ok=True)
    return {
        **{name: value for name, value in os.environ.items() if name.startswith(("PIP_", "UV_", "SSL_"))},
        "PATH": os.pathsep.join([*map(str, path), "/usr/bin", "/bin"]),
        "PIP_COMPILE": "false",  # compiling pulumi-proxmoxve takes most of an installation's time
        "HOME": str(home),
        "XDG_CACHE_HOME": str(store.root().parents[1]),
        "PULUMI_HOME": str(home / ".pulumi"),
        "PULUMI_BACKEND_URL": (home / "state").as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": "only for this test",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "PULUMI_PLUGIN_DOWNLOAD_URL_OVERRIDES": ".*=http://127.0.0.1:1",
    }


def offline(*argv) -> tuple[str, ...]:
    """Return a command that runs with only a loopback interface."""
    return ("unshare", "--net", "sh", "-c", 'PATH=$PATH:/sbin ip link set lo up && exec "$@"', "sh", *argv)


def add_production_stack(project: Path) -> None:
    shutil.copy(ROOT / "Pulumi.prod.yaml", project)
    shutil.copytree(ROOT / "stacks", project / "stacks", dirs_exist_ok=True)
