"""What users of the package get: the environment, the links, the command."""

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
    """A directory on PATH, behind another one, that holds a `docker` which is not ours."""
    program(tmp_path / "old/docker", "echo old")
    monkeypatch.setenv("PATH", f"{tmp_path}/other:{tmp_path}/old")
    return tmp_path / "old"


def test_the_environment_finds_python_then_our_tools_then_the_rest(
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
def test_the_first_docker_on_path_is_ours(
    tools: Toolchain, old_docker: Path, program: MakeProgram, beside_pulumi: bool
) -> None:
    if beside_pulumi:
        program(tools.bin / "docker", "echo old")
    assert shutil.which("docker") == str(old_docker / "docker")
    assert shutil.which("docker", path=tools.env()["PATH"]) == str(tools.docker)


@pytest.mark.usefixtures("old_docker")
def test_the_environment_inside_itself_is_the_same(tools: Toolchain, monkeypatch: pytest.MonkeyPatch) -> None:
    first = tools.env()
    monkeypatch.setenv("PATH", first["PATH"])
    assert tools.env() == first


def run(home: Path) -> str:
    return subprocess.run([home / "plugins" / PROGRAM], capture_output=True, text=True, check=True).stdout


def test_plugins_are_linked_as_the_cli_wants_them(tools: Toolchain, tmp_path: Path) -> None:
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


def test_linking_into_the_home_that_has_them_changes_nothing(tools: Toolchain, tmp_path: Path) -> None:
    tools.link_plugins(tmp_path / "made")
    assert not (tools.pulumi_home_plugins / PROGRAM).is_symlink()


def test_docker_is_linked_in_place_of_another(tools: Toolchain, tmp_path: Path, program: MakeProgram) -> None:
    link = program(tmp_path / "bin/docker", "echo old")
    tools.link_docker(link.parent)
    assert link.resolve() == tools.docker
    dataclasses.replace(tools, docker=link).link_docker(link.parent)  # as found through the link itself
    assert link.resolve() == tools.docker


def test_two_can_link_at_once(tools: Toolchain, tmp_path: Path) -> None:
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


def test_the_command_prints_the_places(
    tools: Toolchain, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(toolchain, "ensure", lambda report, **_: report("working") or tools)
    monkeypatch.setattr(sys, "argv", ["toolchain"])
    assert __main__.main() == 0
    assert capsys.readouterr() == (
        f"bin={tools.bin}\nplugins={tools.pulumi_home_plugins}\ndocker={tools.docker}\n",
        "working\n",
    )


def test_the_command_says_what_to_do_when_nothing_is_there(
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
    ours = {name.partition(".")[0] for name in loaded} - set(sys.stdlib_module_names)
    assert ours <= {"proxmox_swarm", "__main__"}
