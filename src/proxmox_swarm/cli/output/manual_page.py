"""Render a page of the manual in a terminal."""

from __future__ import annotations

import re

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import Markdown, TableElement
from rich.table import Table

from proxmox_swarm.common import manual

#: A relative link: text, path of a Markdown file, section.
_LINK = re.compile(r"\[([^\]]+)\]\(([\w./-]+\.md)?(#[\w-]+)?\)")


class _Table(TableElement):
    """A table that wraps long words. Rich would truncate them, and they may be commands or settings keys."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in super().__rich_console__(console, options):
            for column in table.columns if isinstance(table, Table) else ():
                column.overflow = "fold"
            yield table


class _Page(Markdown):
    elements = {**Markdown.elements, "table_open": _Table}  # noqa: RUF012 - a class variable of Markdown


def print_page(text: str, name: str = manual.INDEX) -> None:
    """Print the Markdown of page ``name``. Each link to another page is followed by the command that shows it."""

    def with_command(link: re.Match[str]) -> str:
        if not link[2]:
            return link[1]
        target = manual.linked_page(name, link[2])
        return f"{link[1]} (`docs {target}{link[3] or ''}`)" if target else link[0]

    Console().print(_Page(_LINK.sub(with_command, text), hyperlinks=False))
