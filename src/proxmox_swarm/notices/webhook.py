"""One webhook message for all chat services.

Slack and Mattermost read ``text``, Discord ``content`` (or ``text`` with /slack after its URL), Gotify ``title`` and
``message``, and ntfy what its template names.
"""

from __future__ import annotations

from collections.abc import Callable
from html import escape
from typing import Any
from urllib.parse import urlsplit

from proxmox_swarm.notices.notice import Notice

#: In bytes. Discord takes 2,000 characters and ntfy 4,096 bytes; this leaves room for the title and the command.
LONGEST = 1_500
LONGEST_LINE = 300
#: Between the signs that would end a block of code: nothing to be seen.
JOINER = "\u2060"
#: Gotify's default is 0, at which its app shows no notification. From 4 on it makes a sound.
GOTIFY_PRIORITY = 5


def body(notice: Notice, url: str) -> dict[str, Any] | None:
    """The message, or None if there is nothing to send."""
    if notice.good:
        return None
    # For Gotify alone: Mattermost's `priority` is an object, so a number would make the message invalid.
    is_gotify = urlsplit(url).path.rstrip("/").endswith("/message")
    return {
        **({"priority": GOTIFY_PRIORITY} if is_gotify else {}),
        "text": _with_block(notice, _for_slack),
        "content": _with_block(notice, _unfenced),
        "allowed_mentions": {"parse": []},
        "title": notice.title,
        "message": f"{_short(notice.text, str)}\n{notice.action}".lstrip(),
    }


def _with_block(notice: Notice, written: Callable[[str], str]) -> str:
    """Put the details in a code block, which disables mentions, links and formatting."""
    details = _short(notice.text, written)
    block = f"```\n{details}\n```\n" if details else ""
    return f"{written(notice.title)}\n{block}{written(notice.action)}"


def _short(text: str, written: Callable[[str], str]) -> str:
    """As many lines as fit."""
    lines: list[str] = []
    for line in text.splitlines():
        shown = "".join(sign for sign in line if sign.isprintable() or sign == "\t")
        new = written(shown if len(shown) <= LONGEST_LINE else f"{shown[:LONGEST_LINE]}…")
        if len("\n".join([*lines, new]).encode()) > LONGEST:
            return "\n".join([*lines, "…"])
        lines.append(new)
    return "\n".join(lines)


def _unfenced(text: str) -> str:
    return text.replace("``", f"`{JOINER}`")


def _for_slack(text: str) -> str:
    """Slack asks for these three signs to be escaped, and for no others."""
    return escape(_unfenced(text), quote=False)
