"""The ``hosts`` commands."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated

import typer

from proxmox_swarm.cli import host_keys, stack_choice
from proxmox_swarm.cli.host_keys import AcceptNewOption, FingerprintOption
from proxmox_swarm.cli.options import DEFAULT_STACK, NamedStackOption, is_stack_named, say, say_stderr
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted

app = typer.Typer()
group = typer.Typer(no_args_is_help=True)
app.add_typer(group, name="hosts")


@group.callback()
def _group() -> None:
    """Use existing computers as nodes, with or without Proxmox VE."""


@group.command()
def add(
    context: typer.Context,
    addresses: Annotated[
        list[str],
        typer.Argument(
            metavar="[NAME=][USER@]ADDRESS[:PORT]...",
            help="The hosts to add. NAME defaults to the host name, USER to root and PORT to 22. "
            "An alias from ~/.ssh/config supplies all four.",
        ),
    ],
    managers: Annotated[
        int | None,
        typer.Option(
            min=0, metavar="N", help="Make the first N hosts managers. Default: 3 or 1 in a new stack, else 0."
        ),
    ] = None,
    fingerprint: FingerprintOption = None,
    accept_new: AcceptNewOption = False,
    print_only: Annotated[bool, typer.Option("--print", help="Print the settings instead of writing them.")] = False,
    stack: NamedStackOption = DEFAULT_STACK,
) -> None:
    """Add existing hosts to the settings of a Pulumi stack.

    Shows each SSH host key for confirmation, then checks the login and sudo. The hosts join at the next `up`.
    For a reinstalled host, give its node's NAME and --fingerprint to replace the host key.

    Without --stack, the hosts are added to the project's only stack. If the project has no stack, prod is created.
    """
    from proxmox_swarm.setup import host_stack  # loads the SSH library
    from proxmox_swarm.setup.hosts import Address

    hosts = [Address.parse(text) for text in addresses]
    if managers is not None:
        if managers > len(hosts):
            raise CommandError(f"--managers is {managers}, but you listed only {counted(hosts, 'host')}")
        hosts = [replace(host, role="manager" if index < managers else "worker") for index, host in enumerate(hosts)]
    if not is_stack_named(context):
        stack = stack_choice.choose_to_extend("prod")
    stack_choice.require_valid_name(stack)
    confirm = partial(host_keys.confirm, fingerprints=fingerprint or (), accept_new=accept_new)
    if not print_only:
        host_stack.add_hosts(stack, hosts, confirm, say)
    elif text := host_stack.proposed_text(stack, hosts, confirm, say_stderr):
        say(text)
