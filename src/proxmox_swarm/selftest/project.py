"""The temporary Pulumi project: one private directory with its own settings, state, passphrase and known hosts."""

from __future__ import annotations

import hashlib
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

from proxmox_swarm.common import atomic, run_options
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.file_lock import try_lock
from proxmox_swarm.host.target import Target
from proxmox_swarm.project import new_project
from proxmox_swarm.runner import known_hosts, sessions, temp_folder
from proxmox_swarm.runner.run import run_folder, state_home
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.selftest.plan import TEST_PROJECT, Config, Plan
from proxmox_swarm.settings import edit

POLL_INTERVAL = 0.2
#: Seconds without output after which the command prints that it is still running.
HEARTBEAT = 120
#: Variables of the user's stack that must not reach the test cluster.
NOT_INHERITED = (
    "PULUMI_CONFIG_PASSPHRASE",
    "PULUMI_STACK",
    "PULUMI_CONFIG",
    run_options.VARIABLE,
    *run_options.OPTION_VARIABLES,
)
#: Variables with a path, which may be relative to the user's project.
PATHS = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "PROXMOX_SWARM_SSH_KEY")
#: Matches a progress line (see ``common.steps.progress_line``).
PROGRESS = re.compile(r"[a-z]+ .* \d+ s")
CAUSE_LINES = 30


class Interrupted(BaseException):
    """Ctrl-C or a signal. It is not a KeyboardInterrupt, which would let Pulumi finish a first boot that takes minutes."""


class Project:
    """The project of one stack's test cluster. Its directory exists as long as any of the test VMs may exist."""

    def __init__(self, origin: Path, stack: str) -> None:
        digest = hashlib.sha256(str(origin.resolve()).encode()).hexdigest()[:8]
        self.origin = origin
        self.folder = state_home() / "selftest" / f"{stack}-{digest}"
        self.known_hosts = self.folder / "known_hosts"
        #: A marker file that exists if the cluster was kept with --keep.
        self.kept = self.folder / "kept"
        self.passphrase = secrets.token_urlsafe(32)
        self._plan = self.folder / "plan.json"
        self._session = self.folder / "session"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the directory, because a second test would remove the first one's cluster. Raises CommandError."""
        self.folder.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        with self.folder.with_name(f"{self.folder.name}.lock").open("a") as lock:
            if not try_lock(lock):
                raise CommandError("another selftest of this stack is running on this machine. Wait for it to finish")
            yield

    def plan(self) -> Plan | None:
        """Return the plan of the existing test cluster, or None if no test cluster exists."""
        return Plan(**json.loads(self._plan.read_text())) if self._plan.exists() else None

    def create(self, plan: Plan) -> None:
        """Create a project that uses the installed package, as ``proxmox-swarm new`` does."""
        shutil.rmtree(
            self.folder, ignore_errors=True
        )  # a run that was killed before it wrote its plan may have left it
        self.folder.mkdir(mode=0o700)
        new_project.write(self.folder)
        if not (self.folder / ".venv").exists():  # the package is not installed in a virtual environment
            (self.folder / ".venv").symlink_to(self.origin.resolve() / ".venv")
        file = self.folder / "Pulumi.yaml"  # `new` may name a project after its folder, and the name marks the VMs.
        edit.write(file, edit.with_value(edit.read(file), ("name",), TEST_PROJECT))
        (self.folder / "state").mkdir()
        atomic.write(self.folder / "passphrase", self.passphrase)
        atomic.write(self._plan, json.dumps(asdict(plan)))

    def declare(self, name: str, config: Config) -> None:
        """Write the stack's settings."""
        prefixed = {f"{TEST_PROJECT}:{key}": value for key, value in config.items()}
        atomic.write(
            self.folder / f"Pulumi.{name}.yaml", json.dumps({"config": prefixed}, indent=2, ensure_ascii=False)
        )

    def stack(self, name: str) -> Stack:
        """Return the test stack. It uses the user's Proxmox VE and SSH credentials, and keeps all else in its directory."""
        environment = {key: value for key, value in os.environ.items() if key not in NOT_INHERITED}
        environment |= {key: str(Path(os.environ[key]).expanduser().absolute()) for key in PATHS if os.environ.get(key)}
        environment |= {
            "PULUMI_BACKEND_URL": f"file://{self.folder / 'state'}?metadata=skip",
            "PULUMI_CONFIG_PASSPHRASE_FILE": str(self.folder / "passphrase"),
            "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER": "true",  # so that `declare` need not preserve a salt
            "PULUMI_HOME": str(self.folder / "pulumi"),
            known_hosts.VARIABLE: str(self.known_hosts),
            "PYTHONUNBUFFERED": "1",
        }
        return Stack(name, self.folder, environment)

    def targets(self, plan: Plan) -> dict[str, Target]:
        """Return the SSH target of each node that has a host key, whether or not it has booted."""
        settings, stack = plan.settings(), self.stack(plan.name)
        first_boots = stack.state().first_boots if stack.exists() else {}
        return {
            name: Target(name, node.address, settings.access.user, first_boots[name].host_key)
            for name, node in settings.vms.items()
            if name in first_boots
        }

    def run(self, name: str, command: str, *args: str, say: Callable[[str], None]) -> None:
        """Run a ``proxmox-swarm`` command on the stack and show its progress. Raises CommandError, Interrupted."""
        argv = [sys.executable, "-m", "proxmox_swarm.cli.main", command, "--stack", name, *args]
        log, stack = self.folder / "output", self.stack(name)
        with (
            log.open("wb") as sink,
            sessions.session(
                self._session, argv, stack.project, stack.environment, stdout=sink, stderr=subprocess.STDOUT
            ) as process,
        ):
            try:
                _follow(process, log, say)
            except KeyboardInterrupt:
                raise Interrupted from None
        if process.returncode != 0:
            raise CommandError(f"`{command}` failed", cause(log.read_text(errors="replace"), name))

    def stop(self, name: str) -> None:
        """Stop every process that is still working on the stack, including those of a killed run."""
        sessions.end_session(self._session)
        pulumi = run_folder(self.stack(name)) / "session"
        sessions.end_session(pulumi)
        temp_folder.remove(pulumi)
        sessions.end_orphans(self.folder)

    def remove(self, name: str) -> None:
        """Delete the test cluster's local files."""
        shutil.rmtree(run_folder(self.stack(name)), ignore_errors=True)
        shutil.rmtree(self.folder)


def cause(output: str, stack: str) -> str:
    """Return a failed command's output from the first error on, without hints to repeat the command on this stack."""
    lines = [line.rstrip() for line in output.splitlines() if line.strip() and not PROGRESS.fullmatch(line)]
    first = next((number for number, line in enumerate(lines) if line.lstrip().startswith("error:")), None)
    errors = lines[-CAUSE_LINES:] if first is None else lines[first : first + CAUSE_LINES]
    return "\n".join([line for line in errors if f"--stack {stack}`" not in line or line is errors[0]])


def _follow(process: subprocess.Popen[bytes], log: Path, say: Callable[[str], None]) -> None:
    started = last_output = time.monotonic()
    shown = 0
    while True:
        ended = process.poll() is not None
        *lines, _ = log.read_text(errors="replace").split("\n")
        for line in filter(PROGRESS.fullmatch, lines[shown:]):
            say(line)
            last_output = time.monotonic()
        shown = len(lines)
        if ended:
            return
        if time.monotonic() - last_output > HEARTBEAT:
            last_output = time.monotonic()
            say(f"still running after {(last_output - started) / 60:.0f} minutes")
        time.sleep(POLL_INTERVAL)
