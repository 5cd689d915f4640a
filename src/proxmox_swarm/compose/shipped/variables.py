"""Check the values that a copy of a shipped stack gets. As for the settings' ``env``, no message shows a value."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.compose import document, env_files, interpolation
from proxmox_swarm.compose.document import Refused, Table
from proxmox_swarm.compose.shipped import backup_entries, kinds
from proxmox_swarm.compose.shipped.stacks import Shipped, copied_in
from proxmox_swarm.settings.errors import Problem, did_you_mean, is_placeholder, listed


@dataclass(frozen=True)
class Checked:
    """The result for one Docker stack. It is empty unless the stack is a copy of a shipped one."""

    #: The refusal of each invalid or missing value, and the warning about each variable without an effect.
    findings: Mapping[str, Finding] = field(default_factory=dict)
    #: The lists of data to back up or leave out. Only the whole cluster shows whether their entries match anything.
    selections: tuple[backup_entries.Selection, ...] = ()


@dataclass(frozen=True)
class Given:
    """A Docker stack's variables. ``values`` has those of ``env``, and those of the ``env_files``."""

    stack: str
    values: Mapping[str, str] = field(repr=False)
    env: Collection[str] = field(repr=False)
    env_files: Sequence[Path] = ()

    def describe(self, name: str, problem: Problem) -> str:
        """Return a variable's problem as a message that says where the variable is set."""
        files = [file for file in self.env_files if name not in self.env and name in env_files.names_in(file)]
        path = (name,) if files else ("stacks", self.stack, "env", name)
        return replace(problem, path=path, file=str(files[-1]) if files else "").line("").removesuffix(".")


def examine(given: Given, files: Sequence[Path], written: Table | None, scripts: Collection[bytes]) -> Checked:
    """Check a stack's variables. ``written`` is its resolved file, or None if the reader has refused it.

    ``scripts`` are the contents of its configs.
    """
    if not given.values:
        return Checked()
    text = _text_of({*files, *(value.place.file for value in (document.scalars(written) if written else ()))})
    if not (copies := copied_in(text)):
        return Checked()
    used = {*interpolation.names_in(text)}
    findings, selections = {}, []
    for stack in copies.values():
        for name in (name for name in stack.variables if name in used):
            kind, value = stack.kind(name, given.values), given.values.get(name, "")
            why = stack.objection(name, given.values)
            if kind is kinds.ENTRIES and value and not is_placeholder(value):
                selections.append(backup_entries.Selection.of(given.stack, name, value, scripts))
                why = selections[-1].objection
            if why and not (kind.is_field and written):
                findings[name] = Finding.refusal(given.describe(name, kind.problem(why)))
    used |= {*interpolation.names_in(_text_of(given.env_files))}
    for name, problem in _unused(given, copies, text, used) if written else ():
        findings[name] = Finding.note(given.describe(name, problem))
    return Checked(findings, tuple(selections))


def _unused(given: Given, copies: Mapping[str, Shipped], text: str, used: set[str]) -> Iterator[tuple[str, Problem]]:
    """Yield the variables without an effect. Other stacks may share an env file, so only its near misses count."""
    known = {name: shipped for shipped, stack in copies.items() for name in stack.variables}
    for name in sorted(given.values.keys() - used):
        # A name without a value, as in `environment: [NAME]`, passes the variable on.
        is_passed = re.search(
            rf"""(?m)(- |[\[{{,] *|^ +|environment: )["']?{re.escape(name)}["']?:? *([,\]}}#]|$)""", text
        )
        if is_passed or name.startswith("COMPOSE_"):
            continue
        if name in known:
            hint = f"Remove it, or run `proxmox-swarm stacks upgrade {known[name]}`"
            yield name, Problem((), None, "this copy of the stack does not use the variable", "", hint)
        elif name in given.env or did_you_mean(name, known, cutoff=0.85):
            accepted = listed(sorted(used & known.keys()))
            yield name, Problem((), None, "no such variable, so it has no effect", accepted, did_you_mean(name, known))


def _text_of(files: Iterable[Path]) -> str:
    texts = []
    for file in files:
        with suppress(OSError, Refused):  # The reader reports these.
            texts.append(document.text_of(file) if file.is_file() else "")
    return "\n".join(texts)
