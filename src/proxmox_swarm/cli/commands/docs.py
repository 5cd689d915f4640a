"""The ``docs`` command, which shows the manual."""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from proxmox_swarm.cli.options import say
from proxmox_swarm.common import manual

app = typer.Typer()


@app.command()
def docs(
    page: Annotated[
        str,
        typer.Argument(
            metavar="[PAGE]",
            help="A page, such as stacks, or a section, such as shipped-stacks#traefik.",
            autocompletion=lambda: list(manual.titles()),
        ),
    ] = "",
) -> None:
    """Show a page of the manual, or list the pages."""
    if not page:
        titles = manual.titles()
        width = max(map(len, titles))
        for name, title in titles.items():
            say(f"{name:{width}}  {title}")
    elif sys.stdout.isatty():
        from proxmox_swarm.cli.output.manual_page import print_page  # slow to import

        print_page(manual.read(page), page)
    else:
        say(manual.read(page))
