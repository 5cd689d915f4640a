"""The public interface of the toolchain package: the environment, the links and the command."""

from __future__ import annotations

import dataclasses
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.toolchain import Toolchain, __main__, store
from proxmox_swarm.toolchain.proxmoxve_plugin import ProxmoxvePlugin
from tests import golden

MakeProgram = Callable[..., Path]

PROGRAM = ProxmoxvePlugin().program


@pytest.fixture
def tools(tmp_path: Path, program: MakeProgram) -> Toolchain:
    program(tmp_path / "made/bin/pulumi")
    program(tmp_path / "made/plugins" / PROGRAM, "echo first")
    program(tmp_path / "made/docker-cli/docker", "echo ours")
    return Toolchain(
        bin=tmp_path / "made/bin",
        pulumi_home_plugins=tmp_path / "made/plugins",
        docker=tmp_path / "made/docker-cli/docker",
    )


@pytest.fixture
def old_docker(tmp_path: Path, program: MakeProgram, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The second directory on PATH, with a `docker` that is not the toolchain's."""
    program(tmp_path / "old/docker", "echo old")
    monkeypatch.setenv("PATH", f"{tmp_path}/other:{tmp_path}/old")
    return tmp_path / "old"


def test_path_lists_python_then_the_toolchain_then_other_directories(
    tools: Toolchain, old_docker: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("GOGC", raising=False)
    environment = tools.env()
    path = environment.pop("PATH").split(os.pathsep)
    python = [str(Path(sys.prefix) / "bin")] if sys.prefix != sys.base_prefix else []
    other = str(old_docker.parent / "other")
    assert path == [*python, str(tools.bin), other, str(tools.docker.parent), str(old_docker)]
    assert environment == {
        "PULUMI_HOME": str(Path.home() / ".pulumi"),
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "PULUMI_OPTION_SKIP_PLUGIN_PRE_INSTALL": "true",
        "GOGC": "300",
    }
    monkeypatch.setenv("GOGC", "off")
    assert tools.env()["GOGC"] == "off"
    monkeypatch.setenv("PULUMI_HOME", "/elsewhere")
    assert tools.env()["PULUMI_HOME"] == "/elsewhere"


@pytest.mark.parametrize("beside_pulumi", [False, True])
def test_the_toolchain_docker_is_first_on_path(
    tools: Toolchain, old_docker: Path, program: MakeProgram, beside_pulumi: bool
) -> None:
    if beside_pulumi:
        program(tools.bin / "docker", "echo old")
    assert shutil.which("docker") == str(old_docker / "docker")
    assert shutil.which("docker", path=tools.env()["PATH"]) == str(tools.docker)


@pytest.mark.usefixtures("old_docker")
def test_applying_the_environment_twice_changes_nothing(tools: Toolchain, monkeypatch: pytest.MonkeyPatch) -> None:
    first = tools.env()
    monkeypatch.setenv("PATH", first["PATH"])
    assert tools.env() == first


def run(home: Path) -> str:
    return subprocess.run([home / "plugins" / PROGRAM], capture_output=True, text=True, check=True).stdout


def test_plugins_are_linked_in_the_layout_that_pulumi_expects(tools: Toolchain, tmp_path: Path) -> None:
    home = tmp_path / "pulumi-home"
    tools.link_plugins(home)
    tools.link_plugins(home)
    directory = (home / "plugins" / PROGRAM).parent
    assert directory.is_dir()
    assert not directory.is_symlink()
    assert [path.name for path in directory.iterdir()] == [PROGRAM.name]
    assert run(home) == "first\n"


def test_an_older_or_dead_link_is_replaced(tools: Toolchain, tmp_path: Path, program: MakeProgram) -> None:
    home = tmp_path / "pulumi-home"
    tools.link_plugins(home)
    program(tmp_path / "newer" / PROGRAM, "echo second")
    newer = dataclasses.replace(tools, pulumi_home_plugins=tmp_path / "newer")
    newer.link_plugins(home)
    assert run(home) == "second\n"
    (tmp_path / "newer" / PROGRAM).unlink()
    tools.link_plugins(home)
    assert run(home) == "first\n"


def test_linking_plugins_into_their_own_home_changes_nothing(tools: Toolchain, tmp_path: Path) -> None:
    tools.link_plugins(tmp_path / "made")
    assert not (tools.pulumi_home_plugins / PROGRAM).is_symlink()


def test_link_docker_replaces_an_existing_docker(tools: Toolchain, tmp_path: Path, program: MakeProgram) -> None:
    link = program(tmp_path / "bin/docker", "echo old")
    tools.link_docker(link.parent)
    assert link.resolve() == tools.docker
    dataclasses.replace(tools, docker=link).link_docker(link.parent)  # as found through the link itself
    assert link.resolve() == tools.docker


def test_plugins_can_be_linked_concurrently(tools: Toolchain, tmp_path: Path) -> None:
    home = tmp_path / "pulumi-home"
    failures: list[BaseException] = []

    def link() -> None:
        try:
            for _ in range(50):
                tools.link_plugins(home)
                (home / "plugins" / PROGRAM).unlink(missing_ok=True)
        except BaseException as error:
            failures.append(error)

    threads = [threading.Thread(target=link) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    tools.link_plugins(home)
    assert failures == []
    assert run(home) == "first\n"


def test_the_command_prints_the_tool_paths(
    tools: Toolchain, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(toolchain, "ensure", lambda report, **_: report("working") or tools)
    monkeypatch.setattr(sys, "argv", ["toolchain"])
    assert __main__.main() == 0
    assert capsys.readouterr() == (
        f"bin={tools.bin}\nplugins={tools.pulumi_home_plugins}\ndocker={tools.docker}\n",
        "working\n",
    )


def test_locate_fails_with_a_hint_if_no_tools_are_installed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["toolchain", "--locate"])
    assert __main__.main() == 1
    out, err = capsys.readouterr()
    assert out == ""
    golden.check(err, "error:", "--locate")
    assert not store.root().exists()


def test_the_command_needs_only_the_standard_library() -> None:
    source = Path(toolchain.__file__).resolve().parents[2]
    loaded = subprocess.run(
        [sys.executable, "-S", "-c", "import proxmox_swarm.toolchain.__main__, sys; print(*sys.modules)"],
        env={"PYTHONPATH": str(source)},
        capture_output=True,
        text=True,
        check=True,
    ).stdout.split()
    non_stdlib = {name.partition(".")[0] for name in loaded} - set(sys.stdlib_module_names)
    assert non_stdlib <= {"proxmox_swarm", "__main__"}
