"""The computer of a user who has installed the package, in the network of the lab's Proxmox VE hosts."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from proxmox_swarm.lab import Lab
from tests import wheel
from tests.lab.support import LabShell


class Workstation(LabShell):
    """A machine in the hosts' network with the installed package, but no project clone and no lab settings."""

    def __init__(self, lab: LabShell, folder: Path) -> None:
        super().__init__(lab.folder, folder / "project")
        inside = lab.environment_inside()
        excluded_prefixes = ("PULUMI", "PROXMOX", "DOCKER", "SSL_", "REQUESTS_", "CURL_", "SSH_")
        self.home = folder / "home"
        installed = folder / "installed"
        wheel.install(wheel.build(folder), installed)
        self._inside = {
            **{name: value for name, value in inside.items() if not name.startswith(excluded_prefixes)},
            "HOME": str(self.home),
            "PYTHONPATH": str(installed),
            "PULUMI_HOME": str(self.home / ".pulumi"),  # the CLI ignores HOME and uses the account's home
            "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
        }
        self.project.mkdir()
        keys = self.home / ".ssh"
        keys.mkdir(parents=True, mode=0o700)
        secrets = Lab(lab.folder).paths
        shutil.copy(secrets.identity, keys / "id_ed25519")
        shutil.copy(secrets.identity.with_suffix(".pub"), keys / "id_ed25519.pub")
        shutil.copy(secrets.known_hosts, keys / "known_hosts")
