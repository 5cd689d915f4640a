"""A secret's content as the text that Pulumi keeps: itself, or base64 behind a mark where it is no text."""

from __future__ import annotations

import base64

#: No text that people write begins with it.
_MARK = "\0base64,"


def of_bytes(data: bytes) -> str:
    """The text for a content."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        text = _MARK
    return _MARK + base64.b64encode(data).decode() if text.startswith(_MARK) else text


def to_base64(text: str) -> str:
    """The content of such a text, as the engine takes it."""
    return text.removeprefix(_MARK) if text.startswith(_MARK) else base64.b64encode(text.encode()).decode()
