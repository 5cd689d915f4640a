"""Read the manual. Messages and generated files refer to a page with a command, which works without a clone."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import shipped
from proxmox_swarm.common.errors import CommandError

_PATH = re.compile(r"(?<![\w/])docs/([a-z-]+)\.md(#[\w-]+)?")
#: The name of the page that lists all other pages.
INDEX = "index"
#: Former names of pages and sections, with their present names. Files in users' projects contain the former names.
_RENAMED = {
    "commands#change-the-cluster": "commands#daily-work",
    "commands#maintain-nodes": "commands#maintain-the-cluster",
    "changing-stacks": "stacks#rename-services-and-change-networks",
    "compose#restarts-after-an-upgrade": "upgrade#restarts-after-an-upgrade",
    "compose#syntax-of-envfile": "compose#syntax-of-env-files",
    "nodes#upgrade-from-proxmox-ve-8-to-9": "upgrade#from-eb5a9b3-or-7ecccf1",
    "operations#upgrade-proxmox-swarm": "upgrade",
    "reference#declare-the-cluster": "library#declare-a-cluster",
    "shipped-stacks#add-a-ready-made-stack": "shipped-stacks#add-a-shipped-stack",
    "shipped-stacks#restore-a-volume": "backups#restore-data",
    "shipped-stacks#update-the-backup-and-dump-services": "shipped-stacks#upgrade-a-copy",
    "ssh-keys#clusters-created-by-an-earlier-version": "upgrade#from-eb5a9b3-or-7ecccf1",
    "verification#ready-made-docker-stacks-and-examples": "verification#shipped-docker-stacks-and-examples",
    "verification#results": "verification#what-has-been-verified",
    "verification#test-environment": "verification#what-has-been-verified",
}
#: Pages that took over sections of another page, under the same headings.
_SPLIT_INTO = {
    "commands": "lab-commands",
    "lab": "lab-internals",
    "performance": "benchmarks",
    "stacks": "shipped-stacks",
}


def page(name: str) -> str:
    """Return the command that shows a page (``stacks``) or a section (``shipped-stacks#traefik``), in backticks."""
    return f"`proxmox-swarm docs {name}`"


def with_references(text: str) -> str:
    """Replace each path of a manual page in ``text`` with the command that shows the page."""
    return _PATH.sub(lambda found: page(found[1] + (found[2] or "")), text)


def titles() -> dict[str, str]:
    """Return the title of each page, by page name, in the order of the index page."""
    files = _files()
    links = re.findall(r"\]\((\S+\.md)\)", files[INDEX].read_text("utf-8"))
    names = [INDEX, *(_name(files[INDEX].parent / link) for link in links)]
    return {name: next(_headings(_lines(files[name])))[2] for name in names}


def read(name: str) -> str:
    """Return the Markdown of a page or section. A page's path works as its name too. Raises CommandError."""
    file, section = _find(name)
    lines = _lines(file)
    if not section:
        return "\n".join(lines)
    (start, level, _), *later = list(_headings(lines))[_anchors(file).index(section) :]
    end = next((line for line, other, _ in later if other <= level), len(lines))
    return "\n".join(lines[start:end]).rstrip()


def linked_page(source: str, link: str) -> str | None:
    """Return the name of the page that a relative link in ``source`` leads to, or None if it leaves the manual."""
    target = (_find(source)[0].parent / link).resolve()
    return _name(target) if target.is_relative_to(_root()) else None


def _find(name: str) -> tuple[Path, str]:
    """Return the file that has a page or section now, and the section's anchor. Raises CommandError."""
    files = _files()
    by_path = {file.relative_to(_root()).with_suffix("").as_posix(): stem for stem, file in files.items()}
    path, _, section = name.partition("#")
    path = path.removeprefix("docs/").removesuffix(".md")
    stem = by_path.get(path, path)
    if renamed := _RENAMED.get(f"{stem}#{section}"):
        stem, _, section = renamed.partition("#")
    elif renamed := _RENAMED.get(stem):
        stem, _, whole_page = renamed.partition("#")
        section = section or whole_page
    if stem not in files:
        raise CommandError(f"the manual has no page {stem!r}. {_choices(stem, sorted(files))}")
    for file in files[stem], files[_SPLIT_INTO.get(stem, stem)]:
        if not section or section in _anchors(file):
            return file, section
    raise CommandError(f"page {stem} has no section {section!r}. {_choices(section, _anchors(files[stem]))}")


def _root() -> Path:
    return shipped.folder("docs").resolve()


def _files() -> dict[str, Path]:
    return {_name(file): file for file in _root().rglob("*.md")}


def _name(file: Path) -> str:
    """Return a page's name, which does not include its folder. A subfolder's README has the name of that folder."""
    if file.stem != "README":
        return file.stem
    return INDEX if file.parent == _root() else file.parent.name


def _lines(file: Path) -> list[str]:
    return file.read_text("utf-8").splitlines()


def _anchors(file: Path) -> list[str]:
    return [re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for _, _, title in _headings(_lines(file))]


def _headings(lines: list[str]) -> Iterator[tuple[int, int, str]]:
    """Yield the line index, level and text of each heading. Comments in code blocks are skipped."""
    fenced = False
    for index, line in enumerate(lines):
        fenced ^= line.lstrip().startswith("```")
        if not fenced and (found := re.fullmatch(r"(#+) +(.+)", line)):
            yield index, len(found[1]), found[2]


def _choices(name: str, choices: list[str]) -> str:
    close = difflib.get_close_matches(name, choices, n=1)
    return f"Did you mean {close[0]}?" if close else f"Choose one of {', '.join(choices)}"
