"""Build one webhook message that works with all supported chat services.

Slack and Mattermost read ``text``, Discord reads ``content`` (or ``text`` if its URL ends in /slack), Gotify reads
``title`` and ``message``, and ntfy reads the fields in its template.
"""

from __future__ import annotations

from collections.abc import Callable
from html import escape
from typing import Any
from urllib.parse import urlsplit

from proxmox_swarm.common.text import printable
from proxmox_swarm.notices.notice import Notice

#: The limit for the details. Discord accepts 2,000 characters and ntfy 4,096 bytes, including the title and the command.
MAX_BYTES = 1_500
MAX_LINE_LENGTH = 300
#: An invisible character that is inserted between backticks, so that they cannot close a code block.
JOINER = "\u2060"
#: Gotify's app shows no notification at the default priority 0. From priority 4, it also makes a sound.
GOTIFY_PRIORITY = 5


def body(notice: Notice, url: str) -> dict[str, Any] | None:
    """Return the request body, or None if there is nothing to send."""
    if notice.good:
        return None
    # Only Gotify gets a priority. Mattermost's `priority` is an object, so a number would make the message invalid.
    is_gotify = urlsplit(url).path.rstrip("/").endswith("/message")
    return {
        **({"priority": GOTIFY_PRIORITY} if is_gotify else {}),
        "text": _with_block(notice, _for_slack),
        "content": _with_block(notice, _break_fences),
        "allowed_mentions": {"parse": []},
        "title": notice.title,
        "message": f"{_truncate(notice.text, str)}\n{notice.action}".lstrip(),
    }


def _with_block(notice: Notice, escape_text: Callable[[str], str]) -> str:
    """Put the details in a code block, which disables mentions, links and formatting."""
    details = _truncate(notice.text, escape_text)
    block = f"```\n{details}\n```\n" if details else ""
    return f"{escape_text(notice.title)}\n{block}{escape_text(notice.action)}"


def _truncate(text: str, escape_text: Callable[[str], str]) -> str:
    """Return as many escaped lines of the text as fit into the size limit."""
    lines: list[str] = []
    for line in text.splitlines():
        shown = printable(line, keep="\t", replacement="")
        new = escape_text(shown if len(shown) <= MAX_LINE_LENGTH else f"{shown[:MAX_LINE_LENGTH]}…")
        if len("\n".join([*lines, new]).encode()) > MAX_BYTES:
            return "\n".join([*lines, "…"])
        lines.append(new)
    return "\n".join(lines)


def _break_fences(text: str) -> str:
    return text.replace("``", f"`{JOINER}`")


def _for_slack(text: str) -> str:
    """Escape ``&``, ``<`` and ``>``. Slack requires escaping exactly these three characters."""
    return escape(_break_fences(text), quote=False)
