"""`uv tool install` and `pipx install` of the last commit, from a git URL. Needs PyPI."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.contract.installing import add_production_stack, installers, run
from tests.wheel import ROOT

__all__ = ["installers"]

pytestmark = pytest.mark.slow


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
        "PULUMI_PLUGIN_DOWNLOAD_URL_OVERRIDES": ".*=http://127.0.0.1:1",
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"),
    }
    project = tmp_path / "project"
    run("proxmox-swarm", "new", project, env=shell)
    assert source in (project / "requirements.txt").read_text()
    add_production_stack(project)
    shutil.rmtree(project / ".venv")  # as in a colleague's clone of the project
    assert "docker-app-1" in run("proxmox-swarm", "preview", "--stack", "prod", cwd=project, env=shell)
    assert run(project / ".venv/bin/python", "-c", "import sys; print(sys.prefix)").startswith(str(tmp_path / "tools"))
