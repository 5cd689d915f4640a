"""A release that is installed in a folder, with the commands that a user runs in its project."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Any

from tests.upgrade.released import ROOT, environment, unpack

COMMAND_TIMEOUT = 3600.0  # a new machine has to build tools and images first
SETTLE_TIMEOUT = 120.0
MANAGER_SCRIPT = """
services=$(docker service ls -q)
docker node inspect $(docker node ls -q) --format 'node {{.Description.Hostname}} {{.ID}}'
docker service inspect $services --format 'service {{.Spec.Name}} {{.Version.Index}}'
docker service ps --no-trunc --filter desired-state=running --format 'task {{.Name}}@{{.Node}} {{.ID}}' $services
"""
NODE_SCRIPT = """
docker ps -q | xargs -r docker inspect --format 'container {{.Name}} {{.Id}} {{.State.StartedAt}}'
echo engine $(hostname) $(systemctl show docker --property ActiveEnterTimestampMonotonic --value)
"""


class Failed(Exception):
    """An upgrade check failed."""


class ReleasedProject:
    """A user's project with a running lab."""

    def __init__(self, folder: Path, revision: str) -> None:
        self.revision = revision
        #: The clone, which has the Python environment.
        self.project = folder / "project"
        #: The folder in which commands run: the clone, or a project that `new` created.
        self.folder = self.project
        self.lab = folder / "lab"
        self._log = folder / "log"
        self._started = time.monotonic()

    def report(self, text: str) -> None:
        """Print a progress message with the elapsed time."""
        print(f"{time.monotonic() - self._started:5.0f} s  {text}", flush=True)

    def run(self, *argv: str, check: bool = True) -> str:
        """Run a command in the project folder and return its standard output."""
        started = time.monotonic()
        done = subprocess.run(
            argv,
            cwd=self.folder,
            env=environment(self.project, self.lab),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT,
            check=False,
        )
        with self._log.open("a") as log:
            took = f"{time.monotonic() - started:.0f} s, exit status {done.returncode}"
            log.write(f"$ {shlex.join(argv)}   # {took}\n{done.stdout}{done.stderr}\n")
        if check and done.returncode != 0:
            raise Failed(f"`{shlex.join(argv)}` ended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def step(self, *argv: str) -> str:
        """Run a command and report its duration."""
        started = time.monotonic()
        printed = self.run(*argv)
        self.report(f"{shlex.join(argv)} ({time.monotonic() - started:.0f} s)")
        return printed

    def eventually(self, attempt: Callable[[], str]) -> str:
        """Repeat a command until it succeeds: after a cold start, machines and then containers start one by one."""
        end = time.monotonic() + SETTLE_TIMEOUT
        while True:
            try:
                return attempt()
            except Failed:
                if time.monotonic() > end:
                    raise
                time.sleep(2)

    def state(self) -> dict[str, dict[str, Any]]:
        """The stack's resources by URN."""
        exported = json.loads(
            self.run("lab", "exec", "--", "pulumi", "stack", "export", "--stack", "lab"), object_hook=_without_secret
        )
        # Providers are Pulumi's own bookkeeping: nothing runs for them.
        return {r["urn"]: r for r in exported["deployment"]["resources"] if not r["type"].startswith("pulumi:prov")}

    @cached_property
    def nodes(self) -> dict[str, dict[str, Any]]:
        """The stack's output `nodes`, by name."""
        listed = self.run("lab", "exec", "--", "pulumi", "stack", "output", "nodes", "--json", "--stack", "lab")
        return {node["name"]: node for node in json.loads(listed)}

    def manager(self, other_than: str = "") -> str:
        """Return the address of a manager."""
        return next(n["address"] for name, n in self.nodes.items() if n["role"] == "manager" and name != other_than)

    def specs(self) -> dict[str, dict[str, Any]]:
        """Return the specs of all nodes and services, by kind and name."""
        nodes, services = (
            json.loads(self.ssh(self.manager(), f"docker {kind} inspect $(docker {kind} ls -q)"))
            for kind in ("node", "service")
        )
        return {
            "node": {node["Description"]["Hostname"]: node["Spec"] for node in nodes},
            "service": {service["Spec"]["Name"]: service["Spec"] for service in services},
        }

    def running(self) -> dict[str, str]:
        """Return the running objects that the engines report, each with a value that changes on restart."""
        outputs = [self.ssh(self.manager(), MANAGER_SCRIPT)]
        outputs += [self.ssh(node["address"], NODE_SCRIPT) for node in self.nodes.values()]
        found = {}
        for line in filter(None, "\n".join(outputs).splitlines()):
            kind, name, mark = line.split(maxsplit=2)
            found[f"{kind} {name}"] = mark
        return found

    def ssh(self, address: str, script: str) -> str:
        """Run a script on a node as root."""
        return self.run("lab", "exec", "--", "ssh", f"ansible@{address}", "sudo", "-n", "sh", "-c", shlex.quote(script))

    def pull(self) -> None:
        """Replace the released files with the current ones, as `git pull` does. Untracked files are kept."""

        def tracked(*words: str) -> set[str]:
            listed = subprocess.run(["git", *words, "-z"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
            return {name for name in listed.split("\0") if name}

        current = {name for name in tracked("ls-files") if os.path.lexists(ROOT / name)}
        for name in sorted(tracked("ls-tree", "-r", "--name-only", self.revision) - current):
            (self.project / name).unlink()
            for parent in (self.project / name).parents:
                if parent == self.project or any(parent.iterdir()):
                    break
                parent.rmdir()
        for name in current:
            source, target = ROOT / name, self.project / name
            if not os.path.lexists(target) or target.is_symlink() or target.read_bytes() != source.read_bytes():
                target.parent.mkdir(parents=True, exist_ok=True)
                target.unlink(missing_ok=True)
                shutil.copy(source, target, follow_symlinks=False)

    def tear_down(self) -> None:
        """Remove the lab. Fall back to the released code if the current code fails."""
        if not self.lab.exists():
            return
        try:
            self.run("lab", "down", "--purge")
        except (Failed, OSError, subprocess.TimeoutExpired):
            unpack(self.project, self.revision)
            self.run("lab", "down", "--purge")


def _without_secret(value: dict[str, Any]) -> Any:
    """Mask a secret, because its ciphertext changes each time the state is written."""
    return "a secret" if "ciphertext" in value else value
