"""How `logs` prints, and how it ends."""

import signal
import subprocess
import sys
from contextlib import nullcontext

import pytest

from proxmox_swarm.cli.output import log_lines
from proxmox_swarm.swarm.services.logs import Line, Notice

LINE = Line(0, "shop_web", "2", "a", "\x1b[31m[red]\x1b]0;title\x07\r")
WAITS = """
import queue
from proxmox_swarm.cli.output.streaming import until_stopped
import signal
signal.signal(signal.SIGINT, signal.default_int_handler)
with until_stopped():
    print("first", flush=True)
    queue.Queue().get()
"""


@pytest.fixture(autouse=True)
def no_signals(monkeypatch):
    monkeypatch.setattr(log_lines, "until_stopped", nullcontext)


@pytest.mark.parametrize(("events", "code"), [([], 0), ([LINE, Notice("b", "off")], 0), ([Notice("b", "off")], 1)])
def test_a_pipe_gets_the_log_lines_unchanged(capsys, events, code):
    assert log_lines.print_logs(events, timestamps=False) == code
    assert capsys.readouterr().out == (f"shop_web.2@a | {LINE.text}\n" if LINE in events else "")


def test_a_terminal_gets_colors_and_no_other_control_characters(capsys, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    log_lines.print_logs([LINE], timestamps=False)
    assert capsys.readouterr().out.endswith(" \x1b[31m[red]\\x1b]0;title\\x07\\x0d\x1b[0m\n")


@pytest.mark.parametrize(("stop", "code"), [("close", 0), ("interrupt", 130)])
def test_a_waiting_command_ends_silently(stop, code):
    with subprocess.Popen([sys.executable, "-c", WAITS], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            process.stdout.close() if stop == "close" else process.send_signal(signal.SIGINT)
            assert (process.wait(20), process.stderr.read()) == (code, b"")
        finally:
            process.kill()
