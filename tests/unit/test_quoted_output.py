"""Output that the docs quote must consist of strings from the source."""

from __future__ import annotations

import re
from pathlib import Path

from tests.unit.test_docs import PAGES, ROOT, in_source, relative

#: Variable values, and the separators between the parts of a line.
VALUE = re.compile(
    r"…|→|\s{2,}|[:;.,()]\s|[()]|--stack \w+|\b(?:docker-app|docker-infra)-\d\b|\bswarmpit-mgmt\b|\bpve\d+\b"
    r"|\b\d[\w.:/-]*|(?<=swarm )\w{4}\b|\b(?:running|stopped|unknown|down)\b|\b(?:manager|worker)-\d\b(?: is\b)?"
)


def quoted(page: Path) -> list[str]:
    """Return the output lines in a page's code blocks that have no language."""
    blocks = re.findall(r"^ *```(\w*)\n(.*?)^ *```", page.read_text(), re.DOTALL | re.MULTILINE)
    lines = [line.strip() for language, block in blocks if not language for line in block.splitlines()]
    return [line for line in lines if re.match(r"[A-Z ]{5,}  |error: |next: |machine +|note +", line)]


def unknown_parts(line: str) -> list[str]:
    parts = [part.strip(" :.,;") for part in VALUE.split(line + " ")]
    return [words for words in parts if not in_source(words)]


def test_quoted_output_exists_in_the_source() -> None:
    lines = [(relative(page), line) for page in PAGES for line in quoted(page)]
    assert lines, "no quoted output was found"
    assert [(page, words) for page, line in lines for words in unknown_parts(line)] == []
    assert unknown_parts("error: the moon is too bright") == ["the moon is too bright"]


def test_the_troubleshooting_page_quotes_status_output() -> None:
    assert any(line.startswith("next: ") for line in quoted(ROOT / "docs" / "troubleshooting.md"))
