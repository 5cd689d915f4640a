"""Parse docs/tutorial.md, and compare the output on that page with actual output."""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs" / "tutorial.md"
#: The start of the one block that the tests skip. They install a wheel of this checkout instead.
INSTALLATION = "uv tool install "


@dataclass(frozen=True)
class Command:
    """A command on the page, and the output below it."""

    line: str
    output: str


@dataclass(frozen=True)
class Edit:
    """A file to write, or a change to it if ``old`` is not None."""

    path: str
    old: str | None
    new: str

    def apply(self, project: Path) -> None:
        file = project / self.path
        if self.old is None:
            file.write_text(self.new)
        else:
            assert file.read_text().count(self.old) == 1, self
            file.write_text(file.read_text().replace(self.old, self.new))


def steps(text: str | None = None) -> dict[int, list[Command | Edit]]:
    """Return the actions of each numbered step. Fails for a code block that a reader would use and the test would not."""
    found: dict[int, list[Command | Edit]] = {}
    for section in re.split(r"(?m)^## ", text or PAGE.read_text()):
        prose, *parts = re.split(r"(?ms)^```(\w*)\n(.*?)^```$", section)
        assert not any(re.search(r"```|~~~|(?m:^ {4}|^\$ )", part) for part in [prose, *parts[2::3]]), section
        if not (heading := re.match(r"(\d+)\. ", section)):
            assert not parts, f"a code block outside of the numbered steps: {parts[1]}"
            continue
        assert int(heading[1]) == len(found) + 1, heading[0]
        blocks = zip([prose, *parts[2::3]], parts[0::3], parts[1::3], strict=False)
        found[int(heading[1])] = [action for block in blocks for action in _actions(*block)]
    return found


def _actions(before: str, language: str, body: str) -> list[Command] | list[Edit]:
    """Return the actions of a code block. The paragraph before a file's block names the file."""
    if body.startswith(INSTALLATION) and body.count("\n") == 1:
        return []
    if language == "console":
        start, *commands = re.split(r"(?m)^\$ ", body)
        assert not start, body
        return [Command(*command.split("\n", 1)) for command in commands]
    paths = re.findall(r"`\./(stacks/[\w/]+(?:\.\w+|/Dockerfile))`", before.strip().rpartition("\n")[2])
    assert language in ("python", "yaml", "dockerfile", "gitignore", "diff") and len(paths) == 1, (
        f"neither commands nor a file: {body}"
    )
    if language != "diff":
        return [Edit(paths[0], None, body)]
    old, new = ("".join(line[1:] for line in body.splitlines(True) if line[0] != other) for other in "+-")
    return [Edit(paths[0], old, new)]


def first_difference(shown: str, actual: str) -> str | None:
    """Return the first line of ``shown`` that ``actual`` does not have in that place, or None if the two match.

    A line `...` stands for any lines, and `...` within a line for any text. Spacing may differ, and so may
    the order of consecutive `stack` lines, because Docker stacks are deployed in parallel.
    """
    text, pattern = "".join(f"{line}\n" for line in _lines(actual)), ""
    for line in _lines(shown):
        pattern += r"(?:.*\n)*?" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + r"\n"
        if not re.match(pattern, text):
            return line
    return None if re.fullmatch(pattern, text) else "the end of the output"


def _lines(text: str) -> list[str]:
    lines = [" ".join(line.split()) for line in text.splitlines() if line.strip()]
    runs = groupby(lines, lambda line: line.startswith("stack "))
    return [line for parallel, run in runs for line in (sorted(run) if parallel else run)]
