"""Read BACKUP_VOLUMES and BACKUP_EXCLUDE as the project's copy of the stack `backup` does, and find useless entries."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.settings.errors import did_you_mean, named
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

_ONLY = "BACKUP_VOLUMES"
#: The code with which the releases up to 0.4.0 split the lists, at white space only.
_EARLIER = (b"in $BACKUP_VOLUMES", b"os.environ[variable].split()")
_UPGRADE = "run `proxmox-swarm stacks upgrade backup`"


@dataclass(frozen=True)
class Selection:
    """The value of one of the two variables. ``is_earlier`` is True if the copy splits it at white space only."""

    stack: str
    variable: str
    value: str = field(repr=False)
    is_earlier: bool

    @staticmethod
    def of(stack: str, variable: str, value: str, scripts: Collection[bytes]) -> Selection:
        """Return the selection of the copy that has these scripts."""
        return Selection(stack, variable, value, any(code in script for script in scripts for code in _EARLIER))

    @property
    def objection(self) -> str:
        """The reason to refuse the value, or "". A path, or a set such as [a,b], may contain a comma."""
        words = re.sub(r"\[\S*?\]", "", self.value).split()
        if self.is_earlier and self.variable == _ONLY and any(re.search(r"^(?!/).*,|,/|,$", word) for word in words):
            return f"this copy of the stack does not split at commas, so the data gets no backup. Use spaces, or {_UPGRADE}"
        return ""

    def entries(self, names: Collection[str]) -> list[str]:
        """Return the entries as stacks/backup/agent/variables.py does, without the words that match as they are."""
        if self.is_earlier:
            return self.value.split()
        text = re.sub(r"""\S*[,'"\\]\S*""", lambda word: "" if _matches(names, word[0]) else word[0], self.value)
        lexer = shlex.shlex(text, posix=True)
        lexer.whitespace, lexer.whitespace_split, lexer.commenters = f"{lexer.whitespace},", True, ""
        try:
            parts = list(lexer)
        except ValueError:  # A quote is not closed, so it is a part of a name.
            parts = text.replace(",", " ").split()
        return [posixpath.normpath(f"/{part.lstrip('/')}") if part[0] == "/" else part for part in parts if part]

    def unmatched(self, services: Iterable[ServiceSpec], is_secret: Callable[[str], bool]) -> Iterator[Finding]:
        """Warn about each entry that matches nothing of these services."""
        services, is_only = list(services), self.variable == _ONLY
        names = {name for spec in services for one in mounts.of_service(spec) for name in (one.key, one.source) if name}
        names |= set() if is_only else {spec.name for spec in services}
        for entry in (entry for entry in self.entries(names) if not _matches(names, entry)):
            shown, fix = named(entry), did_you_mean(entry, [name for name in names if not is_secret(name)])
            if is_secret(self.value):
                shown, fix = "an entry", ""
            if self.is_earlier and re.search(r"""[,"']|./$""", entry):
                fix = f"This copy of the stack does not understand commas, quotes or a trailing slash: {_UPGRADE}"
            yield Finding.note(
                f"stack {self.stack}: {shown} in {self.variable} matches no declared "
                + ("volume or path, so it may back up nothing. " if is_only else "volume, path or service. ")
                + (fix or "Correct or remove the entry")
            )


def _matches(names: Iterable[str], entry: str) -> bool:
    """Return whether an entry matches one of the names, or what the templates in a name may expand to."""
    return any(
        volume_names.may_expand_to(name, entry) or fnmatchcase(re.sub(r"\{\{.*?\}\}", "1", name), entry)
        for name in names
    )
