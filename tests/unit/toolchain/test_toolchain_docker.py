"""The Docker CLI that reads the stacks is the first installed one that is new enough and is not a wrapper."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import docker_cli, download, process, store
from proxmox_swarm.toolchain.docker_cli import DockerCli
from proxmox_swarm.toolchain.errors import SourceFailed, ToolchainError
from tests import golden

MakeProgram = Callable[..., Path]

DOCKER = DockerCli()
DEBIAN_12 = "Docker version 20.10.24+dfsg1, build 297e128"
DEBIAN_13 = "Docker version 26.1.5+dfsg1, build a72d7cd"
PODMAN = "podman version 28.0.0"


@pytest.fixture
def path_dirs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Three directories on PATH, in this order."""
    directories = [tmp_path / name for name in ("first", "second", "third")]
    monkeypatch.setenv("PATH", os.pathsep.join(map(str, directories)))
    return directories


@pytest.mark.parametrize("output", [DEBIAN_13, "Docker version 26.1.0, build x", "Docker version 30.0.0-rc.1, build x"])
def test_a_docker_cli_that_is_new_enough_is_used(path_dirs: list[Path], compiled: MakeProgram, output: str) -> None:
    compiled(path_dirs[0] / "docker", output)
    assert DOCKER.installed() == path_dirs[0]


@pytest.mark.parametrize("version", ["20.10.24+dfsg1", "26.0.2"])
def test_an_old_docker_cli_is_rejected(path_dirs: list[Path], compiled: MakeProgram, version: str) -> None:
    path = compiled(path_dirs[0] / "docker", f"Docker version {version}, build x")
    with golden.raises(SourceFailed, str(path), version.partition("+")[0], "26.1"):
        DOCKER.installed()


def test_the_first_usable_docker_cli_on_path_is_used(path_dirs: list[Path], compiled: MakeProgram) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_12)
    compiled(path_dirs[1] / "docker", DEBIAN_13)
    compiled(path_dirs[2] / "docker", "Docker version 29.0.0, build x")
    assert DOCKER.installed() == path_dirs[1]


def test_the_error_gives_the_reason_for_each_rejected_candidate(
    path_dirs: list[Path], compiled: MakeProgram, program: MakeProgram
) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_12)
    compiled(path_dirs[1] / "docker", PODMAN)
    program(path_dirs[2] / "docker", f"echo {DEBIAN_13}")
    with pytest.raises(SourceFailed) as caught:
        DOCKER.installed()
    golden.check(
        str(caught.value).split("; "),
        f"{path_dirs[0]}/docker",
        "20.10.24",
        "26.1",
        f"{path_dirs[1]}/docker",
        "--version",
        PODMAN,
        f"{path_dirs[2]}/docker",
    )


def test_a_snap_is_rejected(path_dirs: list[Path], compiled: MakeProgram, tmp_path: Path) -> None:
    snap = compiled(tmp_path / "bin/snap", DEBIAN_13)
    path_dirs[0].mkdir()
    (path_dirs[0] / "docker").symlink_to(snap)
    with golden.raises(SourceFailed):
        DOCKER.installed()


def test_a_docker_cli_in_a_standard_directory_outside_path_is_found(empty_machine: Path, compiled: MakeProgram) -> None:
    compiled(empty_machine / "bin/docker", DEBIAN_13)
    assert DOCKER.installed() == empty_machine / "bin"


def test_a_file_with_two_paths_is_one_candidate(
    path_dirs: list[Path], compiled: MakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_12)
    path_dirs[1].symlink_to(path_dirs[0])
    assert list(docker_cli.candidates()) == [path_dirs[0] / "docker"]


def test_the_store_and_links_into_it_do_not_count_as_installed(path_dirs: list[Path], compiled: MakeProgram) -> None:
    stored = compiled(store.root() / "docker-cli-old/docker", DEBIAN_13)
    path_dirs[0].symlink_to(stored.parent)
    path_dirs[1].mkdir()
    (path_dirs[1] / "docker").symlink_to(stored)
    with golden.raises(SourceFailed, "docker", "PATH", "/usr/local/bin, /usr/bin, ~/bin"):
        DOCKER.installed()


# The program that reads the stacks


def test_the_version_of_an_installed_cli_is_queried_once(
    path_dirs: list[Path], compiled: MakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = compiled(path_dirs[0] / "docker", DEBIAN_13)
    calls: list[object] = []
    run = process.run
    monkeypatch.setattr(process, "run", lambda command, **options: calls.append(command) or run(command, **options))
    assert docker_cli.program() == docker_cli.program() == path
    assert calls == [[path, "--version"]]


def test_the_stored_cli_is_used_if_no_installed_cli_is_usable(
    path_dirs: list[Path], compiled: MakeProgram, program: MakeProgram
) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_12)
    stored = program(store.root() / DOCKER.entry_name() / "docker")
    assert docker_cli.program() == stored


def test_the_environment_variable_takes_precedence(
    path_dirs: list[Path], compiled: MakeProgram, program: MakeProgram, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_13)
    chosen = program(tmp_path / "chosen", f"echo {DEBIAN_13}")  # a script is allowed if it is set explicitly
    monkeypatch.setenv("PROXMOX_SWARM_DOCKER_CLI", str(chosen))
    assert docker_cli.program() == chosen


def test_an_old_cli_in_the_environment_variable_is_an_error(
    path_dirs: list[Path], compiled: MakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_13)
    old = compiled(path_dirs[1] / "docker", DEBIAN_12)
    monkeypatch.setenv("PROXMOX_SWARM_DOCKER_CLI", str(old))
    with golden.raises(ToolchainError, "PROXMOX_SWARM_DOCKER_CLI", f"{old}", "20.10.24"):
        docker_cli.program()


def test_a_missing_cli_is_downloaded(program: MakeProgram, monkeypatch: pytest.MonkeyPatch) -> None:
    def fetch(release: object, programs: list[str], target: Path, report: object) -> None:
        program(target / "docker", f"echo Docker version {DOCKER.version}, build 0")

    monkeypatch.setattr(download, "fetch", fetch)
    assert docker_cli.program() == DOCKER.stored(official=True) / "docker"


@pytest.fixture
def offline(monkeypatch: pytest.MonkeyPatch) -> None:
    def fetch(*arguments: object) -> None:
        raise SourceFailed("no network")

    monkeypatch.setattr(download, "fetch", fetch)


@pytest.mark.usefixtures("offline")
def test_the_error_without_a_usable_cli_suggests_make_toolchain(path_dirs: list[Path], compiled: MakeProgram) -> None:
    compiled(path_dirs[0] / "docker", DEBIAN_12)
    with pytest.raises(ToolchainError) as caught:
        docker_cli.program()
    first, second, third = str(caught.value).splitlines()
    assert "no network" in third
    golden.check(first, "make toolchain", "26.1")
    golden.check(second, f"{path_dirs[0]}/docker", "20.10.24", "26.1")


@pytest.mark.usefixtures("offline")
def test_outside_a_clone_the_hint_needs_no_makefile(
    path_dirs: list[Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ToolchainError, match=r"proxmox_swarm\.toolchain") as caught:
        docker_cli.program()
    assert "`make" not in str(caught.value)
