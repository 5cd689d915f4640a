"""Distinguish a reworded message from a different one, so regenerating a golden file cannot hide a change of behaviour.

A message is identified by the strings in the source that it is built from. A rewording takes such a string out of the source
or puts a new one in. If the message changed and its strings did not, other code produced it or a value is different.
"""

from __future__ import annotations

import ast
import os
import re
import shutil
from collections import Counter
from functools import cache
from pathlib import Path
from subprocess import run

# Taken at import: git runs while a test's patches of the environment are still in place.
GIT, ENVIRONMENT = shutil.which("git") or "git", dict(os.environ)


def not_a_rewording(old: str, new: str, before: Counter[str], after: Counter[str]) -> str:
    """Why the change of the source's strings does not explain the change of a message; empty if it does."""
    if re.findall(r"\w+", old) == re.findall(r"\w+", new):
        return ""
    lost = [part for part, times in _parts(old, before).items() if times > new.count(part)]
    gained = [part for part, times in _parts(new, after).items() if times > old.count(part)]
    if kept := [part for part in lost if _is_phrase(part) and after[part] >= before[part]]:
        return f"the source still says {kept[0]!r}, but this test no longer gets it"
    if any(after[part] > before[part] for part in gained):
        return ""
    if known := [part for part in gained if _is_phrase(part) and part not in old]:
        return f"{known[0]!r} is not new in the source, but is new to this test"
    return "" if any(after[part] < before[part] for part in lost) else "none of its strings changed in the source"


def _is_phrase(part: str) -> bool:
    """Fewer words may be in a message by chance."""
    return len(re.findall(r"[A-Za-z']+", part)) >= 3


def _parts(message: str, strings: Counter[str]) -> dict[str, int]:
    """The strings that a message is built from, and how often. A string inside a longer one does not count."""
    found = {}
    for part in sorted((part for part in strings if part in message), key=len, reverse=True):
        whole = r"(?<!\w)" * part[0].isalnum() + re.escape(part) + r"(?!\w)" * part[-1].isalnum()
        message, times = re.subn(whole, "\0", message)
        if times:
            found[part] = times
    return found


def constants(tree: ast.AST) -> list[ast.Constant]:
    """The strings in some code, without docstrings; of an f-string, the parts between its values."""
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    found = (node for node in ast.walk(tree) if isinstance(node, ast.Constant))
    return [node for node in found if isinstance(node.value, str) and node not in docstrings]


@cache
def _lines(code: str) -> list[str]:
    try:
        tree = ast.parse(code)
    except SyntaxError:  # git shows a symbolic link as its target path
        return []
    lines = (line.strip(" .,:;") for node in constants(tree) for line in str(node.value).splitlines())
    return [line for line in lines if re.search("[A-Za-z]{2}", line)]


def _git(folder: Path, *words: str) -> str:
    """Return git's output, which is empty outside a checkout."""
    return run([GIT, *words], cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, check=False).stdout


@cache
def last_committed(path: Path) -> tuple[str, str]:
    """The last commit that changed a file, and the file's text there."""
    commit = _git(path.parent, "log", "-1", "--format=%H", "--", path.name).strip()
    return commit, _git(path.parent, "show", f"{commit}:./{path.name}") if commit else ""


@cache
def strings(folder: Path, commit: str = "") -> Counter[str]:
    """How often each string is in the Python code outside tests/: at a commit, or now in the checkout of a folder."""
    root = Path(_git(folder, "rev-parse", "--show-toplevel").strip())
    source = ("--", "*.py", ":!tests")
    names = set(_git(root, "ls-files", "--cached", "--others", "--exclude-standard", *source).splitlines())
    code = {
        name: (root / name).read_text() for name in names if (root / name).is_file() and not (root / name).is_symlink()
    }
    if commit:
        changed = _git(root, "diff", "--name-only", "--no-renames", commit, *source).splitlines()
        changed += _git(root, "ls-files", "--others", "--exclude-standard", *source).splitlines()
        code |= {name: _git(root, "show", f"{commit}:{name}") for name in changed}
    return Counter(line for text in code.values() for line in _lines(text))
