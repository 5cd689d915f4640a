"""Remove control characters from text. What a node, a container or a file says must not control the terminal."""

from __future__ import annotations

import re
from collections.abc import Callable

_CONTROL_IN_LOG = re.compile(r"(?!\x1b\[[0-9;]*m)[\x00-\x08\x0a-\x1f\x7f-\x9f]")


def printable(text: str, *, keep: str = "\n\t", replacement: str | Callable[[str], str] = " ") -> str:
    """Replace each character that is neither printable nor in ``keep``, with a text or with a function's result."""
    replace = replacement if callable(replacement) else lambda _: replacement
    return "".join(char if char.isprintable() or char in keep else replace(char) for char in text)


def printable_log_line(line: str) -> str:
    """Escape a log line's control codes. Tabs, colors and Unicode formatting, as in emoji, stay as they were logged."""
    return _CONTROL_IN_LOG.sub(lambda found: f"\\x{ord(found[0]):02x}", line)
