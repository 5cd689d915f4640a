from __future__ import annotations

import io
import os
import pty
import select
import sys
import termios
from pathlib import Path

import pytest

from proxmox_swarm.cli import secret_input
from proxmox_swarm.cli.secret_input import read_secret
from proxmox_swarm.common.errors import CommandError


def pipe(monkeypatch: pytest.MonkeyPatch, data: bytes) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))


@pytest.mark.parametrize(
    ("piped", "value"),
    [
        (b"pw\n", b"pw"),
        (b"pw\r\n", b"pw"),
        (b" pw ", b" pw "),
        (b"pw\n\n", b"pw\n\n"),
        (b"a\nb\n", b"a\nb\n"),
        (b"\xff\xfe\n", b"\xff\xfe\n"),
    ],
)
def test_only_a_single_line_from_a_pipe_loses_its_newline(monkeypatch, piped, value):
    pipe(monkeypatch, piped)
    assert read_secret("token") == value


def test_a_file_is_read_byte_for_byte(monkeypatch, tmp_path):
    (tmp_path / "file").write_bytes(b"pw\r\n")
    assert read_secret("token", tmp_path / "file") == b"pw\r\n"
    pipe(monkeypatch, b"pw\n")
    assert read_secret("token", Path("-")) == b"pw\n"


class Keyboard(io.StringIO):
    """A fake standard error that types the next answer at each prompt."""

    def __init__(self, master: int) -> None:
        super().__init__()
        self.master, self.answers = master, []

    def write(self, text: str) -> int:
        if text.endswith(": "):
            os.write(self.master, self.answers.pop(0))
        return super().write(text)


@pytest.fixture
def type_in(monkeypatch):
    master, slave = pty.openpty()

    def read(*answers: bytes) -> bytes:
        keyboard = Keyboard(master)
        keyboard.answers = [*answers]
        monkeypatch.setattr(sys, "stderr", keyboard)
        return read_secret("token")

    with os.fdopen(slave) as terminal:
        monkeypatch.setattr(sys, "stdin", terminal)
        monkeypatch.setattr(secret_input, "_PASTE_INTERVAL", 0.02)
        yield read
        assert termios.tcgetattr(slave)[3] & termios.ECHO
        assert not select.select([master, slave], [], [], 0)[0], "nothing is echoed, or left for the shell"
    os.close(master)


def test_the_prompt_is_hidden_and_asks_twice(type_in):
    assert type_in(b"hunter2\n", b"hunter2\n") == b"hunter2"


@pytest.mark.parametrize("answers", [(b"hunter2\n", b"hunter3\n"), (b"BEGIN\nhunter2\nEND\n",)], ids=["typo", "paste"])
def test_a_typo_and_a_pasted_key_are_refused(type_in, answers):
    with pytest.raises(CommandError) as refused:
        type_in(*answers)
    assert "hunter" not in str(refused.value)
