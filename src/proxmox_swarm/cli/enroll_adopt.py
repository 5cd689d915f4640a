"""The ``enroll adopt`` command."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated

import typer

from proxmox_swarm.cli import host_keys, stack_choice
from proxmox_swarm.cli.host_keys import AcceptNewOption, FingerprintOption
from proxmox_swarm.cli.options import DEFAULT_STACK, NamedStackOption, is_stack_named, say


def adopt(
    context: typer.Context,
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[HOST]...", help="Host names or addresses. Default: all.")
    ] = None,
    manager: Annotated[
        str | None,
        typer.Option(metavar="[USER@]ADDRESS[:PORT]", help="A manager of a swarm that has no stack yet; creates one."),
    ] = None,
    user: Annotated[
        str | None, typer.Option(metavar="NAME", help="The hosts' SSH account. Default: that of --manager, else root.")
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(min=1, max=65535, metavar="N", help="The hosts' SSH port. Default: that of --manager, else 22."),
    ] = None,
    may_be_offline: Annotated[bool, typer.Option("--may-be-offline", help="Set mayBeOffline at the workers.")] = False,
    fingerprint: FingerprintOption = None,
    accept_new: AcceptNewOption = False,
    stack: NamedStackOption = DEFAULT_STACK,
) -> None:
    """Write enrolled hosts into a stack's settings. The next `up` takes them over without a rejoin."""
    from proxmox_swarm.setup import enrolled_hosts  # loads the SSH library
    from proxmox_swarm.setup.hosts import Address

    if not is_stack_named(context):
        stack = stack_choice.to_extend("prod")
    stack_choice.require_valid_name(stack)
    confirm = partial(host_keys.confirm, fingerprints=fingerprint or (), accept_new=accept_new)
    through = Address.parse(manager) if manager else Address("")
    choice = enrolled_hosts.Choice(names or (), user or through.user, port or through.port, may_be_offline)
    if manager:
        enrolled_hosts.adopt_swarm(stack, replace(through, user=through.user or user), choice, confirm, say)
    else:
        enrolled_hosts.adopt_hosts(stack, choice, confirm, say)
