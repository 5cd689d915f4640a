"""The questions of ``setup``, and their answers from a file, from the terminal or from a default."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import typer
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.settings.checks.values import IMPLAUSIBLE_MEMORY, gib
from proxmox_swarm.settings.errors import did_you_mean, key_name, show
from proxmox_swarm.settings.yaml_file import Unreadable, read_document
from proxmox_swarm.settings.yaml_values import Document, scalar

#: The prompt of each question, by its key in the answers file.
QUESTIONS = {
    "host": "Address of one of your Proxmox VE hosts",
    "fingerprint": "SHA-256 fingerprint of the host's TLS certificate",
    "user": "Proxmox VE user (used only for this setup, not stored)",
    "password": "Password",
    "totp": "TOTP code or recovery key",
    "workers": "Number of workers, in addition to the managers",
    "memory": "Memory of each worker in GiB",
    "bridge": "Proxmox VE bridge for the nodes",
    "vlan": "VLAN tag of the nodes (0 for untagged)",
    "subnet": "IPv4 subnet of the nodes, in CIDR notation",
    "gateway": "Default gateway of the nodes",
    "dhcp": "DHCP range in that subnet, which the nodes will avoid (such as 20-200, or none)",
    "firstAddress": "Last octet of the first node's IP address (the other nodes get the next addresses)",
    "dns": "Name servers for the nodes, separated by spaces",
    "image": "Cloud image: a mapping with url, sha512 and size",
}
#: The answers that are read as text, whatever type YAML infers. For example, 012345 is a valid password.
_VERBATIM = ("password", "totp")
#: The answers that may be lists.
_LIST_ANSWERS = ("dns", "dhcp")


def say(text: str) -> None:
    """Print one line of the dialog."""
    typer.echo(text)


class Answers:
    """The source of answers: the answers file, the terminal, or the defaults."""

    def __init__(self, file: Path | None) -> None:
        """Read the answers file, if there is one. Raises CommandError if it is invalid."""
        self._given: dict[str, Any] = {}
        self._interactive = file is None and sys.stdin.isatty()
        self._locations: dict[str, str] = {}
        if file is None:
            return
        try:
            document = Document(str(file), read_document(file))
            given = _read(document)
        except OSError as error:
            raise CommandError(f"{file} cannot be read: {error.strerror}") from None
        except Unreadable as error:
            raise CommandError(f"{file}, {error}") from None
        self._locations = {key: f"{file}, line {line}: " for key, (line, _) in document.entries(document.root).items()}
        if "password" in given and file.stat().st_mode & 0o077:
            raise CommandError(
                f"{file} contains a password and is readable by other users. Run `chmod 600 {file}`, then try again"
            )
        self._given = given

    def text(self, key: str, default: str | None = None, check: Callable[[str], object] = str) -> str:
        """Return an answer for which ``check`` raises no ValueError. Raises CommandError if there is no such answer."""
        while True:
            given = self._answer(key, default)
            answer = " ".join(map(str, given)) if isinstance(given, list) else str(given)
            try:
                check(answer)
            except ValueError as error:
                if not self._interactive:
                    raise CommandError(
                        f"{self._locations.get(key, '')}{key}: {show(answer)} is invalid: {error}"
                    ) from None
                typer.echo(f"Invalid answer: {error}", err=True)
            else:
                return answer

    def number(self, key: str, default: int, minimum: int = 0) -> int:
        """Return an answer that is a whole number of at least ``minimum``."""

        def check(answer: str) -> None:
            if not (answer.strip().isdecimal() and int(answer) >= minimum):
                raise ValueError(f"expected a whole number of {minimum} or more")

        return int(self.text(key, str(default), check))

    def memory(self, default: int) -> int:
        """Return the memory of each worker in whole GiB. The answer may have a unit, as in the settings."""

        def size(answer: str) -> int:
            found = gib(IMPLAUSIBLE_MEMORY, int(answer) if answer.strip().isdecimal() else answer.strip())
            if not isinstance(found, int) or found < 1:
                raise ValueError("expected a whole number of GiB, such as 8, 8G or 8192M")
            return found

        return size(self.text("memory", str(default), size))

    def given(self, key: str) -> Any:
        """Return the answer in the answers file, or None if it has none."""
        return self._given.get(key)

    def password(self, *, again: bool = False) -> str:
        """Return the password from the file, the environment or a hidden prompt. With ``again``, always prompt."""
        provided = self._given.get("password") or os.environ.get("PROXMOX_VE_PASSWORD")
        if provided and not again:
            return str(provided)
        if not self._interactive:
            raise CommandError("no password was given. Set PROXMOX_VE_PASSWORD, or add `password` to the answers file")
        return self.secret(QUESTIONS["password"])

    def code(self) -> str:
        """Return the second-factor code from a prompt, or without a terminal from the file or the environment."""
        if self._interactive:
            return str(typer.prompt(QUESTIONS["totp"]))
        provided = self._given.get("totp") or os.environ.get("PROXMOX_VE_OTP")
        if not provided:
            raise CommandError(
                "this user requires a second factor. Set PROXMOX_VE_OTP to the current code, or run "
                "`setup` in a terminal"
            )
        return str(provided)

    def secret(self, question: str) -> str:
        """Ask at the terminal without showing the input."""
        return str(typer.prompt(question, hide_input=True))

    def agree(self, question: str) -> bool:
        """Ask for confirmation. Without a terminal, the answers file counts as confirmation."""
        return typer.confirm(question, default=True) if self._interactive else True

    @property
    def person(self) -> bool:
        """Whether questions can be asked at a terminal."""
        return self._interactive

    def _answer(self, key: str, default: str | None) -> Any:
        if key in self._given:
            return self._given[key]
        if self._interactive:
            return typer.prompt(QUESTIONS[key], default=default)
        if default is None:
            raise CommandError(f"no answer was given for `{key}` ({QUESTIONS[key]}). Add it to the file for --answers")
        return default


def _read(document: Document) -> dict[str, Any]:
    """Return the answers in a file. Raises Unreadable, or a CommandError that lists every problem."""
    if document.root is not None and not isinstance(document.root, yaml.MappingNode):
        raise Unreadable(1, "expected a mapping of answers", "Write key: value, with a space after the colon.")
    given: dict[str, Any] = {}
    problems = []
    for key, (line, node) in document.entries(document.root).items():
        single = isinstance(node, yaml.ScalarNode)
        why = ""
        if key not in QUESTIONS:
            why = f"no such question. {did_you_mean(key, QUESTIONS) or 'Accepted keys: ' + ', '.join(QUESTIONS)}"
        elif single and not node.tag and scalar(node) is None:
            why = "no value. Add a value (in quotes if it starts with a special character), or remove the line"
        elif key == "image" and not isinstance(node, yaml.MappingNode):
            why = "not a mapping with url, sha512 and size"
        elif not (single or key == "image" or (key in _LIST_ANSWERS and isinstance(node, yaml.SequenceNode))):
            why = "not a single value. Put it in quotes"
        elif key in _VERBATIM and node.tag in ("", "tag:yaml.org,2002:str"):
            given[key] = node.value
        else:
            given[key] = document.value(node, (key,))
        if why:
            problems.append(f"{document.name}, line {line}: {key_name(key)}: {why}")
    problems += [problem.line("") for problem in document.problems]
    if problems:
        raise CommandError(f"{document.name} contains invalid answers", "\n".join(problems))
    return given


def ask_matching(question: str, pattern: str, description: str, default: str | None = None) -> str:
    """Ask at the terminal until the answer matches ``pattern``. ``description`` describes a valid answer."""

    def check(answer: str) -> None:
        if not re.fullmatch(pattern, answer):
            raise ValueError(f"expected {description}")

    return ask_checked(question, check, default)


def ask_checked(question: str, check: Callable[[str], None], default: str | None = None) -> str:
    """Ask at the terminal until ``check`` raises no ValueError."""

    def accepted(answer: str) -> str:
        try:
            check(answer.strip())
        except ValueError as error:
            raise typer.BadParameter(str(error)) from None
        return answer.strip()

    return str(typer.prompt(question, default, value_proc=accepted))
