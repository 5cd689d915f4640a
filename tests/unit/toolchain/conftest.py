"""A clean machine: an empty home, an empty store and no tools on PATH."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import docker_cli, download, gobuild, process

MakeProgram = Callable[..., Path]


@pytest.fixture(autouse=True)
def empty_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    home = tmp_path / "home"
    home.mkdir()
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    monkeypatch.setattr(download, "RETRY_PAUSES", (0, 0))
    monkeypatch.delenv("CI", raising=False)
    monkeypatch.delenv("PULUMI_HOME", raising=False)
    monkeypatch.delenv(docker_cli.VARIABLE, raising=False)
    monkeypatch.setattr(gobuild, "USUAL_PLACES", (str(home / "usual/go*/bin/go"),))
    # The real `docker` may be in the same directory as the shell.
    real_candidates = docker_cli.candidates
    monkeypatch.setattr(
        docker_cli, "candidates", lambda: (path for path in real_candidates() if path.is_relative_to(tmp_path))
    )
    docker_cli.program.cache_clear()
    yield home
    docker_cli.program.cache_clear()


@pytest.fixture
def program() -> MakeProgram:
    """Create an executable shell script: ``program(path, lines)``."""

    def make(path: Path, body: str = "exit 0") -> Path:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)
        return path

    return make


@pytest.fixture
def compiled(monkeypatch: pytest.MonkeyPatch) -> MakeProgram:
    """Create a fake binary: ``compiled(path, stdout)``. It is never run; ``process.run`` returns ``stdout``."""
    outputs: dict[Path, str] = {}
    run = process.run

    def fake_run(command: list[str | Path], **options: object) -> str:
        output = outputs.get(Path(command[0]))
        return run(command, **options) if output is None else output  # type: ignore[arg-type]

    monkeypatch.setattr(process, "run", fake_run)

    def make(path: Path, stdout: str) -> Path:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"\x7fELF")
        path.chmod(0o755)
        outputs[path] = f"{stdout}\n"
        return path

    return make


@pytest.fixture
def first_on_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory at the front of PATH."""
    directory = tmp_path / "bin"
    directory.mkdir()
    monkeypatch.setenv("PATH", f"{directory}{os.pathsep}{os.environ['PATH']}")
    return directory
