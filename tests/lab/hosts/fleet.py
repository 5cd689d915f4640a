"""Bare hosts of a test's lab, and a project whose stack has them as nodes."""

from __future__ import annotations

import json
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

from proxmox_swarm.lab import Lab
from tests.lab.support import IMAGE_BUILD_TIMEOUT, LabShell, until

STACK = "robots"


class Fleet:
    """Starts the lab. The project is one that `new` makes, and its commands get no Proxmox VE credentials."""

    def __init__(self, site: LabShell, project: Path) -> None:
        self.site, self.project, self.lab = site, project, Lab(site.folder)
        self.hosts = self.lab.bare_hosts
        #: The ``address`` or ``port`` that a test has changed on a host itself, by name.
        self.changed: dict[str, dict] = {}
        site.run("proxmox-swarm", "prepare", timeout=IMAGE_BUILD_TIMEOUT)
        site.run("lab", "up", timeout=IMAGE_BUILD_TIMEOUT)
        self.environment = {k: v for k, v in site.environment_inside().items() if not k.startswith("PROXMOX_VE_")}
        self.environment.pop("PROXMOX_SWARM_STACKS", None)

    def add(self, addresses: dict[str, str], **options) -> None:
        """Create hosts and wait until they have booted."""
        for name, address in addresses.items():
            self.hosts.add(name, address, **options)
        self.wait(*addresses)

    def wait(self, *names: str) -> None:
        def booted(name: str) -> None:
            script = "cloud-init status --wait >/dev/null; docker version >/dev/null && echo booted"
            until(lambda: self.ssh(name, script, check=False), 180, f"{name} has booted")

        with ThreadPoolExecutor(len(names)) as threads:
            list(threads.map(booted, names))

    def ssh(self, name: str, script: str, check: bool = True) -> str:
        """A root shell script on a host, by OpenSSH."""
        host, known = (
            {"port": 22, **self.hosts[name], **self.changed.get(name, {})},
            self.site.folder / f"known_hosts.{name}",
        )
        known.write_text(f"{name} {host['hostKey']}\n")
        login = (f"-oUserKnownHostsFile={known}", f"-oHostKeyAlias={name}", f"{host['user']}@{host['address']}")
        return self.site.exec(
            "ssh", f"-p{host['port']}", *login, f"sudo -n sh -c {shlex.quote(script)}", check=check
        ).stdout

    def nodes(self, manager: str) -> dict[str, dict]:
        """``docker node inspect`` of every node by host name, from a manager's engine."""
        listed = json.loads(self.ssh(manager, "docker node inspect $(docker node ls -q)"))
        return {node["Description"]["Hostname"]: node for node in listed}

    def entry(self, name: str, *, by_name: bool = False, **keys) -> dict:
        """A host's entry in the settings."""
        host = self.hosts[name]
        address = f"{name}.lab" if by_name else host["address"]
        return {"address": address, "user": host["user"], "hostKey": host["hostKey"], **keys}

    def declare(self, **sections) -> None:
        """Write these sections as the whole stack file."""
        if not (self.project / "Pulumi.yaml").exists():
            self.site.run("proxmox-swarm", "new", str(self.project))
        file = self.project / f"Pulumi.{STACK}.yaml"
        kept = yaml.safe_load(file.read_text()) if file.exists() else {}
        config = {f"swarm:{key}": value for key, value in sections.items()}
        file.write_text(yaml.safe_dump({**kept, "config": config}, sort_keys=False))

    def run(self, *argv: str, check: bool = True, timeout: float = 900) -> subprocess.CompletedProcess[str]:
        """A command in the project's folder, inside the lab's network."""
        inside = LabShell(self.site.folder, self.project)
        return inside.run(*self.lab.command(argv), check=check, timeout=timeout, environment=self.environment)

    def command(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """``proxmox-swarm`` on the stack."""
        return self.run("proxmox-swarm", *words, "--stack", STACK, check=check)

    def pulumi(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Plain Pulumi on the stack."""
        return self.run("pulumi", *words, "--stack", STACK, "--non-interactive", check=check)
