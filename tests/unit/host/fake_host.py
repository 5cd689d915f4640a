"""A fake host on which the remote scripts run: a temporary root, fake programs and a log of their calls."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.host.remote.shared import commands

#: The output of a successful command, or an exit status with the output and the error output.
Response = str | tuple[int, str, str]


class FakeHost:
    """Answers every call of ``commands.run``.

    ``programs`` maps the first words of a command to a response, or to a function of the remaining words that returns
    one. The longest match is used. Any other command succeeds without output. ``commands`` logs each call.
    In both, paths are relative to the root.
    """

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root, self._monkeypatch = root, monkeypatch
        self.programs: dict[str, Response | Callable[..., Response]] = {"systemctl": self.systemctl}
        self.commands: list[str] = []
        self.enabled: set[str] = set()
        self.active: set[str] = set()
        #: Units that have hit systemd's start limit. It refuses to start them until `reset-failed` (systemd.unit(5)).
        self.limited: set[str] = set()
        self.patch(commands, subprocess=SimpleNamespace(run=self.run, DEVNULL=None))

    def patch(self, module: ModuleType, **values: object) -> None:
        for name, value in values.items():
            self._monkeypatch.setattr(module, name, value)

    def set_address(self, interface: str, address: str) -> None:
        entry = {"ifname": interface, "addr_info": [{"local": address, "prefixlen": 22}]}
        self.programs["ip"] = json.dumps([{"ifname": "lo"}, entry])

    def calls(self, *prefixes: str) -> list[str]:
        """Return the logged commands whose first words are one of the prefixes."""
        return [line for line in self.commands if any(f"{line} ".startswith(f"{prefix} ") for prefix in prefixes)]

    @property
    def verbs(self) -> list[str]:
        """The first two words of each logged command."""
        return [" ".join(line.split()[:2]) for line in self.commands]

    @property
    def unit_actions(self) -> list[str]:
        """The logged verbs of systemctl that start or stop a unit."""
        return [line.split()[1] for line in self.calls("systemctl start", "systemctl stop", "systemctl disable")]

    def run(self, argv: Sequence[str], *, env: dict[str, str], **_: Any) -> subprocess.CompletedProcess[str]:
        assert env["NEEDRESTART_SUSPEND"] and env["DEBIAN_FRONTEND"] == "noninteractive"
        words = [Path(argv[0]).name, *argv[1:]]
        self.commands.append(self._line(words))
        response = self.respond(*words)
        return subprocess.CompletedProcess(argv, *((0, response, "") if isinstance(response, str) else response))

    def _line(self, words: Sequence[str]) -> str:
        return " ".join(words).replace(f"{self.root}/", "")

    def respond(self, *words: str) -> Response:
        for length in range(len(words), 0, -1):
            if (program := self.programs.get(self._line(words[:length]))) is not None:
                return program(*words[length:]) if callable(program) else program
        return ""

    def systemctl(self, *words: str) -> Response:
        verb, *units = operands(words)
        if verb == "is-active":
            return "active\n" if units[0] in self.active else (3, "inactive\n", "")
        if verb == "is-enabled":
            return "enabled\n" if units[0] in self.enabled else (1, "disabled\n", "")
        if verb in ("enable", "disable"):
            self.enabled = self.enabled | {*units} if verb == "enable" else self.enabled - {*units}
        if verb == "start" or (verb == "enable" and "--now" in words):
            self.active |= {*units} - self.limited
        elif verb == "stop" or (verb == "disable" and "--now" in words):
            self.active -= {*units}
        elif verb == "reset-failed":
            self.limited -= {*units}
        return ""


def operands(words: Sequence[str]) -> list[str]:
    """Return the words that are not options."""
    return [word for word in words if not word.startswith("-")]
