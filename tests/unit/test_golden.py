"""Golden files: comparison, updates and the removal of stale entries."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests import golden, wording


def test_every_entry_belongs_to_a_module() -> None:
    for path in (golden.ROOT / "tests").rglob(golden.NAME):
        golden.drop_stale(path, [key for key in golden.read(path) if not path.with_name(key.split("::")[0]).exists()])


@pytest.mark.parametrize(
    ("text", "name", "found"),
    [
        ("on app-1.", "app-1", True),
        ("on app-10", "app-1", False),
        ("on docker-app-1", "app-1", False),
        ("on app-1", "app", False),
        ("shop_web", "web", False),
        ("line 17", "line 1", False),
        ("10.0.0.1", "10.0.0", False),
        ("/tmp/x/a.yaml: line 3", "a.yaml", True),
        ("with --from NODE", "--from", True),
    ],
)
def test_mentions_matches_only_complete_names(text: str, name: str, found: bool) -> None:
    assert golden.mentions(text, name) is found


def test_a_missing_name_an_unwanted_name_and_an_empty_message_fail() -> None:
    with pytest.raises(AssertionError, match="app-2"):
        golden.check("app-1 failed", "app-2")
    with pytest.raises(AssertionError, match="app-1"):
        golden.check("app-1 failed", without=["app-1"])
    with pytest.raises(AssertionError, match="empty"):
        golden.check([])
    with pytest.raises(AssertionError, match="app-2"), golden.raises(ValueError, "app-2"):
        raise ValueError("app-1")
    with pytest.raises(KeyError), golden.raises(ValueError):
        raise KeyError


ORIGINAL, REWORDED, FULL = "is away and cannot answer", "is offline and cannot answer", "has no room for it"
#: The source before the change. It has ORIGINAL in two places, and a part of it in a third.
BEFORE = [ORIGINAL, ORIGINAL, "and cannot answer", FULL]


@pytest.mark.parametrize(
    ("new", "after", "accepted"),
    [
        pytest.param(f"n1 {REWORDED}", [REWORDED, *BEFORE[1:]], True, id="reworded in one place"),
        pytest.param("n1 is away", ["is away", *BEFORE[1:]], True, id="shortened"),
        pytest.param(f"n1 {ORIGINAL}. Start it", [*BEFORE, "Start it"], True, id="advice added"),
        pytest.param(f"n1: {ORIGINAL}.", BEFORE, True, id="punctuation"),
        pytest.param(f"n1 {FULL}", BEFORE, False, id="another refusal"),
        pytest.param("n1 is full", [*BEFORE[:3], "is full"], False, id="another refusal, itself reworded"),
        pytest.param(f"n1 {FULL}", BEFORE[1:], False, id="refusal removed, the next one fires"),
        pytest.param(f"n2 {ORIGINAL}", BEFORE, False, id="another node"),
        pytest.param("", BEFORE, False, id="no message"),
    ],
)
def test_only_a_rewording_is_accepted(new: str, after: list[str], accepted: bool) -> None:
    assert (wording.not_a_rewording(f"n1 {ORIGINAL}", new, Counter(BEFORE), Counter(after)) == "") is accepted


SAMPLE = """
import os, pytest, product
from tests import golden

@pytest.mark.parametrize("n", range(int(os.environ["ROWS"])))
def test_row(n, tmp_path):
    with golden.raises(ValueError, "127.0.0.1"):
        port = 10000 + os.getpid() % 50000
        raise ValueError(f"{os.environ['NODE']} {product.SAYS} {tmp_path}/f 127.0.0.1:{port}\\n\\n== {n}\\x1b")
"""


def test_entries_are_written_compared_and_removed(tmp_path: Path) -> None:
    (tmp_path / "product.py").write_text('SAYS = "is away now"')
    (tmp_path / "conftest.py").write_text(Path(__file__).with_name("conftest.py").read_text())
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    file = tmp_path / golden.NAME

    def run(*words: str, update: str = "", rows: int = 20, node: str = "zq1") -> tuple[int, str]:
        env = {**os.environ, "PYTHONPATH": str(golden.ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        env |= {"PYTHONDONTWRITEBYTECODE": "1", "UPDATE_GOLDEN": update, "ROWS": str(rows), "NODE": node}
        command = [sys.executable, "-m", "pytest", "-q", *words]
        done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout

    assert run(rows=1)[0] == 1
    assert not file.exists()
    assert run("-p", "xdist", "-n", "2", update="1")[0] == 0
    written = golden.read(file)
    assert len(written) == 20
    assert (
        written["test_sample.py::test_row[3]"]
        == "- ValueError: zq1 is away now <tmp>/f 127.0.0.1:<port>\n\n  == 3\\x1b"
    )

    for words in ("init", "add .", "-c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -m a"):
        subprocess.run(["git", *words.split()], cwd=tmp_path, check=True, capture_output=True)

    code, output = run(rows=19)
    assert (code, "1 failed, 19 passed" in output, "test_row[19]" in output) == (1, True, True)

    one = "test_sample.py::test_row[0]"
    assert run(one, node="zq2")[0] == 1
    code, output = run(one, node="zq2", update="1")
    assert (code, "UPDATE_GOLDEN=force" in output, golden.read(file)) == (1, True, written)

    assert run(one, node="zq2", update="force", rows=19)[0] == 0
    del written["test_sample.py::test_row[19]"]
    assert golden.read(file) == {**written, one: written[one].replace("zq1", "zq2")}

    (tmp_path / "product.py").write_text('SAYS = "is offline"')
    assert run("test_sample.py::test_row[1]", update="1")[0] == 0
    assert "is offline" in golden.read(file)["test_sample.py::test_row[1]"]
