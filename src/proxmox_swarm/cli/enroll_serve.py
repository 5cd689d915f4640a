"""The ``enroll serve`` command."""

from __future__ import annotations

import os
import signal
import stat
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.cli.options import DEFAULT_STACK, NamedStackOption, is_stack_named, say, say_stderr
from proxmox_swarm.common.text import printable
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.enroll.access import stack_swarm

PORT = 8377


def _listen(text: str) -> str:
    try:
        address = ip_address(text) if text else None
    except ValueError:
        raise typer.BadParameter(f"{text!r} is not an IP address") from None
    if address is not None and address.is_unspecified:
        raise typer.BadParameter(
            "specify the address at which hosts reach this computer, because each code contains it"
        )
    return str(address or "")


def serve(
    context: typer.Context,
    hosts: Annotated[
        int, typer.Option(min=1, max=1000, metavar="N", help="The number of hosts to enroll. Each gets its own code.")
    ] = 1,
    managers: Annotated[
        int | None,
        typer.Option(min=1, max=7, metavar="N", help="The total number of managers. Default: the current number."),
    ] = None,
    minutes: Annotated[
        float, typer.Option(min=0.01, max=10080, metavar="N", help="The number of minutes until the codes expire.")
    ] = 30,
    local: Annotated[
        bool, typer.Option("--local", help="Use the swarm that this computer is a manager of. Needs no project.")
    ] = False,
    init: Annotated[
        bool,
        typer.Option("--init", help="Like --local, but first create a swarm at --listen if this computer is in none."),
    ] = False,
    listen: Annotated[
        str,
        typer.Option(
            metavar="IP",
            callback=_listen,
            help="The address to listen on. Default: the address that faces the managers.",
        ),
    ] = "",
    port: Annotated[
        int, typer.Option(min=0, max=65535, metavar="N", help="The port to listen on. 0 chooses a free port.")
    ] = PORT,
    stack: NamedStackOption = DEFAULT_STACK,
) -> None:
    """Serve join tokens over HTTPS in exchange for one-time codes.

    Prints one code per host, then runs until all hosts have joined or the codes have expired. The swarm's join tokens
    are rotated after use.
    """
    from proxmox_swarm.operations.enroll import serve as operation  # loads the HTTP server

    if (local or init) and is_stack_named(context):
        raise typer.BadParameter("cannot be combined with --local or --init", param_hint="--stack")
    if init and not listen:
        raise typer.BadParameter("needs --listen with the permanent address of this manager", param_hint="--init")
    if managers is not None and managers % 2 == 0:
        raise typer.BadParameter(
            "use an odd number: an even number tolerates no extra failure", param_hint="--managers"
        )
    if local or init:
        swarm = operation.own_swarm(_report, start_at=listen if init else "")
    else:
        if not Path("Pulumi.yaml").exists():
            raise typer.BadParameter("this folder has no Pulumi.yaml. On a manager, add --local")
        stack = stack if is_stack_named(context) else stack_choice.choose(changes=True)
        enter_stack(stack)
        swarm = stack_swarm(stack, to_join=True)
    # The tokens must also be rotated when the SSH session closes. Under nohup, the server keeps running.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    operation.serve(swarm, operation.Options(hosts, managers or 0, 60 * minutes, listen, port), _show, _report)


def _show(lines: list[str]) -> None:
    with suppress(OSError):  # the output may have no file descriptor
        if stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
    say("\n".join(lines))
    _report("next", "on each host, run `sudo proxmox-swarm-enroll --code` and paste one of these lines")


def _report(event: str, text: str) -> None:
    with suppress(OSError):  # the terminal may be closed
        say_stderr(f"{event:<10}{' '.join(printable(text).split())}")
