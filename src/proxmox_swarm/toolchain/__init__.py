"""Provide the Pulumi CLI, the Proxmox VE plugin and the Docker CLI: use an installed copy, else download, else build.

This package uses only the standard library, so that it works before any dependency is installed.
"""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.toolchain import docker_cli, store
from proxmox_swarm.toolchain.docker_cli import DockerCli
from proxmox_swarm.toolchain.errors import ToolchainError
from proxmox_swarm.toolchain.proxmoxve_plugin import ProxmoxvePlugin, pulumi_home
from proxmox_swarm.toolchain.pulumi_cli import PulumiCli

__all__ = ["GOGC", "Toolchain", "ToolchainError", "ensure", "keep_no_logs", "locate"]

GOGC = "300"
"""Go's garbage collection target. The CLI and plugin run for seconds, and the default costs a tenth of their time."""


@dataclass(frozen=True)
class Toolchain:
    """The tools on this machine."""

    bin: Path
    """The directory that contains ``pulumi`` and the Python language host."""

    pulumi_home_plugins: Path | None
    """A directory with the layout of ``$PULUMI_HOME/plugins`` that contains the Proxmox VE plugin, or None."""

    docker: Path
    """The path of the Docker CLI executable."""

    def env(self) -> dict[str, str]:
        """Return the variables to add to the environment of every ``pulumi`` call.

        Pulumi finds the plugin in its home directory, so also call ``link_plugins`` for that directory.
        """
        path = [str(self.bin), *os.get_exec_path()]
        # Insert the Docker CLI's directory just before the first one that has a `docker`, and no earlier. It may
        # contain other programs, which must not shadow those in earlier directories.
        others = (index for index, directory in enumerate(path) if (Path(directory) / docker_cli.PROGRAM).exists())
        path.insert(next(others, len(path)), str(self.docker.parent))
        if sys.prefix != sys.base_prefix:
            # Without `virtualenv` in Pulumi.yaml, the language host uses the first Python on PATH.
            path.insert(0, str(Path(sys.prefix) / "bin"))
        return {
            "PATH": os.pathsep.join(dict.fromkeys(path)),
            # Pulumi defaults to the home in /etc/passwd, but the plugin is linked under $HOME, which a CI job may change.
            "PULUMI_HOME": str(pulumi_home()),
            "PULUMI_SKIP_UPDATE_CHECK": "true",
            # Download a plugin only when a resource needs it. The language host reports every installed pulumi-* package
            # as required, so each run would otherwise ask for pulumi-command's plugin, with long timeouts when offline.
            "PULUMI_OPTION_SKIP_PLUGIN_PRE_INSTALL": "true",
            "GOGC": os.environ.get("GOGC", GOGC),
        }

    def link_plugins(self, pulumi_home: Path) -> None:
        """Link the Proxmox VE plugin into the Pulumi home directory ``pulumi_home``, replacing an older link.

        Repeated and concurrent calls are safe.
        """
        if self.pulumi_home_plugins is None:
            return
        # Pulumi ignores plugin directories that are symbolic links, so link only the executable.
        program = ProxmoxvePlugin().program
        _link(pulumi_home / "plugins" / program, self.pulumi_home_plugins / program)

    def link_docker(self, directory: Path) -> None:
        """Create or replace the link ``docker`` to the Docker CLI in ``directory``."""
        _link(directory / docker_cli.PROGRAM, self.docker)


def keep_no_logs(pulumi_home: Path) -> None:
    """Disable Pulumi's log files in a managed home directory. They are unused and cost a fifth of a preview's time.

    Pulumi has no setting for this, but skips logging if it cannot create the ``logs`` directory.
    """
    with contextlib.suppress(FileExistsError):
        (pulumi_home / "logs").touch(exist_ok=False)


def _link(link_path: Path, program: Path) -> None:
    target = program.resolve()
    with contextlib.suppress(OSError):  # the link is missing, or another process is replacing it
        if link_path.resolve(strict=True) == target:
            return
    link_path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=link_path.parent, prefix=".link-") as scratch:
        link = Path(scratch) / link_path.name
        link.symlink_to(target)
        link.replace(link_path)


def locate(*, plugin: bool = True) -> Toolchain | None:
    """Return the tools, or None if any is missing on this machine. Never downloads or builds.

    Without ``plugin``, the Proxmox VE plugin may be missing.
    """
    cli = PulumiCli().locate()
    plugins = ProxmoxvePlugin().locate()
    docker = DockerCli().locate()
    if not (cli and docker) or (plugin and not plugins):
        return None
    return Toolchain(bin=cli, pulumi_home_plugins=plugins, docker=docker / docker_cli.PROGRAM)


def ensure(report: Callable[[str], None], *, official: bool = False, plugin: bool = True) -> Toolchain:
    """Return the tools, downloading or building any that are missing. ``official`` replaces built tools by downloads.

    Without ``plugin``, the Proxmox VE plugin is neither downloaded nor built.

    ``report`` receives a line for each slow step. Concurrent runs wait for each other. Raises ToolchainError if a tool
    cannot be obtained, with each source that was tried and why it failed.
    """
    found = None if official else locate(plugin=plugin)
    if found:
        return found
    with store.locked(report):
        return Toolchain(
            bin=PulumiCli().obtain(report, official=official),
            pulumi_home_plugins=ProxmoxvePlugin().obtain(report, official=official) if plugin else None,
            docker=DockerCli().obtain(report, official=official) / docker_cli.PROGRAM,
        )
