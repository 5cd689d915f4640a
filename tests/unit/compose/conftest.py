"""A project with a stack, whose Compose file is read by the Docker CLI."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.toolchain import docker_cli


@pytest.fixture(scope="session")
def docker() -> Path:
    return docker_cli.program()


class Project:
    def __init__(self, folder: Path, docker: Path) -> None:
        self.folder = folder
        self.docker = docker

    def put(self, name: str, text: str | bytes) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return path

    def read(self, compose: str | bytes, read_as=None, data_folders=(), **env: str) -> StackSpec:
        return read_stack(
            "shop",
            self.put("stacks/shop/compose.yaml", compose),
            env,
            self.docker,
            read_as=read_as,
            data_folders=data_folders,
        )


@pytest.fixture
def project(tmp_path: Path, docker: Path) -> Project:
    return Project(tmp_path, docker)
