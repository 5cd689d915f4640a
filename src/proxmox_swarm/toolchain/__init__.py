"""Gets the Pulumi CLI, the Proxmox VE plugin and the Docker CLI: installed already, else downloaded, else built.

Only the standard library is used here, so that the tools can be had before anything else is installed.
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
"""CLI and plugin live for seconds: clearing up as often as a server does costs them a tenth of their work."""


@dataclass(frozen=True)
class Toolchain:
    """The tools on this machine."""

    bin: Path
    """The directory that holds ``pulumi`` and the Python language host."""

    pulumi_home_plugins: Path | None
    """A directory in the shape of ``$PULUMI_HOME/plugins`` that holds the Proxmox VE plugin, if that is on this machine."""

    docker: Path
    """The Docker CLI: the program itself."""

    def env(self) -> dict[str, str]:
        """Return the variables to add to the environment of every ``pulumi`` call.

        The plugin is found through the CLI's home: call ``link_plugins`` for the home in use.
        """
        path = [str(self.bin), *os.get_exec_path()]
        # Just before the first directory that has a `docker`: an installed one has other programs beside it, which must
        # not come before those they came after.
        others = (index for index, place in enumerate(path) if (Path(place) / docker_cli.PROGRAM).exists())
        path.insert(next(others, len(path)), str(self.docker.parent))
        if sys.prefix != sys.base_prefix:
            # The language host that we build ignores `virtualenv` in Pulumi.yaml and takes the first Python on PATH.
            path.insert(0, str(Path(sys.prefix) / "bin"))
        return {
            "PATH": os.pathsep.join(dict.fromkeys(path)),
            # By itself the CLI takes the home in /etc/passwd. We link the plugin below $HOME, which a CI job may change.
            "PULUMI_HOME": str(pulumi_home()),
            "PULUMI_SKIP_UPDATE_CHECK": "true",
            # Download a plugin only when a resource needs it. The language host reports every installed pulumi-* package
            # as required, so each run would otherwise ask for pulumi-command's plugin, with long timeouts when offline.
            "PULUMI_OPTION_SKIP_PLUGIN_PRE_INSTALL": "true",
            "GOGC": os.environ.get("GOGC", GOGC),
        }

    def link_plugins(self, pulumi_home: Path) -> None:
        """Make the plugin known to a CLI that runs with ``PULUMI_HOME`` set to ``pulumi_home``.

        Running it again is harmless, at the same time too; an older link is replaced.
        """
        if self.pulumi_home_plugins is None:
            return
        # The CLI does not look into plugin directories that are links, so only the program is one.
        program = ProxmoxvePlugin().program
        _link(pulumi_home / "plugins" / program, self.pulumi_home_plugins / program)

    def link_docker(self, directory: Path) -> None:
        """Put a link ``docker`` to the Docker CLI into ``directory``, in place of any that is there."""
        _link(directory / docker_cli.PROGRAM, self.docker)


def keep_no_logs(pulumi_home: Path) -> None:
    """Have the CLI write no logs into a home of our own: they cost a fifth of a preview, and nobody reads them there.

    It has no setting for that, but goes without where it cannot make the folder.
    """
    with contextlib.suppress(FileExistsError):
        (pulumi_home / "logs").touch(exist_ok=False)


def _link(wanted: Path, program: Path) -> None:
    target = program.resolve()
    with contextlib.suppress(OSError):  # not there, or going away at this very moment
        if wanted.resolve(strict=True) == target:
            return
    wanted.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=wanted.parent, prefix=".link-") as scratch:
        link = Path(scratch) / wanted.name
        link.symlink_to(target)
        link.replace(wanted)


def locate(*, plugin: bool = True) -> Toolchain | None:
    """Return the tools if all of them are on this machine; uses no network and builds nothing.

    Without ``plugin``, the Proxmox VE plugin may be missing.
    """
    cli = PulumiCli().locate()
    plugins = ProxmoxvePlugin().locate()
    docker = DockerCli().locate()
    if not (cli and docker) or (plugin and not plugins):
        return None
    return Toolchain(bin=cli, pulumi_home_plugins=plugins, docker=docker / docker_cli.PROGRAM)


def ensure(report: Callable[[str], None], *, official: bool = False, plugin: bool = True) -> Toolchain:
    """Return the tools, downloading or building what is missing; ``official`` downloads those that were built too.

    Without ``plugin``, the Proxmox VE plugin is neither downloaded nor built.

    ``report`` gets a line for each step that takes time. A second run at the same time waits
    for the first. Raises ToolchainError when a tool cannot be had, naming each source tried and why it failed.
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
