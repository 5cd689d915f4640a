"""Run the Pulumi CLI on one stack, and read its state."""

from __future__ import annotations

import json
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.default_stack import config_home, declared
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.providers.workarounds import file_backend
from proxmox_swarm.runner import lock, sessions
from proxmox_swarm.runner.backend_url import without_password
from proxmox_swarm.runner.lock import Lock
from proxmox_swarm.runner.settings_source import is_in_program
from proxmox_swarm.runner.stack_settings import key_fields, project_name
from proxmox_swarm.settings import edit
from proxmox_swarm.settings.run_options import RunOptions, with_lenient_rules
from proxmox_swarm.state import State


class Stack:
    """One Pulumi stack of a project. The environment selects the backend and the passphrase."""

    def __init__(self, name: str, project: Path, environment: Mapping[str, str]) -> None:
        self.name = name
        self.project = project
        self.environment = dict(environment)
        self._logged_in_to: str | None = None
        self._snapshot: dict[str, Any] | None = None

    def with_lenient_rules(self) -> Stack:
        """Return a copy of this stack for a run that may start the program but deploys nothing new."""
        return Stack(self.name, self.project, with_lenient_rules(self.environment))

    def with_options(self, options: RunOptions) -> Stack:
        """Return a copy of this stack with run options for the Pulumi program."""
        return Stack(self.name, self.project, options.added_to(self.environment))

    def snapshot(self) -> Stack:
        """Return a copy of this stack that caches the current state and outputs, so that it exports at most once."""
        stack = Stack(self.name, self.project, self.environment)
        stack._snapshot = self.deployment()
        return stack

    def command(self, *args: str) -> list[str]:
        """Return the command line for a Pulumi subcommand on this stack, regardless of the selected stack."""
        return ["pulumi", *args, "--stack", self.name, "--non-interactive"]

    def run(self, *args: str) -> str:
        """Run a subcommand and return its standard output. Raises CommandError with its errors."""
        result = sessions.run(self.command(*args), self.project, self.environment, **sessions.CAPTURED)
        if result.returncode != 0:
            raise self.failed(args[0], result.stderr + result.stdout)
        return result.stdout

    def _run_unscoped(self, *args: str, folder: str | None = None) -> subprocess.CompletedProcess[str]:
        """Run a subcommand without ``--stack``, in ``folder`` or the project."""
        command = ["pulumi", *args, "--non-interactive"]
        return sessions.run(command, Path(folder or self.project), self.environment, **sessions.CAPTURED)

    def failed(self, subcommand: str, output: str) -> CommandError:
        """Return the error for a Pulumi subcommand that failed with this output."""
        if locks := lock.locks_in(output):
            return lock.locked_error(self.name, locks[0])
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

    def _missing_error(self) -> CommandError:
        if self.name == hints.LAB:
            return CommandError(hints.no_lab(f"the lab has no stack {self.name}"))
        if not (self.project / f"Pulumi.{self.name}.yaml").exists() and not is_in_program(self.project, self.name):
            return CommandError(
                f"stack {self.name} does not exist. This project's stacks: {', '.join(declared()) or 'none'}"
            )
        return CommandError(
            f"the backend {self.backend()} has no stack {self.name}. If the stack is new, `{hints.up(self.name)}` "
            "creates it. Otherwise set PULUMI_BACKEND_URL to the backend that has its state"
        )

    def exists(self) -> bool:
        """Return whether the backend has this stack."""
        if (state := self.state_folder()) is not None:
            return file_backend.has_stack(state, project_name(self.project), self.name)
        listed = self._run_unscoped("stack", "ls", "--json")
        if listed.returncode != 0:
            raise CommandError("could not list the Pulumi stacks", listed.stderr)
        return any(entry["name"] == self.name for entry in json.loads(listed.stdout or "[]"))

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
            result = self._run_unscoped("stack", "init", self.name)
        if result.returncode != 0:
            raise CommandError(f"could not create stack {self.name}", result.stderr + result.stdout)
        move_salt_up(file)

    def create_without_salt(self) -> None:
        """Create the stack without changing its stack file.

        ``stack init`` writes the salt into the stack file, which is under version control. This method runs it in a
        temporary directory that contains only Pulumi.yaml. The state keeps its own copy of the salt, which the CLI uses
        if PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER is set (measured with 3.259.0).
        """
        result = self._init_in_temp_folder()
        if result.returncode != 0:
            raise CommandError(f"could not create stack {self.name}", result.stderr + result.stdout)
        self.run("stack", "select")  # the selection of `stack init` applied to the temporary directory

    def _init_in_temp_folder(self) -> subprocess.CompletedProcess[str]:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(self.project / "Pulumi.yaml", folder)
            return self._run_unscoped("stack", "init", self.name, folder=folder)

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
        if (cached := self._snapshot or self._state_in_file()) is not None:
            return cached
        return self.export().deployment

    def export(self, *, secrets: bool = False) -> State:
        """Return the state as the CLI exports it, decrypted if ``secrets`` is set. Raises CommandError."""
        return State.from_export(self.run("stack", "export", *["--show-secrets"] * secrets))

    def _state_in_file(self) -> dict[str, Any] | None:
        """Read the state from a file backend without starting the CLI. Returns None if the CLI must export it."""
        if "PULUMI_BACKEND_URL" not in self.environment or (folder := self.state_folder()) is None:
            return None
        try:
            content = json.loads(file_backend.checkpoint(folder, project_name(self.project), self.name).read_bytes())
        except (OSError, ValueError):  # for example, the file is compressed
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
        if url := self.environment.get("PULUMI_BACKEND_URL"):
            return without_password(url)[0]
        if self._logged_in_to is None:
            result = self._run_unscoped("whoami", "--json")
            if result.returncode != 0:
                raise CommandError(
                    "could not determine the Pulumi backend. Set PULUMI_BACKEND_URL, or run `pulumi login`",
                    result.stderr,
                )
            self._logged_in_to = without_password(str(json.loads(result.stdout)["url"]))[0]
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
        """Return the locks of an existing stack, or [] if the backend does not show them. Raises CommandError."""
        if (state := self.state_folder()) is not None:
            folder = file_backend.locks(state, project_name(self.project), self.name)
            return [Lock.of(json.loads(file.read_text())) for file in folder.glob("*.json")] if folder.is_dir() else []
        if not self.shows_locks():
            return []
        # The CLI cannot list locks. `stack init` reports existing locks, and changes nothing if the stack exists.
        result = self._init_in_temp_folder()
        if locks := lock.locks_in(result.stderr):
            return locks
        if result.returncode != 0 and "already exists" not in result.stderr:
            raise CommandError(f"could not check whether stack {self.name} is locked", result.stderr)
        return []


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
