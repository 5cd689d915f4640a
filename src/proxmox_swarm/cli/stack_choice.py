"""Choose the Pulumi stack of a command that has no ``--stack``.

Scripts rely on the lab as the default. A command therefore changes an unnamed real stack only after
confirmation, and scripts keep getting the lab whenever the lab has a stack.
"""

from __future__ import annotations

import os
import re
import sys

import typer

from proxmox_swarm.common import default_stack, hints
from proxmox_swarm.common.default_stack import VARIABLE
from proxmox_swarm.common.errors import CommandError

#: The exit status for StackNotChosen. Monitoring reads 1 and 2 as findings of `status` and `drift`.
NO_STACK = 3


class StackNotChosen(CommandError):
    """No default stack applies, so the command needs ``--stack`` or PROXMOX_SWARM_STACK."""

    def __init__(self, reason: str, stacks: list[str]) -> None:
        self.stacks = stacks
        name = stacks[0] if len(stacks) == 1 else "NAME"
        super().__init__(f"{reason}. Add `--stack {name}`, or run `export {VARIABLE}={name}`")


def choose(*, changes: bool = False, asks: bool = False, starts_lab: bool = False) -> str:
    """Return the default stack, and print it to standard error unless the lab is the only stack. Raises StackNotChosen.

    Set ``changes`` if the command can change the cluster, and ``asks`` if it asks for confirmation with the stack's name.
    Set ``starts_lab`` for an ``up`` in a script, which defaults to the lab.
    """
    if named := os.environ.get(VARIABLE):
        return named if named == hints.LAB else _announced(named, f"from {VARIABLE}")
    stacks, reason = default_stack.set_up(), "the only one that is set up"
    if not stacks:
        starts_lab = starts_lab and hints.LAB in default_stack.declared()
        stacks, reason = _selected(), "selected in Pulumi"
    if not stacks:
        return hints.LAB
    interactive = _has_terminal() and sys.stdout.isatty()
    if starts_lab or (
        default_stack.is_in_lab(hints.LAB) and (changes or not interactive or default_stack.is_lab_running())
    ):
        return _announced(hints.LAB, f"for {' or '.join(stacks)}, use --stack or {VARIABLE}")
    if len(stacks) > 1:
        raise StackNotChosen(f"several stacks are set up: {', '.join(stacks)}", stacks)
    [stack] = stacks
    if changes and not _has_terminal():
        raise StackNotChosen(f"without a terminal, stack {stack} must be selected explicitly to change it", stacks)
    if not changes or asks:
        return _announced(stack, reason)
    if not _agrees(f"Run this on stack {stack}, {reason}?"):
        raise StackNotChosen("not confirmed: nothing was changed", stacks)
    return stack


def choose_for_setup(default: str) -> str:
    """Return the stack for ``setup``: PROXMOX_SWARM_STACK, else ``default``. The lab needs no setup and is ignored."""
    named = os.environ.get(VARIABLE)
    return _announced(named, f"from {VARIABLE}") if named and named != hints.LAB else default


def choose_to_extend(default: str) -> str:
    """Return the stack for ``hosts add``: PROXMOX_SWARM_STACK, else the only real stack, else ``default``.

    Raises StackNotChosen if there are several real stacks.
    """
    stacks = default_stack.real() or _selected()
    if not stacks or os.environ.get(VARIABLE, hints.LAB) != hints.LAB:
        return choose_for_setup(default)
    if len(stacks) > 1:
        raise StackNotChosen(f"several stacks are set up: {', '.join(stacks)}", stacks)
    return _announced(stacks[0], "the only one that is set up")


def require_valid_name(stack: str) -> None:
    """Raise CommandError unless a stack of this name can be created."""
    if not re.fullmatch(r"[\w.-]+", stack, re.ASCII):
        raise CommandError(f"{stack!r} is not a valid stack name: use letters, digits, `.`, `_` and `-`")


def guess() -> str:
    """Return the stack that an interactive command would most likely choose, without printing or prompting."""
    stacks = default_stack.set_up() or _selected()
    lab_in_use = default_stack.is_in_lab(hints.LAB) and default_stack.is_lab_running()
    return os.environ.get(VARIABLE) or (stacks[0] if stacks and not lab_in_use else hints.LAB)


def _selected() -> list[str]:
    """Return the stack of a user who works with plain Pulumi and has never run ``setup``, unless the lab has a stack."""
    name = "" if default_stack.is_in_lab(hints.LAB) else default_stack.selected()
    return [] if name in ("", hints.LAB) else [name]


def _announced(stack: str, reason: str) -> str:
    typer.echo(f"stack     {stack} ({reason})", err=True)
    return stack


def _has_terminal() -> bool:
    return sys.stdin.isatty()


def _agrees(question: str) -> bool:
    # typer.confirm would write a space to standard output, which may be a backup or shell code.
    typer.echo(f"{question} [y/N]: ", err=True, nl=False)
    return sys.stdin.readline().strip().lower() in ("y", "yes")
