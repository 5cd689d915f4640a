"""Compare a project's copies of shipped stacks with this release, and merge the release's changes into them.

The base of a merge is the recorded version of the copy or, without a record, the released version that is closest to it.
"""

from __future__ import annotations

import difflib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from proxmox_swarm.common import manual, shipped
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.project.catalog import files
from proxmox_swarm.project.catalog.needs import shipped_stacks

#: The earlier texts of each shipped file, newest first. tests/unit/stacks/test_earlier_versions.py writes it.
EARLIER = Path(__file__).with_name("earlier.json")


@dataclass(frozen=True)
class FileChange:
    """The change to one file, relative to ``stacks/``. With a ``conflict``, ``new`` has both sides between markers."""

    file: Path
    old: str
    new: str
    is_edited: bool = False
    conflict: bool = False

    @property
    def diff(self) -> str:
        """The change as a unified diff."""
        name = f"stacks/{self.file}"
        return "\n".join(difflib.unified_diff(self.old.splitlines(), self.new.splitlines(), name, name, lineterm=""))


def copies(project: Path) -> list[str]:
    """Return the shipped stacks that the project has a copy of. The user's own stack may have the same name."""
    found = []
    for name in shipped_stacks():
        file = Path(name, files.COMPOSE)
        if (text := _read(project, file)) and max(_similarity(text, one) for one in _versions(file)) > 0.5:
            found.append(name)
    return found


def examine(project: Path) -> Iterator[Finding]:
    """Yield a warning for each known fault in the project's copies."""
    for name in copies(project):
        for problem in _faults(name, _read(project, Path(name, files.COMPOSE))):
            yield Finding(f"stacks/{name}", problem, f"`proxmox-swarm stacks upgrade {name}`", warning=True)


def _faults(name: str, text: str) -> list[str]:
    return [
        one.problem
        for one in shipped_stacks()[name].faults
        if one.contains in text and not (one.lacks and one.lacks in text)
    ]


def changes(project: Path, name: str) -> Iterator[FileChange]:
    """Yield the changes that bring a copy up to date. Raises CommandError."""
    for file in files.of_stack(name, shipped_stacks()[name].files):
        own, versions = _read(project, file), _versions(file)
        if not (project / "stacks" / file).exists():
            if "" in _earlier().get(str(file), ()):  # Otherwise every release had it, and the user has deleted it.
                yield FileChange(file, "", versions[0])
            continue
        text = own.replace("\r\n", "\n")
        recorded = [one for one in versions if files.digest(one.encode()) == files.origins(project).get(str(file))]
        outdated = versions[2:] if file.name == files.COMPOSE and _faults(name, text) else []
        base = min(recorded or outdated or versions, key=lambda version: _distance(text, version))
        if base not in versions[:2]:
            new, conflict = (versions[0], False) if base == text else _merge(file, text, base, versions[0])
            if new != text:
                yield FileChange(file, own, new if text == own else new.replace("\n", "\r\n"), base != text, conflict)


@cache
def _earlier() -> dict[str, list[str]]:
    return dict(json.loads(EARLIER.read_text("utf-8")))


def _versions(file: Path) -> list[str]:
    """Return each version of a file, newest first: as ``stacks add`` writes it, and as the repository has it."""
    texts = [(shipped.folder("stacks") / file).read_text("utf-8"), *_earlier().get(str(file), ())]
    return [form for text in texts if text for form in (manual.with_references(text), text)]


def _read(project: Path, file: Path) -> str:
    try:
        return (project / "stacks" / file).read_bytes().decode(errors="surrogateescape")
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except OSError as error:
        raise CommandError(f"stacks/{file} cannot be read: {error.strerror}") from None


def _distance(text: str, other: str) -> int:
    """Return the number of lines that only one of the texts has."""
    ours, theirs = text.splitlines(), other.splitlines()
    blocks = difflib.SequenceMatcher(None, ours, theirs, autojunk=False).get_matching_blocks()
    return len(ours) + len(theirs) - 2 * sum(block.size for block in blocks)


def _similarity(text: str, version: str) -> float:
    """Return the share of a version's lines that the text has."""
    lines = {*map(str.strip, version.splitlines())}
    return len(lines & {*map(str.strip, text.splitlines())}) / len(lines)


def _merge(file: Path, own: str, base: str, new: str) -> tuple[str, bool]:
    sides = {"yours": own, "original": base, "shipped": new}
    with tempfile.TemporaryDirectory() as folder:
        for side, text in sides.items():
            Path(folder, side).write_bytes(text.encode(errors="surrogateescape"))
        try:
            done = subprocess.run(
                ["git", "merge-file", "-p", "--diff3", *sides], cwd=folder, capture_output=True, check=False
            )
        except FileNotFoundError:
            raise CommandError(f"stacks/{file} has edits, and merging them needs Git. Install git") from None
    if not 0 <= done.returncode < 128:  # Otherwise it is the number of conflicts.
        raise CommandError(f"stacks/{file} cannot be merged", done.stderr.decode(errors="replace"))
    return done.stdout.decode(errors="surrogateescape"), done.returncode > 0
