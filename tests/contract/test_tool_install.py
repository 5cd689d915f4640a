"""`uv tool install` and `pipx install` of the last commit, from a git URL. Needs PyPI."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.wheel import ROOT

pytestmark = pytest.mark.slow


def run(*argv, cwd="/", env=None):
    done = subprocess.run(argv, cwd=cwd, env=env, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def installers(tmp_path_factory):
    folder = tmp_path_factory.mktemp("installers")
    run(sys.executable, "-m", "venv", folder)
    run(folder / "bin" / "pip", "install", "--quiet", "uv", "pipx")
    return folder


@pytest.mark.parametrize("installer", ["uv tool install", "pipx install --backend pip"])
def test_an_installed_tool_creates_and_previews_a_project(installer, installers, tmp_path):
    name, *words = installer.split()
    install_dirs = {
        **dict.fromkeys(["UV_TOOL_BIN_DIR", "PIPX_BIN_DIR"], tmp_path / "bin"),
        **dict.fromkeys(["UV_TOOL_DIR", "PIPX_HOME"], tmp_path / "tools"),
        "PIPX_MAN_DIR": tmp_path / "man",
        "UV_CACHE_DIR": installers / "cache",
    }
    source = f"git+{ROOT.as_uri()}"
    run(installers / "bin" / name, *words, "--python", sys.executable, source, env={**os.environ, **install_dirs})

    shell = {
        "PATH": f"{tmp_path / 'bin'}:/usr/bin:/bin",
        "HOME": tmp_path,
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"),
    }
    project = tmp_path / "project"
    run("proxmox-swarm", "new", project, env=shell)
    assert source in (project / "requirements.txt").read_text()
    shutil.copy(ROOT / "Pulumi.prod.yaml", project)
    shutil.copytree(ROOT / "stacks", project / "stacks", dirs_exist_ok=True)
    (project / ".venv").unlink()  # as in a colleague's clone of the project
    assert "docker-app-1" in run("proxmox-swarm", "preview", "--stack", "prod", cwd=project, env=shell)
    assert (project / ".venv").resolve().is_relative_to(tmp_path / "tools")
