"""Find or create a stack's Pulumi backend and passphrase."""

from __future__ import annotations

import json
import os
import secrets
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import typer

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner.environment import (
    environment_file,
    has_proxmox_credentials,
    pulumi_home,
    save_variables,
    use_environment,
    use_tools,
)
from proxmox_swarm.runner.project_file import uses_proxmox
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import top_level

PASSPHRASE = ("PULUMI_CONFIG_PASSPHRASE", "PULUMI_CONFIG_PASSPHRASE_FILE")


def has_backend(project: Path, environment: Mapping[str, str]) -> bool:
    """Return whether a backend is configured by the environment, the project or a login."""
    if _has_project_backend(project, environment):
        return True
    logins = pulumi_home(environment) / "credentials.json"
    return logins.exists() and bool(json.loads(logins.read_text() or "{}").get("current"))


def _has_project_backend(project: Path, environment: Mapping[str, str]) -> bool:
    """Return whether a backend is configured for this project. A login does not count: it may be for another one."""
    if environment.get("PULUMI_BACKEND_URL") or environment.get("PULUMI_ACCESS_TOKEN"):
        return True
    return bool((top_level(project / "Pulumi.yaml").get("backend") or {}).get("url"))


def has_state(stack: Stack) -> bool:
    """Return whether the stack has a state to compare the settings with.

    Raises CommandError if the configured backend lacks the stack: with a wrong URL, a preview would hide all deletions.
    """
    if not has_backend(stack.project, stack.environment):
        return False
    if not (exists := stack.exists()):
        _require_may_be_missing(stack)
    return exists


def with_state(stack: Stack) -> Stack | None:
    """Return a snapshot of the stack, or None where :func:`has_state` is false. Raises CommandError."""
    if not has_backend(stack.project, stack.environment):
        return None
    if (found := stack.find()) is None:
        _require_may_be_missing(stack)
    return found


def _require_may_be_missing(stack: Stack) -> None:
    if hints.in_lab() or not _has_project_backend(stack.project, stack.environment):
        return
    raise CommandError(
        f"the backend {stack.backend()} has no stack {stack.name}. Set PULUMI_BACKEND_URL to the backend that has its "
        f"state. If the stack is new, create it with `{hints.pulumi(stack.name, 'stack', 'init')}`"
    )


def belongs_to_state(stack: str, project: Path) -> bool:
    """Return whether the stack file has the salt or key that Pulumi adds when it creates a stack."""
    file = project / f"Pulumi.{stack}.yaml"
    return file.exists() and bool({"encryptionsalt", "encryptedkey"} & set(top_level(file)))


def require_backend_of_existing(stack: str, project: Path) -> None:
    """Raise CommandError if the stack was created earlier and has no backend here. A new passphrase would be useless."""
    if belongs_to_state(stack, project):
        use_environment(stack, environment := dict(os.environ))  # a copy, because `setup` may still change the file
        if not has_backend(project, environment):
            raise _missing_state(stack, "Pulumi has no backend on this computer")


def _missing_state(stack: str, reason: str) -> CommandError:
    return CommandError(
        f"Pulumi.{stack}.yaml belongs to an existing state, but {reason}. {hints.after_rename(stack)}"
        "Set PULUMI_BACKEND_URL and "
        f"PULUMI_CONFIG_PASSPHRASE_FILE in {environment_file(stack)} (NAME=value, mode 0600) to that state's backend "
        "and passphrase, then run this again. If the state is lost, set a new backend and the old passphrase, and run "
        f"`{hints.command(stack, 'restore', 'FILE')}`, or `{hints.pulumi(stack, 'stack', 'init')}` for an empty state. "
        "For a new passphrase, first remove `encryptionsalt` and the encrypted values from the stack file"
    )


def require_backend(stack: str, project: Path, *, terminal: bool, set_up: bool) -> None:
    """Require a backend and a passphrase. With ``set_up`` and a ``terminal``, offer to create them.

    Raises CommandError with the variables to set.
    """
    file = environment_file(stack)
    if not has_backend(project, os.environ):
        require_backend_of_existing(stack, project)
        offer = f"Pulumi has no backend for stack {stack}. Store its state on this machine, under {data_home()}?"
        with BOARD.paused():
            accepted = set_up and terminal and typer.confirm(offer)
        if not accepted:
            raise CommandError(
                f"Pulumi has no backend to store the state of stack {stack}. Set PULUMI_BACKEND_URL and "
                f"PULUMI_CONFIG_PASSPHRASE_FILE in {file} (NAME=value, mode 0600) or in the environment. "
                f"To create a local backend, run `{hints.up(stack)}` in a terminal"
            )
        with BOARD.paused():
            make_backend(stack)
    if _needs_passphrase(stack, project) and not any(name in os.environ for name in PASSPHRASE):
        if not terminal:
            raise CommandError(f"stack {stack} has no passphrase: set PULUMI_CONFIG_PASSPHRASE_FILE in {file}")
        with BOARD.paused():
            os.environ[PASSPHRASE[0]] = _ask_secret(f"Passphrase for the secrets of stack {stack}")


def create_stack(name: str, say: Callable[[str], None]) -> None:
    """Create the stack in its backend, so that plain Pulumi finds it. Raises CommandError, ToolchainError."""
    project = Path.cwd()
    use_tools(os.environ, say, to_run=name).link_plugins(pulumi_home(os.environ))
    stack = Stack(name, project, os.environ)
    if stack.exists():
        return
    if belongs_to_state(name, project):
        # Creating an empty stack here would make every preview look like a first deployment.
        if hints.in_lab():  # The salt is from an earlier lab, and `up` creates the stack.
            return
        raise _missing_state(name, f"{stack.backend()} does not have it")
    try:
        require_backend(name, project, terminal=sys.stdin.isatty(), set_up=False)
    except CommandError as error:
        say(f"to do        {error}")
        return
    Stack(name, project, os.environ).create()
    say(f"stack        {name} created in {stack.backend()}")


def data_home() -> Path:
    """Return the user's directory for locally stored Pulumi states."""
    return Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local" / "share") / "proxmox-swarm"


def _needs_passphrase(stack: str, project: Path) -> bool:
    """Return whether secrets are encrypted with a passphrase rather than by Pulumi Cloud or a key service."""
    file = project / f"Pulumi.{stack}.yaml"
    provider = top_level(file).get("secretsprovider") if file.exists() else None
    scheme = os.environ.get("PULUMI_BACKEND_URL", "").partition("://")[0]
    return scheme not in ("", "http", "https") and provider in (None, "passphrase")


def make_backend(stack: str) -> None:
    """Create a state folder and a passphrase, and record both in the stack's environment file."""
    state = data_home() / "state"
    state.mkdir(parents=True, exist_ok=True, mode=0o700)
    config_home().mkdir(parents=True, exist_ok=True, mode=0o700)
    passphrase = config_home() / f"{stack}.passphrase"
    if not passphrase.exists():
        atomic.write(passphrase, secrets.token_urlsafe(32) + "\n")
    # The URL includes metadata=skip for users of plain Pulumi. Our commands add it themselves (see backend_url).
    variables = {"PULUMI_BACKEND_URL": f"file://{state}?metadata=skip", PASSPHRASE[1]: str(passphrase)}
    if not has_proxmox_credentials(os.environ) and uses_proxmox(Path.cwd(), stack):
        token = _ask_secret(
            "Proxmox VE API token (user@realm!name=secret, or empty to set PROXMOX_VE_API_TOKEN yourself)"
        )
        if token:
            variables["PROXMOX_VE_API_TOKEN"] = token
    file = save_variables(stack, variables)
    use_environment(stack, os.environ)
    typer.echo(
        f"written      {file}\n"
        "\nBack up the state and its passphrase, in separate places. You need both to manage the cluster:\n"
        f"  state       {state}\n"
        f"  passphrase  {passphrase}\n"
    )


def _ask_secret(question: str) -> str:
    return str(typer.prompt(question, default="", show_default=False, hide_input=True))
