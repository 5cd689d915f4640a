"""Read the stack's variables. A wrong value is reported, and never stops the backups."""

from __future__ import annotations

import fnmatch
import os
import re
import shlex
from collections.abc import Collection, Iterable

DEFAULT_TIME = "02:30"
_TIME = re.compile(r"([01]?\d|2[0-3]):([0-5]\d)(:\d\d)?")


def backup_time() -> str:
    """Return BACKUP_AT, or the default if that is not a time."""
    return os.environ["BACKUP_AT"] if _TIME.fullmatch(os.environ["BACKUP_AT"]) else DEFAULT_TIME


def schedule_error() -> str:
    """Return what is wrong with BACKUP_AT, or ""."""
    if (text := os.environ["BACKUP_AT"]) == backup_time():
        return ""
    return f"{text!r} is not a time of day such as 04:00, so the backups run at {DEFAULT_TIME} UTC"


def retention() -> list[str]:
    """Return the words of BACKUP_KEEP. Raises ValueError for a word that restic would take for a snapshot's ID."""
    words = shlex.split(os.environ["BACKUP_KEEP"])
    for index, word in enumerate(words):
        is_value = index > 0 and words[index - 1].startswith("-") and "=" not in words[index - 1]
        if not (word.startswith("-") or is_value):
            raise ValueError(f"restic ignores {word!r}. Use its options, such as --keep-within 30d")
    return words


def entries(variable: str, names: Collection[str] = ()) -> list[str]:
    """Return a list's entries, which are separated by white space or commas, and quoted as in a shell.

    A word that matches one of ``names`` as it is written stays whole, because a path may contain a comma or a quote.
    """
    whole: list[str] = []

    def take(word: re.Match[str]) -> str:
        if re.search(r"""[,'"\\]""", word[0]) and matches(names, [word[0]]):
            whole.append(word[0])
            return ""
        return word[0]

    text = re.sub(r"\S+", take, os.environ.get(variable, ""))
    lexer = shlex.shlex(text, posix=True)
    lexer.whitespace, lexer.whitespace_split, lexer.commenters = f"{lexer.whitespace},", True, ""
    try:
        parts = list(lexer)
    except ValueError:  # A quote is not closed, so it is a part of a name.
        parts = text.replace(",", " ").split()
    return [normalized(entry) for entry in (*whole, *parts) if entry]


def matches(names: Iterable[str], patterns: Collection[str]) -> bool:
    """Return whether one of the names is, or matches, one of the patterns."""
    return any(name == one or fnmatch.fnmatchcase(name, one) for name in names for one in patterns)


def normalized(name: str) -> str:
    """Return a path without repeated or trailing slashes, or a volume's name as it is."""
    return os.path.normpath(f"/{name.lstrip('/')}") if name.startswith("/") else name
