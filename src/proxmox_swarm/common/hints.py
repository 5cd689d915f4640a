"""Format commands for messages in the form that the user typed, so that they work when pasted.

The command line records how it was started in environment variables. The Pulumi program and the providers inherit
them, so their errors name the same commands.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from proxmox_swarm.common import default_stack
from proxmox_swarm.common.lab_directory import LAB as LAB
from proxmox_swarm.common.lab_directory import LAB_VARIABLE as LAB_VARIABLE

PROGRAM = "proxmox-swarm"
#: The shell words that started the program, such as ``sudo .venv/bin/proxmox-swarm``.
_TYPED = "PROXMOX_SWARM_HINT_PROGRAM"
#: Not empty if the user ran a make target.
_MAKE = "PROXMOX_SWARM_HINT_MAKE"
#: The command that repeats the current run.
_RETRY = "PROXMOX_SWARM_HINT_RETRY"
#: The Pulumi stack that the command works on.
_STACK = "PROXMOX_SWARM_HINT_STACK"
#: A quoted command that works on one Pulumi stack, and does not name it.
_WITHOUT_STACK = re.compile(
    rf"`{PROGRAM} (?![^`]*--stack)"
    r"((?:forget-host|recover|restore|run|secret|setup|shell|stacks|start|status|undrain|unlock|up|volumes)\b[^`]*)`"
)
#: How messages suggest a retry. The code that raises an error does not know which command is running.
_UP_AGAIN = "`up` again"


def record_invocation() -> None:
    """Record how the user started this process. Call this before anything changes the PATH."""
    path, *arguments = sys.argv
    if Path(path).name != PROGRAM or "--for-down" in arguments:
        return  # another of our commands started this process, and its record is inherited
    # For a program on the PATH, the shell passes the absolute path.
    found = shutil.which(PROGRAM) if Path(path).is_absolute() else None
    typed = PROGRAM if found and Path(found).resolve() == Path(path).resolve() else shlex.quote(path)
    sudo = f"/{PROGRAM} " in f"{os.environ.get('SUDO_COMMAND', '')} "
    os.environ[_TYPED] = f"sudo {typed}" if sudo else typed
    by_make = "--in-lab" in arguments or ("MAKELEVEL" in os.environ and path == f".venv/bin/{PROGRAM}")
    os.environ[_MAKE] = "1" if by_make else ""


def record_stack(stack: str) -> None:
    """Record the Pulumi stack of the command that the user typed."""
    if _TYPED in os.environ:
        os.environ[_STACK] = stack


@contextmanager
def retried_with(retry: str) -> Iterator[None]:
    """Make errors in the block, including those of child processes, suggest the command ``retry``."""
    previous = os.environ.get(_RETRY)
    os.environ[_RETRY] = retry
    try:
        yield
    except Exception as error:
        if len(error.args) == 1 and isinstance(error.args[0], str):  # the error is printed after the block has ended
            error.args = (as_typed(error.args[0]),)
        raise
    finally:
        os.environ.pop(_RETRY, None)
        if previous is not None:
            os.environ[_RETRY] = previous


def as_typed(text: str) -> str:
    """Rewrite the commands in a message into the form that the user typed.

    This affects quoted ``proxmox-swarm`` and ``lab`` commands, and the advice to run `up` again. A command that
    works on a Pulumi stack gets ``--stack``, if the stack is known.
    """
    text = _WITHOUT_STACK.sub(_with_stack, text)
    programs = {PROGRAM: program(), LAB: lab_program()}
    text = re.sub(rf"`({PROGRAM}|{LAB}) (?=[a-z])", lambda found: f"`{programs[found[1]]} ", text)
    if _UP_AGAIN in text and (retry := os.environ.get(_RETRY) or _plain_pulumi_command()):
        text = text.replace(_UP_AGAIN, f"`{retry}` again")
    return text


def program() -> str:
    """Return the shell words that run ``proxmox-swarm``, as the user typed them."""
    return os.environ.get(_TYPED) or PROGRAM


def lab_program() -> str:
    """Return the shell word that runs ``lab``. It is installed beside ``proxmox-swarm``, and calls sudo itself."""
    return re.sub(rf"{PROGRAM}(?='?$)", LAB, program().removeprefix("sudo "))


def in_lab() -> bool:
    """Return whether this process runs in ``lab exec``, which provides a complete environment."""
    folder = os.environ.get(LAB_VARIABLE)
    return folder is not None and os.environ.get("HOME") == str(Path(folder) / "home")


def in_clone() -> bool:
    """Return whether the current folder is a clone of proxmox-swarm. A project's own Makefile lacks its targets."""
    return Path("Makefile").exists() and Path("src/proxmox_swarm").is_dir()


def for_lab(word: str) -> str:
    """Return the command for the lab's ``up``, ``preview`` or ``down``: a make target or a ``proxmox-swarm`` command."""
    return f"make {word}" if _uses_make() else command(LAB, word)


def no_lab(problem: str) -> str:
    """Add a fix to an error about the lab's stack. If the project has real stacks, the user probably meant one of those."""
    stacks = default_stack.real()
    if not stacks:
        return f"{problem}. Run `{for_lab('up')}` first"
    named = " or ".join(f"`--stack {stack}`" for stack in stacks)
    return f"{problem}. For your own cluster, add {named}, or set {default_stack.VARIABLE}"


def not_up_yet(stack: str, missing: str = "cluster") -> str:
    """Return the error text for a stack that has not been deployed yet."""
    problem = f"stack {stack} has no {missing} yet"
    return no_lab(problem) if stack == LAB else f"{problem}. Run `{up(stack)}` first"


def after_rename(stack: str) -> str:
    """Return the advice for a stack whose environment file may still have its former name, with a space, or else ""."""
    home, declared = default_stack.config_home(), default_stack.declared()
    unused = [file.stem for file in home.glob("*.env") if file.stem not in declared]
    if not unused or (own := home / f"{stack}.env").exists():
        return ""
    former = unused[0] if len(unused) == 1 else "OLD"
    return (
        f"If you renamed the stack from {former}, run `{shlex.join(['mv', str(home / f'{former}.env'), str(own)])}`. "
    )


def command(stack: str, *words: str) -> str:
    """Return a ``proxmox-swarm`` command for a Pulumi stack."""
    own, dashes, other = " ".join(words).partition(" -- ")
    if dashes:  # What follows belongs to another program.
        return f"{command(stack, own)}{dashes}{other}"
    if stack == LAB:
        other_default = os.environ.get(default_stack.VARIABLE, LAB) != LAB or default_stack.set_up()
        is_named = other_default or _current_stack() not in ("", LAB)
        return " ".join([program(), *words, *(["--stack", LAB] if is_named else [])])
    prefix = f"{lab_program()} exec -- {PROGRAM}" if in_lab() else program()
    return " ".join([prefix, *words, "--stack", stack])


def up(stack: str, exclude: Sequence[str] = ()) -> str:
    """Return the ``up`` command for a Pulumi stack, with the nodes in ``exclude`` excluded."""
    if stack == LAB and _uses_make():
        return f'make up EXCLUDE="{" ".join(exclude)}"' if exclude else "make up"
    return " ".join([command(stack, "up"), *(f"--exclude {node}" for node in exclude)])


def exec_command(stack: str, *words: str) -> str:
    """Return a command that runs ``words`` in the environment of a Pulumi stack."""
    prefix = f"{lab_program()} exec" if stack == LAB or in_lab() else f"{program()} exec --stack {stack}"
    return " ".join([prefix, "--", *words])


def pulumi(stack: str, *words: str) -> str:
    """Return a command that runs ``pulumi`` on a stack."""
    return exec_command(stack, "pulumi", *words, "--stack", stack)


def _uses_make() -> bool:
    """Return whether to suggest make targets: in a clone, unless the user typed ``proxmox-swarm``."""
    return in_clone() and (_TYPED not in os.environ or bool(os.environ.get(_MAKE)))


def _with_stack(found: re.Match[str]) -> str:
    """Return a quoted command with the current stack. ``setup`` does not apply to the lab's stack."""
    stack = _current_stack()
    return found[0] if not stack or (stack, found[1]) == (LAB, "setup") else f"`{command(stack, found[1])}`"


def _current_stack() -> str:
    """Return the Pulumi stack that this process works on, or "" if unknown. Pulumi does not pass it to providers."""
    named = _stack_in(_pulumi_arguments()) or os.environ.get(_STACK) or os.environ.get("PULUMI_STACK", "")
    return named.rpartition("/")[2]


def _plain_pulumi_command() -> str:
    """Return the ``pulumi up``, ``destroy`` or ``refresh`` that the user typed to start this process, or ""."""
    arguments = [] if _TYPED in os.environ else _pulumi_arguments()
    if arguments[:1] not in (["up"], ["destroy"], ["refresh"]):
        return ""
    # Of the options, only the stack is repeated: --config may have a secret.
    stack = _stack_in(arguments)
    return f"pulumi {arguments[0]}" + (f" --stack {stack}" if stack else "")


def _pulumi_arguments() -> list[str]:
    """Return the arguments of the ``pulumi`` process that started this process, or an empty list if there is none."""
    import psutil  # most commands print no hint

    with suppress(psutil.Error):
        for parent in psutil.Process().parents():
            name, *arguments = parent.cmdline() or [""]
            if Path(name).name == "pulumi":
                return arguments
    return []


def _stack_in(arguments: Sequence[str]) -> str:
    found = re.search(r"\0(?:--stack|-s)[\0=]([\w./-]+)", "\0".join(arguments))
    return found[1] if found else ""
