"""``secret``: list the secrets in a stack's settings, or write an encrypted value into them."""

from __future__ import annotations

import json
import os
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.runner import encryption
from proxmox_swarm.runner.backend import require_backend
from proxmox_swarm.runner.declared import is_in_program, last_settings, require_in_file
from proxmox_swarm.runner.environment import environment_file, use_environment, use_tools
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.stack import Stack, move_salt_up
from proxmox_swarm.runner.stack_settings import file_errors, key_fields, project_name, read_settings, top_level
from proxmox_swarm.settings import edit, includes, limits, stackfile
from proxmox_swarm.settings.errors import listed
from proxmox_swarm.settings.schema import Generate
from proxmox_swarm.settings.secret_commands import FromCommand
from proxmox_swarm.swarm.objects import secret_text
from proxmox_swarm.toolchain.errors import ToolchainError

_SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


@dataclass(frozen=True)
class Place:
    """The destination of an encrypted value: a Pulumi stack, its stack file, and the path of the setting."""

    stack: Stack
    file: Path
    path: edit.Keys
    #: The current value: None, a string, or the mapping that declares a generated secret or a command.
    old: object

    @property
    def setting(self) -> str:
        """The setting's dotted path, for messages."""
        return ".".join(self.path)


@dataclass(frozen=True)
class ListedSecret:
    """A secret, or an encrypted variable of a Docker stack, without its value."""

    name: str
    kind: Literal["secret", "variable"]
    source: Literal["settings", "generated", "command"]
    #: The Docker stacks that use it, or None if the Compose files cannot be read.
    stacks: list[str] | None


def list_secrets(stack: str, warn: Say) -> list[ListedSecret]:
    """Return the secrets, followed by the encrypted variables. Raises CommandError."""
    use_environment(stack, os.environ)  # `include` may use its variables
    project, file = Path.cwd(), None
    if stack == hints.LAB:
        from proxmox_swarm.operations.lab.settings import stack_file  # other stacks do not import the lab

        file = stack_file(project)
    settings = last_settings(project, stack) if is_in_program(project, stack) else read_settings(project, stack, file)
    try:
        specs = read_compose_files(project, settings)
    except (CommandError, ToolchainError) as error:
        warn(f"cannot read the Compose files, so the stacks that use a secret are unknown: {error}")
        specs = None
    found = [
        ListedSecret(
            name,
            "secret",
            "generated" if isinstance(value, Generate) else "command" if isinstance(value, FromCommand) else "settings",
            None if specs is None else sorted(user for user, spec in specs.items() if _uses(spec, name)),
        )
        for name, value in sorted(settings.secrets.items())
    ]
    return found + [
        ListedSecret(name, "variable", "settings", [user])
        for user, declared in sorted(settings.stacks.items())
        for name, value in sorted(declared.env.items())
        if value == stackfile.ENCRYPTED
    ]


def _uses(spec: StackSpec, secret: str) -> bool:
    return secret in spec.external_secrets or any(
        secret in one.external_secrets.values() for one in spec.builds.values()
    )


def set_secret(stack: str, name: str, value: bytes, say: Say) -> None:
    """Set ``secrets.<name>``, replacing any previous value. Raises CommandError."""
    write(find_place(stack, name, say), value)


def find_place(stack: str, name: str, say: Say, *, env_of: str | None = None) -> Place:
    """Validate the name and the stack before the value is read, and return the value's destination. Raises CommandError.

    With ``env_of``, ``name`` is a variable of that Docker stack.
    """
    if not (_VARIABLE if env_of else _SECRET).fullmatch(name):  # the error omits the name, which may be NAME=VALUE
        accepted = "letters, digits and _" if env_of else "up to 64 letters, digits, dots, - and _"
        raise CommandError(f"the name may only contain {accepted}. The value comes from a prompt, --file or a pipe")
    use_environment(stack, os.environ)
    instead = (
        "Store the value with `pulumi config set --secret NAME`, pass `Config().require_secret(NAME)` to the cluster"
    )
    require_in_file(Path.cwd(), stack, instead)
    if not Path(f"Pulumi.{stack}.yaml").exists():
        raise CommandError(f"there is no Pulumi.{stack}.yaml in {Path.cwd()}. Run this in the project's folder")
    opened, file = _open(stack, say)
    with file_errors(file):
        written = stackfile.read(file, project_name(opened.project))
    values = includes.read_includes(written.values, opened.project, opened.environment).values
    stacks = _value_at(values, ("stacks",))
    if env_of and not (isinstance(stacks, dict) and env_of in stacks):
        raise CommandError(
            f"{file.name} has no Docker stack {env_of}. It has: {listed(stacks if isinstance(stacks, dict) else {})}"
        )
    path = ("stacks", env_of, "env", name) if env_of else ("secrets", name)
    edit.require_own_sections(written, [path])
    _require_stack(opened, file)
    return Place(opened, file, path, _value_at(values, path))


def write(place: Place, value: bytes) -> None:
    """Encrypt a value and write it to the stack file, without changing the rest of the file. Raises CommandError."""
    if not value:
        raise CommandError(f"the value for {place.setting} is empty. Nothing was changed")
    text = secret_text.of_bytes(value)
    if place.path[0] != "secrets" and "\0" in text:
        raise CommandError(
            f"the value for {place.setting} is binary, but a variable must be text. Use a secret instead"
        )
    _require_room(place, text)
    encrypted = encryption.encrypt(place.stack, place.file, text)
    try:
        content = edit.with_setting(
            edit.read(place.file), project_name(place.stack.project), place.path, encrypted.value
        )
        for field, field_value in encrypted.key_fields.items():
            content = edit.with_value(content, (field,), field_value)
        edit.write(place.file, content)
        if encrypted.key_fields:
            move_salt_up(place.file)
    except OSError as error:
        fix = "Run this without `lab exec`" if hints.in_lab() else "Check its permissions and those of its folder"
        raise CommandError(f"{place.file.name} cannot be written: {error.strerror}. {fix}") from None


def _open(stack: str, say: Say) -> tuple[Stack, Path]:
    """Return the Pulumi stack, with its backend and passphrase, and its stack file. This needs no access to the cluster."""
    project = Path.cwd()
    if stack == hints.LAB:
        from proxmox_swarm.operations.lab.settings import open_for_encryption  # other stacks do not import the lab

        use_tools(os.environ, say)
        return open_for_encryption(project)
    enter_stack(stack)
    if not hints.in_lab():
        require_backend(stack, project, terminal=sys.stdin.isatty(), set_up=True)
    use_tools(os.environ, say)
    return Stack(stack, project, os.environ), project / f"Pulumi.{stack}.yaml"


def _value_at(values: object, path: edit.Keys) -> object:
    for key in path:
        values = values.get(key) if isinstance(values, dict) else None
    return values


def _require_stack(stack: Stack, file: Path) -> None:
    """Create the Pulumi stack if it does not exist yet, because Pulumi encrypts values only for an existing stack."""
    if stack.exists():
        return
    fields = key_fields(file)
    if stack.name != hints.LAB and {"encryptionsalt", "encryptedkey"} & fields.keys():
        # A new, empty stack would hide the missing state: every preview would look like a first deployment.
        raise CommandError(
            f"{file.name} belongs to a state that {stack.backend()} does not have. Set PULUMI_BACKEND_URL in "
            f"{environment_file(stack.name)} to that state's backend. If the stack is new, create it: "
            f"`{hints.pulumi(stack.name, 'stack', 'init')}`"
        )
    if "secretsprovider" in fields:
        stack.create()
    else:
        stack.create_without_salt()


def _require_room(place: Place, text: str) -> None:
    """Raise CommandError if the settings would become too large.

    Pulumi passes all decrypted settings in one environment variable, and no program can start if that is too long.
    """
    config = top_level(place.file).get("config") or {}
    section, *rest = place.path
    replaced = _value_at(config, (f"{project_name(place.stack.project)}:{section}", *rest, "secure"))
    # A ciphertext is longer than its plaintext, so this overestimates the size.
    others = len(json.dumps(json.dumps(config, default=str))) - len(str(replaced or ""))
    if others + len(json.dumps(json.dumps(text, ensure_ascii=False), ensure_ascii=False).encode()) > (
        limits.MAX_CONFIG_BYTES
    ):
        raise CommandError(
            f"with {place.setting}, {place.file.name} would exceed the {limits.MAX_CONFIG_BYTES >> 10} KiB of settings that "
            "Pulumi can pass to a program. Nothing was changed. Read a large secret with a command: "
            f"{manual.page('secrets')}"
        )
