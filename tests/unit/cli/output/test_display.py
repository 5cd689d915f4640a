"""The two displays of running steps, and the end of an interrupted command."""

import io
import re
from itertools import pairwise

import pytest
import typer

from proxmox_swarm.cli.output import display
from proxmox_swarm.common import interrupts
from proxmox_swarm.common.steps import BOARD, Board, Step, progress_line


class Terminal(io.StringIO):
    """Interprets CR, LF, cursor up and erase line (ECMA-48: CUU, EL), and ignores colours and the cursor's visibility."""

    def isatty(self):
        return True

    def rows(self):
        rows, at = [""], 0
        for part in re.findall(r"\x1b\[[\d;?]*\w|\n|\r|[^\x1b\r\n]+|\x1b", self.getvalue()):
            if part == "\n":
                at += 1
                rows += [""] * (at == len(rows))
            elif part == "\x1b[1A":
                at -= 1
            elif part == "\x1b[2K":
                rows[at] = ""
            elif not re.fullmatch(r"\r|\x1b\[([\d;]*m|\?25[hl])", part):
                rows[at] += part
        return [row for row in rows if row]


@pytest.fixture
def now():
    return [0.0]


@pytest.fixture
def board(now):
    return Board(lambda: now[0])


@pytest.fixture
def terminal(board, monkeypatch):
    for name, value in {"TERM": "xterm", "COLUMNS": "40", "LINES": "10"}.items():
        monkeypatch.setenv(name, value)
    stream = Terminal()
    with board.shown_on(display.Screen(stream)):
        yield stream


@pytest.fixture
def log(board):
    stream = io.StringIO()
    with board.shown_on(display.Lines(stream, board.clock)):
        yield stream


def test_a_terminal_shows_each_running_step_with_its_time(board, terminal, now):
    board.start(1, Step("worker-1", "booting"))
    now[0] = 30
    board.start(2, Step("web_app", "pulling"))
    now[0] = 42
    board.draw()
    assert [row.split() for row in terminal.rows()] == [
        ["worker-1", "42", "s", "booting"],
        ["web_app", "12", "s", "pulling"],
    ]
    board.end(1, "booted")
    board.draw()
    assert [row.split()[0] for row in terminal.rows()] == ["web_app"]


def test_the_table_erases_no_other_output_and_leaves_nothing(board, terminal):
    with board.phase("apply", "working"):
        for number in range(3):
            board.start(number, Step(f"node-{number}", "booting"))
            board.draw()
            with board.paused():
                print(f"line-{number}", file=terminal)
    board.draw()
    assert terminal.rows() == ["line-0", "line-1", "line-2"]


def test_nothing_is_drawn_over_a_prompt(board, terminal):
    with board.phase("up", "working"), board.paused():
        with board.paused():
            print("sure?", end="", file=terminal)
        board.draw()
        assert terminal.rows() == ["sure?"]


def test_the_table_fits_a_small_terminal(board, terminal):
    for number in range(30):
        board.start(number, Step(f"{'長' * 30}{number}", "word " * 30))
    board.draw()
    rows = terminal.rows()
    assert len(rows) < 10 and max(len(row) + row.count("長") for row in rows) <= 37
    assert str(30 - len(rows) + 1) in rows[-1]


def test_a_summary_line_is_not_padded_beyond_a_narrow_terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    assert len(progress_line("removed", "service a", 3)) < 40


@pytest.mark.parametrize("kind", ["terminal", "log"])
def test_markup_and_control_characters_from_a_service_are_not_interpreted(board, request, kind):
    stream = request.getfixturevalue(kind)
    board.start(1, Step("[red]a", ":x:\x1b]0;t\x07\x9b2J\r\n[/b]"))
    board.draw()
    [row] = stream.rows() if kind == "terminal" else stream.getvalue().splitlines()
    assert row.isprintable() and all(text in row for text in ("[red]a", ":x:", "[/b]"))


def test_a_log_gets_the_start_and_end_of_each_step(board, log, now):
    board.start(1, Step("worker-1", "booting"))
    board.start(2, Step("web_app", "pulling"))
    board.start(3, Step("worker-1", "claiming", minor=True))
    now[0] = 6
    board.end(3, "claimed")
    board.end(1, "booted")
    board.end(2, failed=True)
    assert [line.split() for line in log.getvalue().splitlines()] == [
        ["start", "worker-1:", "booting"],
        ["start", "web_app:", "pulling"],
        ["done", "worker-1:", "booted", "6", "s"],
        ["failed", "web_app:", "pulling", "6", "s"],
    ]


def test_a_log_is_never_silent_for_ten_seconds(board, log, now):
    moments = [0.0]

    def wait(seconds):
        for _ in range(int(seconds / display.FRAME)):
            now[0], before = now[0] + display.FRAME, log.tell()
            board.draw()
            moments.extend([now[0]] * (log.tell() > before))
        return log.getvalue().splitlines()[-1]

    with board.phase("up", "prod"), board.phase("refresh", "reading"):
        assert "refresh" in wait(30)
        board.start(1, Step("a-1", "booting"))
        board.start(2, Step("a-2", "booting"))
        assert "a-1, a-2: booting" in wait(30)
    assert min(gaps := [after - before for before, after in pairwise(moments)]) > 5 and max(gaps[:3] + gaps[4:]) < 10


@pytest.mark.parametrize("interrupt", [KeyboardInterrupt, interrupts.Terminated, typer.Abort])
def test_an_interrupt_prints_the_completed_steps_and_the_next_command(capsys, interrupt):
    ending = typer.Exit if interrupt is typer.Abort else interrupt
    with pytest.raises(ending), display.showing("up", "prod", lambda: "the-command"), BOARD.phase("apply", "x"):
        for node in ("a-1", "a-2"):
            for result in ("created", "booted"):
                BOARD.start(node, Step(node, "working", changes=True))
                BOARD.end(node, result)
        BOARD.start(3, Step("a-3", "booting", changes=True))
        BOARD.start(4, Step("a-4", "reading"))
        raise interrupt
    first, done, cut, last = capsys.readouterr().err.strip().splitlines()
    assert first.startswith("interrupted") and last == "next: the-command"
    assert done.split(None, 1) == ["done", "a-1, a-2: created, booted"]
    assert cut.split() == ["not", "done", "a-3:", "booting"]
    assert BOARD.display is None
