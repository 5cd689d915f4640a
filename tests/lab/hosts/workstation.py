"""A new user's machine in the lab's network: an SSH key, Pulumi and the Docker CLI, and nothing of Proxmox VE."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
from pathlib import Path

from proxmox_swarm import toolchain
from proxmox_swarm.lab.paths import Paths
from proxmox_swarm.toolchain import store
from tests.lab.hosts.fleet import Fleet
from tests.lab.support import BIN, IMAGE_BUILD_TIMEOUT

NGINX = "nginx:1.30.7-alpine"


class Workstation:
    """Has an empty home, and the empty folder ``project``."""

    def __init__(self, fleet: Fleet, folder: Path) -> None:
        self.lab, self.home, self.project = fleet.lab, folder / "home", folder / "project"
        self.project.mkdir(parents=True)
        (self.home / ".ssh").mkdir(parents=True, mode=0o700)
        shutil.copy(Paths(fleet.site.folder).identity, self.home / ".ssh" / "id_ed25519")
        fleet.site.run("lab", "images", NGINX, timeout=IMAGE_BUILD_TIMEOUT)
        tools = toolchain.ensure(print)
        self.tools = self.home / ".cache" / "proxmox-swarm" / "toolchain"
        self.tools.mkdir(parents=True)
        path = [BIN, "/usr/bin", "/bin", "/usr/sbin"]
        for place in (tools.bin, tools.docker.parent):
            if place.is_relative_to(store.root()):
                entry = place.relative_to(store.root()).parts[0]
                (self.tools / entry).symlink_to(store.root() / entry)
            else:
                path.append(place)
        self.environment = {"HOME": str(self.home), "PATH": os.pathsep.join(map(str, path)), "LANG": "C.UTF-8"}

    def run(self, line: str, *, typed: str | None = None, check: bool = True) -> subprocess.CompletedProcess[str]:
        """A shell command, whose output has both streams. With ``typed``, its input is a terminal."""
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, (typed or "").encode())
            done = subprocess.run(
                self.lab.command(["bash", "-ec", line]),
                cwd=self.project,
                env=self.environment,
                stdin=subprocess.DEVNULL if typed is None else terminal,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=600,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)
        assert not check or done.returncode == 0, f"{line} ended with {done.returncode}:\n{done.stdout}"
        return done
