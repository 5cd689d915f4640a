"""The ``secret`` commands."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import DEFAULT_STACK, StackOption, say, say_stderr
from proxmox_swarm.cli.output.json_output import JsonOption, print_json
from proxmox_swarm.cli.secret_input import read_secret
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.text import printable
from proxmox_swarm.operations import secrets

app = typer.Typer()
group = typer.Typer(no_args_is_help=True)
app.add_typer(group, name="secret")


@group.callback()
def _group() -> None:
    """List the secrets of a Pulumi stack, or store an encrypted value in its settings."""


@group.command("list")
def list_command(stack: StackOption = DEFAULT_STACK, as_json: JsonOption = False) -> None:
    """List the secrets and encrypted variables in the settings, and the Docker stacks that use them.

    Prints no value, and needs neither the passphrase nor the cluster.
    """
    found = secrets.list_secrets(stack, lambda text: say_stderr(f"warning: {text}"))
    if as_json:
        print_json(0, {"secrets": [asdict(secret) for secret in found]})
    elif found:
        width = max(len("NAME"), *(len(secret.name) for secret in found))
        say(f"{'NAME':<{width}}  {'KIND':<8}  {'SOURCE':<9}  STACKS")
        for secret in found:
            users = "?" if secret.stacks is None else ", ".join(secret.stacks) or "-"
            say(printable(f"{secret.name:<{width}}  {secret.kind:<8}  {secret.source:<9}  {users}"))
    else:
        say(f"there are no secrets. To add one, run `{hints.command(stack, 'secret', 'set', 'NAME')}`")


# Extra arguments are rejected below. The parser's own error would print them, and they may be the secret.
@group.command("set", context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def set_command(
    context: typer.Context,
    secret: Annotated[str, typer.Argument(metavar="NAME", help="The secret's name, as Compose files use it.")],
    file: Annotated[
        str | None,
        typer.Option(
            "--file", "-f", metavar="FILE", help="Read the exact value from this file, or - for standard input."
        ),
    ] = None,
    env: Annotated[
        str | None,
        typer.Option("--env", metavar="DOCKER_STACK", help="Set the variable ${NAME} of this Docker stack instead."),
    ] = None,
    replace: Annotated[
        bool, typer.Option("--replace", help="Replace the secret even if it is generated or comes from a command.")
    ] = False,
    stack: StackOption = DEFAULT_STACK,
) -> None:
    """Encrypt a value and store it in the settings.

    The value comes from a hidden prompt, a pipe or a file. The next `up` deploys it. If piped input is a single line,
    its trailing newline is removed. Input with several lines is stored unchanged.
    """
    if context.args == ["-"] and file is None:  # as in `docker secret create NAME -`
        file = "-"
    elif context.args:
        raise CommandError(
            "`secret set` takes only a name and options. The value is never an argument, because it would appear in the "
            "shell's history and the process list: type it at the prompt, pipe it in, or use --file"
        )
    place = secrets.find_place(stack, secret, say, env_of=env)
    if isinstance(place.old, dict) and not replace:
        source = "comes from a command" if "command" in place.old else "is generated"
        raise CommandError(f"secret {secret} {source}. To set a value of your own instead, add --replace")
    secrets.write(place, read_secret(secret, None if file is None else Path(file)))
    say(f"{'added' if place.old is None else 'replaced':<9} {place.setting} in {place.file.name}, encrypted")
    say(f"next: `{hints.up(stack)}`")
