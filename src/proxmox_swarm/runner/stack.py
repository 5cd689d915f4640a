"""Run the Pulumi CLI on one stack, and read its state."""

from __future__ import annotations

import json
import os
import pwd
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.default_stack import config_home, declared
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions, with_lenient_rules
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.providers.workarounds import file_backend
from proxmox_swarm.runner import backend_errors, backend_url, lock, sessions
from proxmox_swarm.runner.backend_errors import BackendError
from proxmox_swarm.runner.background import Background
from proxmox_swarm.runner.lock import Lock
from proxmox_swarm.runner.settings_source import is_in_program
from proxmox_swarm.runner.stack_settings import key_fields, project_name, top_level
from proxmox_swarm.settings import edit
from proxmox_swarm.state import State

#: The subcommands that change nothing, and are repeated if the connection to the backend fails.
_READS = {("stack", "export"), ("stack", "output"), ("stack", "history"), ("stack", "tag")}
#: A subcommand that needs the stack, but not its state.
NO_DOWNLOAD = ("stack", "tag", "ls")
#: Seconds after which a read is given up. Pulumi itself waits for a silent backend as long as TCP does.
READ_TIMEOUT = 120.0
RETRY_PAUSE = 1.0
#: Seconds for which a state that was read counts as current. No other run can lock, change and unlock it that fast.
FRESH = 3.0
#: A target that no state has.
_NO_RESOURCE = "proxmox-swarm-lock-check"


class MissingStack(CommandError):
    """The backend does not have the stack."""


@dataclass
class Reading:
    """How a command reads its stack's state. The copies of a :class:`Stack` share it."""

    #: Seconds for which a failing read is repeated. It is always repeated once.
    retry_timeout: float = 0.0
    #: Receives a line when a read starts to wait for the backend.
    say: Callable[[str], None] = lambda _: None
    #: An export that was started early, for the next read.
    ahead: Background | None = None
    #: The state that was read last, and when. None if this command may have written the state since.
    last: tuple[dict[str, Any], float] | None = None


class Stack:
    """One Pulumi stack of a project. The environment selects the backend and the passphrase."""

    def __init__(self, name: str, project: Path, environment: Mapping[str, str]) -> None:
        self.name = name
        self.project = project
        self.environment = dict(environment)
        self.reading = Reading()
        self._logged_in_to: str | None = None
        self._snapshot: dict[str, Any] | None = None

    def with_environment(self, environment: Mapping[str, str]) -> Stack:
        """Return a copy of this stack, in the same backend, with other variables."""
        stack = Stack(self.name, self.project, environment)
        stack.reading = self.reading
        return stack

    def with_lenient_rules(self) -> Stack:
        """Return a copy of this stack for a run that may start the program but deploys nothing new."""
        return self.with_environment(with_lenient_rules(self.environment))

    def with_options(self, options: RunOptions) -> Stack:
        """Return a copy of this stack with run options for the Pulumi program."""
        return self.with_environment(options.added_to(self.environment))

    def snapshot(self) -> Stack:
        """Return a copy of this stack that caches the current state and outputs, so that it exports at most once."""
        stack = self.with_environment(self.environment)
        stack._snapshot = self.deployment()
        return stack

    def command(self, *args: str) -> list[str]:
        """Return the command line for a Pulumi subcommand on this stack, regardless of the selected stack."""
        return ["pulumi", *args, "--stack", self.name, "--non-interactive"]

    def run(self, *args: str) -> str:
        """Run a subcommand and return its standard output. Raises CommandError with its errors."""
        if args[:2] in _READS:
            result = self._read(self.command(*args), self.project, self.environment)
        else:
            if args[0] != "cancel":
                self.reading.last = None
            result = sessions.run(self.command(*args), self.project, self.environment, **sessions.CAPTURED)
        if result.returncode != 0:
            raise self.failed(args[0], result.stderr + result.stdout)
        return result.stdout

    def start(self, *args: str) -> Background:
        """Start a subcommand that only reads, without waiting for it."""
        return Background(self.command(*args), self.project, self.environment)

    def _read(
        self, command: list[str], folder: Path, environment: Mapping[str, str]
    ) -> subprocess.CompletedProcess[str]:
        """Run a command that is safe to repeat, until the backend responds. Raises BackendError."""
        deadline, is_first = Deadline.after(self.reading.retry_timeout), True
        while True:
            try:
                result = sessions.run(command, folder, environment, READ_TIMEOUT, **sessions.CAPTURED)
            except subprocess.TimeoutExpired:
                raise BackendError(self.name, self.backend(), f"no response within {READ_TIMEOUT:.0f} s") from None
            error = self.backend_failure(result.stderr) if result.returncode != 0 else None
            if not isinstance(error, BackendError):
                return result
            if not error.is_transient or (deadline.over and not is_first):
                raise error
            if is_first and not deadline.over:
                self.reading.say(f"waiting   up to {deadline.left:.0f} s for the state backend, which does not respond")
            is_first = False
            with BOARD.phase("state", "waiting for the backend", minor=True):
                time.sleep(RETRY_PAUSE)

    def _run_unscoped(self, *args: str, folder: str | None = None) -> subprocess.CompletedProcess[str]:
        """Run a subcommand without ``--stack``, in ``folder`` or the project."""
        command = ["pulumi", *args, "--non-interactive"]
        return sessions.run(command, Path(folder or self.project), self.environment, **sessions.CAPTURED)

    def failed(self, subcommand: str, output: str) -> CommandError:
        """Return the error for a Pulumi subcommand that failed with this output."""
        if error := lock.refusal_in(self.name, output) or self.backend_failure(output):
            return error
        if f"no stack named '{self.name}' found" in output:
            return self._missing_error()
        if "PULUMI_ACCESS_TOKEN must be set" in output and "PULUMI_BACKEND_URL" not in self.environment:
            return CommandError(  # without a backend, the CLI falls back to Pulumi Cloud
                f"stack {self.name} is not set up on this machine. {hints.after_rename(self.name)}"
                f"If it is new, run `{hints.command(self.name, 'setup')}`. "
                f"Otherwise set PULUMI_BACKEND_URL and its passphrase in {config_home() / f'{self.name}.env'}, "
                "or log in to Pulumi Cloud"
            )
        return CommandError(f"`pulumi {subcommand}` failed on stack {self.name}", _errors(output))

    def backend_failure(self, output: str, *, in_run: bool = False) -> CommandError | None:
        """Return the error for the backend's failure in a subcommand's output, or None if there is none."""
        if (cause := backend_errors.cause_in_output(output)) is None:
            return None
        if backend_errors.is_damage(cause):
            return self._damaged(f"is damaged ({cause.rpartition(': ')[2]})")
        return BackendError(self.name, self.backend(), cause, in_run=in_run)

    def _damaged(self, problem: str) -> CommandError:
        return backend_errors.damaged(
            self.name, project_name(self.project), self.backend(), problem, self.state_folder()
        )

    def _missing_error(self) -> MissingStack:
        if self.name == hints.LAB:
            return MissingStack(hints.no_lab(f"the lab has no stack {self.name}"))
        if not (self.project / f"Pulumi.{self.name}.yaml").exists() and not is_in_program(self.project, self.name):
            return MissingStack(
                f"stack {self.name} does not exist. This project's stacks: {', '.join(declared()) or 'none'}"
            )
        return MissingStack(
            f"the backend {self.backend()} has no stack {self.name}. If the stack is new, `{hints.up(self.name)}` "
            "creates it. Otherwise set PULUMI_BACKEND_URL to the backend that has its state"
        )

    def exists(self) -> bool:
        """Return whether the backend has this stack."""
        if (state := self.state_folder()) is not None:
            return file_backend.has_stack(state, project_name(self.project), self.name)
        try:
            self.run(*NO_DOWNLOAD)  # `stack ls` would download the state of every stack, and fail if one is damaged
        except MissingStack:
            return False
        return True

    def find(self) -> Stack | None:
        """Return a :meth:`snapshot`, or None if the backend does not have this stack."""
        if self.state_folder() is not None and not self.exists():
            return None
        try:
            return self.snapshot()
        except MissingStack:
            return None

    def create(self) -> None:
        """Create the stack. The encryption salt goes into the stack file, above ``config``.

        In the lab, the CLI can read the salt from the state. The file of the stack ``lab``, which Git tracks, and a file
        that has a salt from an earlier lab then stay unchanged. Any other file needs the salt now, because the first
        run would append it.
        """
        file = self.project / f"Pulumi.{self.name}.yaml"
        if "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER" in self.environment and (
            self.name == hints.LAB or not file.exists() or b"encryptionsalt:" in file.read_bytes()
        ):
            self.create_without_salt()
            return
        with _keeping_text(file):
            self._init()
        move_salt_up(file)

    def create_without_salt(self) -> None:
        """Create the stack without changing its stack file.

        ``stack init`` writes the salt into the stack file, which is under version control. This method runs it in a
        temporary directory that contains only Pulumi.yaml. The state keeps its own copy of the salt, which the CLI uses
        if PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER is set (measured with 3.259.0).
        """
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(self.project / "Pulumi.yaml", folder)
            self._init(folder)
        self.run("stack", "select")  # the selection of `stack init` applied to the temporary directory

    def _init(self, folder: str | None = None) -> None:
        result = self._run_unscoped("stack", "init", self.name, folder=folder)
        if result.returncode == 0:
            return
        if locked := lock.refusal_in(self.name, result.stderr):
            if self.exists():  # another run has just created it
                raise locked
            raise self._damaged("is missing, and a run that was writing it has left its lock")
        raise self.backend_failure(result.stderr) or CommandError(
            f"could not create stack {self.name}", result.stderr + result.stdout
        )

    def outputs(self, *, secrets: bool = False) -> dict[str, Any]:
        """Return the stack's outputs. Secret values are masked unless ``secrets`` is set."""
        if not secrets and (state := self._snapshot or self._state_in_file()) is not None:
            return State.from_deployment(state).outputs.masked()
        outputs: dict[str, Any] = json.loads(self.run("stack", "output", "--json", *["--show-secrets"] * secrets))
        return outputs

    def state(self) -> State:
        """Return the stack's state, with its secrets encrypted. Raises CommandError if it cannot be read."""
        return State.from_deployment(self.deployment())

    def deployment(self) -> dict[str, Any]:
        """Load the document that :meth:`state` interprets, from the cache, a file backend or the CLI."""
        if self._snapshot is not None:
            return self._snapshot
        ahead, self.reading.ahead = self.reading.ahead, None
        if ahead is not None and (early := ahead.output(READ_TIMEOUT)):
            self.reading.last = State.from_export(early[0]).deployment, early[1]
        else:
            found = self._state_in_file()
            self.reading.last = self.export().deployment if found is None else found, time.time()
        return self.reading.last[0]

    def require_unchanged(self, fresh: float | None = None) -> None:
        """Raise StateChanged if the state differs from the last read, unless that is less than ``fresh`` seconds old.

        Pulumi holds the lock only while it runs, so another run can take its turn while this one asks or waits.
        """
        if self.reading.last is None:
            return
        before, when = self.reading.last
        now = self._state_in_file()
        if now is None and time.time() - when >= (FRESH if fresh is None else fresh):
            now = self.deployment()
        if now is not None and not State(before).has_records_of(State(now)):
            raise lock.StateChanged(self.name)

    def require_never_deployed(self) -> None:
        """Raise DamagedState if the history shows that this stack's empty state should have resources.

        When the compression changes, Pulumi 3.259 deletes the old file before it writes the new one.
        """
        if self.state_folder() is not None or not self.shows_locks():
            return
        for update in json.loads(self.run("stack", "history", "--json") or "[]"):  # newest first
            if update.get("kind") == "destroy":
                return
            if (update.get("kind"), update.get("result")) == ("update", "succeeded"):
                raise backend_errors.emptied(self.name, project_name(self.project), self.backend())

    def export(self, *, secrets: bool = False) -> State:
        """Return the state as the CLI exports it, decrypted if ``secrets`` is set. Raises CommandError."""
        return State.from_export(self.run("stack", "export", *["--show-secrets"] * secrets))

    def _state_in_file(self) -> dict[str, Any] | None:
        """Read the state from a file backend without starting the CLI. Returns None if the CLI must export it."""
        if "PULUMI_BACKEND_URL" not in self.environment or (folder := self.state_folder()) is None:
            return None
        file = file_backend.checkpoint(folder, project_name(self.project), self.name)
        if any(file.with_name(file.name + ending).exists() for ending in (".gz", ".zst")):  # Pulumi takes the newest
            return None
        try:
            content = json.loads(file.read_bytes())
        except (OSError, ValueError):
            return None
        match content:
            case {"version": file_backend.CHECKPOINT_VERSION, "checkpoint": dict(checkpoint)}:
                state: dict[str, Any] = checkpoint.get("latest") or {}
                return state
        return None

    def edit(self, change: Callable[[State], bool], *, keep: Path | None = None) -> bool:
        """Edit the stack's state; ``change`` returns whether it changed anything. Fails while the stack is locked.

        If ``keep`` is given, the original state is saved in that file (mode 0600) before it is replaced.
        """
        self.stale_locks()  # A run that ends between the export and the import would lose its changes.
        text = self.run("stack", "export")
        state = State.from_export(text)
        changed = change(state)
        if changed:
            if keep is not None:
                atomic.write(keep, text, mode=atomic.PRIVATE)
            self.replace_state({**json.loads(text), "deployment": state.deployment})
        return changed

    def replace_state(self, exported: dict[str, Any]) -> None:
        """Replace the stack's state with an exported one. Raises CommandError, also if that has a newer format."""
        State.from_deployment(exported.get("deployment"))
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder) / "state.json"
            atomic.write(file, json.dumps(exported), durable=False)
            self.run("stack", "import", "--file", str(file))

    def backend(self) -> str:
        """Return the backend's URL without its password, from the environment, Pulumi.yaml or the last login."""
        if url := backend_url.configured(self.project, self.environment):
            return backend_url.without_password(url)[0]
        if self._logged_in_to is None:
            result = self._run_unscoped("whoami", "--json")
            if result.returncode != 0:
                raise CommandError(
                    "could not determine the Pulumi backend. Set PULUMI_BACKEND_URL, or run `pulumi login`",
                    result.stderr,
                )
            self._logged_in_to = backend_url.without_password(str(json.loads(result.stdout)["url"]))[0]
        return self._logged_in_to

    def state_folder(self) -> Path | None:
        """Return the directory of a file backend, or None for any other backend."""
        scheme, _, path = self.backend().partition("://")
        if scheme != "file":
            return None
        path = path.partition("?")[0]
        if path == "~" or path.startswith("~/"):
            path = pwd.getpwuid(os.getuid()).pw_dir + path[1:]  # the account's home directory, not $HOME
        return self.project / path

    def shows_locks(self) -> bool:
        """Return whether the backend shows locks. Pulumi Cloud does not."""
        return not self.backend().startswith(("http://", "https://"))

    def locks(self) -> list[Lock]:
        """Return the locks, or [] if the backend does not show them. Raises CommandError."""
        if (state := self.state_folder()) is not None:
            folder = file_backend.locks(state, project_name(self.project), self.name)
            return [found for file in folder.glob("*.json") if (found := _lock_in(file))]
        if not self.shows_locks():
            return []
        # The CLI cannot list locks. This refresh reports them, or else fails in its preview, before any provider starts.
        # `stack init` would be faster, but it replaces the state with an empty one if a request fails (diy, CreateStack).
        options = (
            "--yes",
            "--skip-preview=false",
            "--preview-only=false",
            "--run-program=false",
            "--target",
            _NO_RESOURCE,
        )
        with tempfile.TemporaryDirectory() as name:  # without the settings, which may be invalid
            project = {key: top_level(self.project / "Pulumi.yaml").get(key) for key in ("name", "backend")}
            Path(name, "Pulumi.yaml").write_text(
                json.dumps({**{k: v for k, v in project.items() if v}, "runtime": "python"})
            )
            environment = {**self.environment, "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER": "true"}
            result = self._read(self.command("refresh", *options), Path(name), environment)
        locks = lock.locks_in(result.stderr)
        if locks or result.returncode == 0 or "Previewing refresh" in result.stdout:  # printed once it has the lock
            return locks
        if isinstance(error := self.failed("refresh", result.stderr), MissingStack):
            return []
        raise error

    def stale_locks(self) -> list[Lock]:
        """Return the locks that killed runs on this machine have left. Raises Locked if a lock may be in use."""
        locks = self.locks()
        for found in locks:
            if not found.is_stale:
                raise lock.locked_error(self.name, found)
        return locks


def _lock_in(file: Path) -> Lock | None:
    try:
        return Lock.of(json.loads(file.read_text()))
    except FileNotFoundError:  # its run has just ended
        return None


def _errors(output: str) -> str:
    """Return the distinct error lines of the CLI's output, or the whole output if it has none or when debugging."""
    from proxmox_swarm.runner.machines import advice  # loads the API client, which many commands do not need

    lines = [line.strip() for line in output.splitlines()]
    errors = list(dict.fromkeys(line for line in lines if line.startswith(("error:", "* "))))
    errors += dict.fromkeys(f"→ {hint}" for line in errors if (hint := advice(line)))
    return output if os.environ.get("PROXMOX_SWARM_DEBUG") or not errors else "\n".join(errors)


@contextmanager
def _keeping_text(file: Path) -> Iterator[None]:
    """Keep only the encryption keys of the CLI's changes to a stack file. It also drops comments and expands anchors."""
    before = key_fields(file) if file.exists() else None
    text = "" if before is None else edit.read(file)
    try:
        yield
    finally:
        if before is not None and edit.read(file) != text:
            for field, value in key_fields(file).items():
                text = text if before.get(field) == value else edit.with_value(text, (field,), value)
            edit.write(file, text)


def move_salt_up(file: Path) -> None:
    """Move the salt that the CLI appends above ``config``, so that users can add settings at the end of the file."""
    if file.exists():
        text = edit.read(file)
        moved = re.sub(r"(?ms)^(config:.*)^(encryptionsalt: \S+\r?\n)\Z", r"\2\1", text)
        if moved != text:
            edit.write(file, moved)
