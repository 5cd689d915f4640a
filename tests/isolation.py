"""Keep every test away from the clone's lab and from the user's configuration.

The tests get an empty home directory, another lab directory, and none of the shell's variables that name a cluster, a
backend or a credential. They share only the installed tools, the caches and the package index settings with the user.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from itertools import count
from pathlib import Path
from unittest import mock

import pytest

from proxmox_swarm.common import lab_directory
from proxmox_swarm.common.lab_directory import LAB_VARIABLE
from proxmox_swarm.toolchain.proxmoxve_plugin import ProxmoxvePlugin, pulumi_home

ROOT = Path(__file__).parents[1]
LOCKS = "PROXMOX_SWARM_LOCKS"
#: The variables that a shell, make or a CI job may set for a real cluster, backend or repository.
REMOVED = re.compile(
    r"(PULUMI|PROXMOX|XDG|SSH|DOCKER|COMPOSE|GIT|GITHUB|GITLAB|GITEA|FORGEJO|CI|AWS|AZURE|GOOGLE|VAULT)_\w+"
    r"|PG[A-Z]+|STACK|MAKEFLAGS"
)
#: The variables among these that select a tool or a package source.
KEPT = re.compile(r"PROXMOX_SWARM_(DOCKER_CLI|LAB_ENGINE|DEBIAN_\w+)|GIT_SSL_\w+|GIT_EXEC_PATH")
#: The tools and package index settings in the user's home directory. The tests' home directory links to them.
SHARED = (
    *(".pulumi/bin", ".docker/cli-plugins", "bin", "go", "sdk", ".pyenv", ".local/share/mamba"),
    *(".config/pip", ".pip", ".config/uv", ".config/go/env", ".npmrc", ".condarc", ".mambarc"),
)
_NUMBERS = count()


def _make_home(home: Path) -> None:
    """Create a home directory with links to the user's tools. Call this while the environment is still the user's."""
    config = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
    links = {
        name: config / name.removeprefix(".config/") if name.startswith(".config/") else Path.home() / name
        for name in SHARED
    }
    plugin = ProxmoxvePlugin().program  # if Pulumi has installed it, the cache has no copy
    links[f".pulumi/plugins/{plugin}"] = pulumi_home() / "plugins" / plugin
    home.mkdir()
    for name, target in links.items():
        if os.path.exists(target):  # noqa: PTH110 - Path raises for another user's folder
            (home / name).parent.mkdir(parents=True, exist_ok=True)
            (home / name).symlink_to(target)
    (home / ".gitconfig").write_text(f'[safe]\ndirectory = "{ROOT}"\ndirectory = "{ROOT}/.git"\n')  # for root


def _started_by_product() -> bool:
    """Return whether proxmox-swarm, and not a test, is starting a process."""
    frame = sys._getframe()
    while (name := frame.f_globals["__name__"]) in (__name__, "subprocess") and frame.f_back:
        frame = frame.f_back
    return name.startswith("proxmox_swarm")


def _completed(given: Mapping[str, str], defaults: Mapping[str, str]) -> dict[str, str]:
    """Return a subprocess's environment with the variables whose absence selects the clone's lab or the user's files."""
    # Pulumi finds its home through /etc/passwd even if HOME is set. Python and Docker do so if HOME is not set.
    completed = {**defaults, "PULUMI_HOME": f"{given.get('HOME', defaults['HOME'])}/.pulumi", **given}
    if "HOME" not in given and _started_by_product():
        del completed["HOME"]  # on purpose, for example so that a Compose file cannot read it
    return completed


@pytest.fixture(scope="session", autouse=True)
def isolated(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Isolate this process and its subprocesses, before any other fixture runs. Yields the folder of the substitutes."""
    folder = tmp_path_factory.mktemp("isolated")
    _make_home(folder / "home")
    (folder / "Makefile").touch()
    defaults = {"HOME": str(folder / "home"), LAB_VARIABLE: str(folder / ".lab"), LOCKS: str(folder)}
    environment = {
        "GOPATH": str(Path.home() / "go"),
        **{name: value for name, value in os.environ.items() if KEPT.fullmatch(name) or not REMOVED.fullmatch(name)},
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache"),
        **defaults,
    }
    start = subprocess.Popen.__init__

    def start_isolated(process: subprocess.Popen, *args: object, env: Mapping[str, str] | None = None, **options):
        start(process, *args, env=_completed(os.environ if env is None else env, defaults), **options)

    with (
        mock.patch.dict(os.environ, environment, clear=True),
        mock.patch.object(lab_directory, "_PROJECT", folder),  # for a test that removes the variable
        mock.patch.object(subprocess.Popen, "__init__", start_isolated),
    ):
        yield folder


@pytest.fixture(autouse=True)
def _restored(isolated: Path) -> Iterator[None]:
    """Restore the isolation after each test, because commands change their environment and write into the lab."""
    with mock.patch.dict(os.environ):
        if os.environ.get(LAB_VARIABLE) == str(isolated / ".lab"):
            os.environ[LAB_VARIABLE] = str(isolated / f"lab-{next(_NUMBERS)}")
        yield
