"""``lab host``: bare hosts, which the lab's Proxmox VE API does not know."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.lab.control import ControlError, NotRunningError
from proxmox_swarm.lab.lab import BARE_USER, Lab

app = typer.Typer(no_args_is_help=True, help="Add bare hosts, switch them on and off, and change their addresses.")

Name = Annotated[str, typer.Argument(help="The host's name. The lab's DNS has it as NAME.lab.")]
Disk = Annotated[Path | None, typer.Option(exists=True, dir_okay=False, help="A disk image to plug in for this boot.")]


@contextmanager
def _reported() -> Iterator[None]:
    try:
        yield
    except (NotRunningError, ControlError, TimeoutError) as error:
        print(f"lab: {error}", file=sys.stderr)
        raise typer.Exit(1) from error


@app.command()
def add(
    name: Name,
    address: Annotated[str, typer.Argument(help="A free address in 192.168.4.0/24.")],
    user: Annotated[str, typer.Option(help="The account that the lab's SSH key logs in to.")] = BARE_USER,
    disk: Disk = None,
) -> None:
    """Create a host with Docker Engine and switch it on. Prints its SSH host key."""
    with _reported():
        print(Lab().bare_hosts.add(name, address, user=user, disk=disk)["hostKey"])


@app.command()
def start(
    name: Name,
    address: Annotated[str | None, typer.Option(help="A new address. The host's DNS name follows it.")] = None,
    disk: Disk = None,
) -> None:
    """Switch a host on."""
    with _reported():
        Lab().bare_hosts.start(name, address=address, disk=disk)


@app.command()
def stop(name: Name, cut: Annotated[bool, typer.Option("--cut", help="Cut the power instead.")] = False) -> None:
    """Shut a host down."""
    with _reported():
        Lab().bare_hosts.stop(name, cut=cut)


@app.command()
def remove(name: Name) -> None:
    """Delete a host and its disk."""
    with _reported():
        Lab().bare_hosts.remove(name)
