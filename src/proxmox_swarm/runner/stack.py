"""Run the Pulumi CLI on one stack, and read its state."""

from __future__ import annotations

import json
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.default_stack import config_home, declared
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import lock, sessions
from proxmox_swarm.runner.backend_url import without_password
from proxmox_swarm.runner.lock import Lock
from proxmox_swarm.settings.run_options import RunOptions, with_lenient_rules

STACKS = ".pulumi/stacks"
LOCKS = ".pulumi/locks/organization"
#: The version of a backend's files that is read without the CLI.
CHECKPOINT = 3
#: The type of the resource that has a stack's outputs, and what marks a secret in a state.
ROOT = "pulumi:pulumi:Stack"
SIGNATURE = "4dabf18193072939515e22adb298388d"


class Stack:
    """One stack of the project in the current folder, in the backend and with the passphrase that the environment names."""

    def __init__(self, name: str, project: Path, environment: Mapping[str, str]) -> None:
        self.name = name
        self.project = project
        self.environment = dict(environment)
        self._logged_in_to: str | None = None
        self._snapshot: dict[str, Any] | None = None

    def with_lenient_rules(self) -> Stack:
        """Return this stack for a run that may start the program but deploys nothing new."""
        return Stack(self.name, self.project, with_lenient_rules(self.environment))

    def with_options(self, options: RunOptions) -> Stack:
        """Return this stack with run options for the Pulumi program."""
        return Stack(self.name, self.project, options.added_to(self.environment))

    def snapshot(self) -> Stack:
        """Return this stack for reading its state and outputs as they are now, with at most one export."""
        stack = Stack(self.name, self.project, self.environment)
        stack._snapshot = self.deployment()
        return stack

    def command(self, *words: str) -> list[str]:
        """The command line for a subcommand on this stack, whichever stack is selected."""
        return ["pulumi", *words, "--stack", self.name, "--non-interactive"]

    def run(self, *words: str) -> str:
        """Run a subcommand and return its standard output. Raises CommandError with its errors."""
        done = sessions.run(self.command(*words), self.project, self.environment, **sessions.CAPTURED)
        if done.returncode != 0:
            raise self.failed(words[0], done.stderr + done.stdout)
        return done.stdout

    def _ask(self, *words: str, folder: str | None = None) -> subprocess.CompletedProcess[str]:
        """Run a subcommand without ``--stack``, in ``folder`` or the project."""
        command = ["pulumi", *words, "--non-interactive"]
        return sessions.run(command, Path(folder or self.project), self.environment, **sessions.CAPTURED)

    def failed(self, word: str, said: str) -> CommandError:
        """The error for a subcommand that failed with this output."""
        if locks := lock.locks_in(said):
            return lock.locked_error(self.name, locks[0])
        if f"no stack named '{self.name}' found" in said:
            return self._missing()
        if "PULUMI_ACCESS_TOKEN must be set" in said and "PULUMI_BACKEND_URL" not in self.environment:
            return CommandError(  # without a backend, the CLI falls back to Pulumi Cloud
                f"stack {self.name} is not set up on this machine. If it is new, run `{hints.command(self.name, 'setup')}`. "
                f"Otherwise set PULUMI_BACKEND_URL and its passphrase in {config_home() / f'{self.name}.env'}, "
                "or log in to Pulumi Cloud"
            )
        return CommandError(f"`pulumi {word}` failed on stack {self.name}", _errors(said))

    def _missing(self) -> CommandError:
        if self.name == hints.LAB:
            return CommandError(hints.no_lab(f"the lab has no stack {self.name}"))
        if not (self.project / f"Pulumi.{self.name}.yaml").exists():
            return CommandError(f"there is no stack {self.name}. This project has: {', '.join(declared()) or 'none'}")
        return CommandError(
            f"the backend {self.backend()} has no stack {self.name}. If the stack is new, `{hints.up(self.name)}` "
            "creates it. Otherwise set PULUMI_BACKEND_URL to the backend that has its state"
        )

    def exists(self) -> bool:
        """Whether the backend has this stack."""
        if (state := self.state_folder()) is not None:
            return (state / STACKS / _project_name(self.project) / f"{self.name}.json").exists()
        listed = self._ask("stack", "ls", "--json")
        if listed.returncode != 0:
            raise CommandError("the stacks could not be listed", listed.stderr)
        return any(entry["name"] == self.name for entry in json.loads(listed.stdout or "[]"))

    def create(self) -> None:
        """Make the stack. The salt of its encryption goes into its settings file, unless the CLI takes it from the state."""
        if "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER" in self.environment:
            self.create_without_salt()
            return
        done = self._ask("stack", "init", self.name)
        if done.returncode != 0:
            raise CommandError(f"stack {self.name} could not be made", done.stderr + done.stdout)
        _move_salt_up(self.project / f"Pulumi.{self.name}.yaml")

    def create_without_salt(self) -> None:
        """Make the stack without touching its settings file.

        ``stack init`` writes the salt into that file, which is a tracked one. Made from a folder that holds Pulumi.yaml
        alone, the salt is thrown away there; the state keeps its own copy, which the CLI uses when
        PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER is set (measured with 3.259.0).
        """
        done = self._init_elsewhere()
        if done.returncode != 0:
            raise CommandError(f"stack {self.name} could not be made", done.stderr + done.stdout)
        self.run("stack", "select")  # the folder it was made from is gone, and with it the selection

    def _init_elsewhere(self) -> subprocess.CompletedProcess[str]:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(self.project / "Pulumi.yaml", folder)
            return self._ask("stack", "init", self.name, folder=folder)

    def outputs(self, *, secrets: bool = False) -> dict[str, Any]:
        """The stack's outputs. Secret values are included only with ``secrets``."""
        if not secrets and (state := self._snapshot or self._state_in_file()) is not None:
            root: dict[str, Any] = next((r for r in state.get("resources") or [] if r["type"] == ROOT), {})
            return {name: _without_secrets(value) for name, value in root.get("outputs", {}).items()}
        found: dict[str, Any] = json.loads(self.run("stack", "output", "--json", *["--show-secrets"] * secrets))
        return found

    def deployment(self) -> dict[str, Any]:
        """The stack's state, secrets encrypted."""
        if (known := self._snapshot or self._state_in_file()) is not None:
            return known
        exported: dict[str, Any] = json.loads(self.run("stack", "export"))
        state: dict[str, Any] = exported.get("deployment") or {}
        return state

    def _state_in_file(self) -> dict[str, Any] | None:
        """Read the state from a file backend, which saves two seconds. None if the CLI must export it."""
        if "PULUMI_BACKEND_URL" not in self.environment or (folder := self.state_folder()) is None:
            return None
        try:
            kept = json.loads((folder / STACKS / _project_name(self.project) / f"{self.name}.json").read_bytes())
        except (OSError, ValueError):  # compressed, say
            return None
        if kept.get("version") != CHECKPOINT or "checkpoint" not in kept:
            return None
        state: dict[str, Any] = kept["checkpoint"].get("latest") or {}
        return state

    def edit(self, change: Callable[[dict[str, Any]], bool], *, keep: Path | None = None) -> bool:
        """Edit the stack's state; ``change`` returns whether it changed anything. Fails while the stack is locked.

        ``keep`` is a file that gets the state as it was, for its owner's eyes, before anything is changed.
        """
        text = self.run("stack", "export")
        exported: dict[str, Any] = json.loads(text)
        changed = change(exported.get("deployment") or {})
        if changed:
            if keep is not None:
                keep.touch(mode=0o600)
                keep.write_text(text)
            self.replace_state(exported)
        return changed

    def replace_state(self, exported: dict[str, Any]) -> None:
        """Replace the stack's state with an exported one."""
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder) / "state.json"
            file.touch(mode=0o600)
            file.write_text(json.dumps(exported))
            self.run("stack", "import", "--file", str(file))

    def backend(self) -> str:
        """The backend's URL without its password, from the environment, Pulumi.yaml or the last login."""
        if url := self.environment.get("PULUMI_BACKEND_URL"):
            return without_password(url)[0]
        if self._logged_in_to is None:
            done = self._ask("whoami", "--json")
            if done.returncode != 0:
                raise CommandError("it is not known where the state is: set PULUMI_BACKEND_URL, or log in", done.stderr)
            self._logged_in_to = without_password(str(json.loads(done.stdout)["url"]))[0]
        return self._logged_in_to

    def state_folder(self) -> Path | None:
        """The folder of a backend of files; None for any other backend."""
        scheme, _, place = self.backend().partition("://")
        if scheme != "file":
            return None
        place = place.partition("?")[0]
        if place == "~" or place.startswith("~/"):
            place = pwd.getpwuid(os.getuid()).pw_dir + place[1:]  # the account's, whatever HOME says
        return self.project / place

    def tells_locks(self) -> bool:
        """Whether the backend shows locks. Pulumi Cloud does not."""
        return not self.backend().startswith(("http://", "https://"))

    def locks(self) -> list[Lock]:
        """The locks of an existing stack; none if the backend does not show them. Raises CommandError."""
        if (state := self.state_folder()) is not None:
            folder = state / LOCKS / _project_name(self.project) / self.name
            return [Lock.of(json.loads(file.read_text())) for file in folder.glob("*.json")] if folder.is_dir() else []
        if not self.tells_locks():
            return []
        # The CLI lists no locks. What takes one names those of others, and to make a stack that exists changes nothing.
        done = self._init_elsewhere()
        if found := lock.locks_in(done.stderr):
            return found
        if done.returncode != 0 and "already exists" not in done.stderr:
            raise CommandError(f"it is not known who works on stack {self.name}", done.stderr)
        return []


def _errors(said: str) -> str:
    """The distinct error lines of the CLI's output; the whole output if there are none, or when debugging."""
    from proxmox_swarm.runner.machines import advice  # it loads the API client, which many commands do not need

    lines = [line.strip() for line in said.splitlines()]
    errors = list(dict.fromkeys(line for line in lines if line.startswith(("error:", "* "))))
    errors += dict.fromkeys(f"→ {what_to_do}" for line in errors if (what_to_do := advice(line)))
    return said if os.environ.get("PROXMOX_SWARM_DEBUG") or not errors else "\n".join(errors)


def _without_secrets(value: Any) -> Any:
    """A state value with secrets masked, as ``pulumi stack output`` prints it."""
    if isinstance(value, dict):
        return "[secret]" if SIGNATURE in value else {name: _without_secrets(inner) for name, inner in value.items()}
    return [_without_secrets(inner) for inner in value] if isinstance(value, list) else value


def _project_name(project: Path) -> str:
    for line in (project / "Pulumi.yaml").read_text().splitlines():
        if line.startswith("name:"):
            return line.split(":", 1)[1].strip()
    raise CommandError("Pulumi.yaml has no name", str(project))


def _move_salt_up(file: Path) -> None:
    """Put the salt, which the CLI appends, above ``config``, so that a section can be added at the end of the file."""
    from proxmox_swarm.settings import edit

    if file.exists():
        text = edit.read(file)
        moved = re.sub(r"(?ms)^(config:.*)^(encryptionsalt: \S+\r?\n)\Z", r"\2\1", text)
        if moved != text:
            edit.write(file, moved)
