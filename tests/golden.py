"""Golden messages: a test asserts the class and the names in a message, and its wording is kept in a file.

    with golden.raises(SwarmError, "shop_data", "--from"):
        move(...)
    golden.check(capsys.readouterr().err, "app-2", "/mnt/media", without=["app-1"])

The messages of a folder's unit tests are in its ``golden.txt`` and must match exactly. After rewording a message, run
``make golden`` (``UPDATE_GOLDEN=1 pytest``, with any selection of tests) and review the diff.

``UPDATE_GOLDEN=1`` accepts new wording only. It still fails if another message took the place of the recorded one, or if only
a value changed: see tests/wording.py. If that change is intended, run the test with ``UPDATE_GOLDEN=force``.
"""

from __future__ import annotations

import difflib
import fcntl
import os
import re
import tempfile
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests import wording

ROOT = Path(__file__).parents[1]
NAME = "golden.txt"
HEADER = "# Written by `make golden`; see tests/golden.py.\n"

#: Patterns for values that differ between runs and machines.
VOLATILE = [
    (re.escape(tempfile.gettempdir()) + r"/tmp\w{8}\b", "<tmp>"),
    (r"(?<![\w./-])" + re.escape(str(ROOT)) + r"(?![\w-])", "<root>"),
    (r"(127\.0\.0\.1|localhost)(:| port |', |', port=)\d{5}\b", r"\1\2<port>"),
    (r"\b\d{4}-\d\d-\d\d[ T]\d\d:\d+(?::\d+(?:\.\d+)?)?", "<time>"),
    (r"\b\d{8}T\d{6}Z", "<time>"),
    (r"(?m) {2,}\d+ s$", "  <seconds>"),
    (r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b", "<uuid>"),
    (r"\b(?=[a-z]*\d)[0-9a-z]{25}\b", "<id>"),
    (r"\bAAAAC3NzaC1lZDI1NTE5[\w+/]{48}", "<key>"),
    (r"SHA256:[\w+/]{43}", "SHA256:<fingerprint>"),
]

#: The messages of the test that is running.
_recorded: list[str] | None = None


def mentions(message: object, *names: str) -> bool:
    """Whether the message has each name as a whole: ``app-1`` is not in ``app-10``, nor ``web`` in ``shop_web``."""
    text = _text(message)
    patterns = (
        (r"(?<!\w)(?<!\w-)" if re.match(r"\w", name) else "")
        + re.escape(name)
        + (r"(?!-?\w|\.\d)" if re.search(r"\w$", name) else "")
        for name in names
    )
    return all(re.search(pattern, text) for pattern in patterns)


def check(message: object, *names: str, without: Iterable[str] = (), volatile: str = "") -> None:
    """Assert the names in a message (text, lines, a mapping or an error) and record it for the golden file.

    ``volatile`` is a pattern for a part that differs between runs, such as a random id or a duration.
    """
    __tracebackhide__ = True
    assert _recorded is not None, "golden.check works in the body of a unit test; elsewhere use golden.mentions"
    text = _text(message)
    assert text.strip(), "the message is empty"
    missing = [name for name in names if not mentions(text, name)]
    assert not missing, f"{missing} not in: {text}"
    unwanted = [name for name in without if mentions(text, name)]
    assert not unwanted, f"{unwanted} in: {text}"
    if isinstance(message, BaseException):
        text = f"{type(message).__name__}: {text}"
    _recorded.append(re.sub(volatile, "<varies>", text) if volatile else text)


def check_lines(output: str, *names: str, volatile: str = "") -> None:
    """``check`` of the lines in a long output that have all the names."""
    __tracebackhide__ = True
    lines = [line for line in output.splitlines() if mentions(line, *names)]
    assert lines, f"no line has {names}: {output}"
    check(lines, volatile=volatile)


@contextmanager
def raises(
    error: type[BaseException], *names: str, without: Iterable[str] = (), volatile: str = ""
) -> Iterator[pytest.ExceptionInfo]:
    """``pytest.raises``, then ``check`` of the error."""
    __tracebackhide__ = True
    with pytest.raises(error) as raised:
        yield raised
    check(raised.value, *names, without=without, volatile=volatile)


def check_file(path: Path, text: str) -> None:
    """Compare a whole document with a golden file of its own."""
    __tracebackhide__ = True
    if _must_write(path, "", path.read_text() if path.exists() else "", text):
        path.write_text(text)


def _text(message: object) -> str:
    if isinstance(message, Mapping):
        return "\n".join(f"{key}: {value}" for key, value in message.items())
    if isinstance(message, list | tuple):
        return "\n".join(map(_text, message))
    assert isinstance(message, str | BaseException), f"not a message: {message!r}"
    return str(message)


def updating() -> bool:
    return os.environ.get("UPDATE_GOLDEN", "") in ("1", "force")


def _must_write(path: Path, key: str, old: str, new: str) -> bool:
    """Whether to store the new text of an entry, or without a key of a file. Fails on a change that may not be stored."""
    __tracebackhide__ = True
    if old == new:
        return False
    if not updating():
        advice = "If the new text is right, run `make golden`, or this test with UPDATE_GOLDEN=1."
    elif os.environ["UPDATE_GOLDEN"] != "force" and (why := _objection(path, key, new)):
        advice = f"This is not a rewording: {why}. If it is intended, run this test with UPDATE_GOLDEN=force."
    else:
        return True
    diff = difflib.unified_diff(old.splitlines(), new.splitlines(), str(path), "this run", lineterm="")
    pytest.fail("\n".join([*diff, advice]), pytrace=False)


def _objection(path: Path, key: str, new: str) -> str:
    """Compare with the last commit of the golden file. Uncommitted entries may change freely."""
    commit, text = wording.last_committed(path)
    old = _entries(text).get(key, "") if key else text
    if not old:
        return ""
    return wording.not_a_rewording(old, new, wording.strings(path.parent, commit), wording.strings(path.parent))


def _entries(text: str) -> dict[str, str]:
    parts = re.split(r"^== (.*)\n", text, flags=re.MULTILINE)
    return {key: body.rstrip("\n") for key, body in zip(parts[1::2], parts[2::2], strict=True)}


def read(path: Path) -> dict[str, str]:
    """A golden file's entries by test."""
    if not path.exists():
        return {}
    with _locked(path):
        return _entries(path.read_text(encoding="utf-8")) if path.exists() else {}


def write(path: Path, changes: Mapping[str, str]) -> None:
    """Change some entries and keep the others. An empty entry is removed."""
    with _locked(path):
        entries = {**_entries(path.read_text(encoding="utf-8") if path.exists() else ""), **changes}
        if text := "".join(f"\n== {key}\n{body}\n" for key, body in sorted(entries.items()) if body):
            path.write_text(HEADER + text, encoding="utf-8")
        else:
            path.unlink(missing_ok=True)


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Lock the file's folder against the other workers of pytest-xdist."""
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        yield
    finally:
        os.close(folder)


def drop_stale(path: Path, keys: list[str]) -> None:
    """Fail for entries whose tests are gone, or remove them when updating."""
    if keys and not updating():
        pytest.fail(f"{path} has entries without a test: {keys}. Run `make golden`.", pytrace=False)
    if keys:
        write(path, dict.fromkeys(keys, ""))


def _key(item: pytest.Item | pytest.Collector) -> str:
    return f"{item.path.name}::{item.nodeid.partition('::')[2]}"


def _entry(messages: list[str], temporary: Path) -> str:
    blocks = []
    for text in messages:
        text = re.sub(re.escape(str(temporary)) + r"/[\w-]+", "<tmp>", text)
        for pattern, placeholder in VOLATILE:
            text = re.sub(pattern, placeholder, text)
        text = "".join(c if c.isprintable() or c == "\n" else ascii(c)[1:-1] for c in text.strip("\n"))
        blocks.append("\n".join(line.rstrip() for line in ("- " + text.replace("\n", "\n  ")).split("\n")).rstrip())
    return "\n".join(dict.fromkeys(blocks))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Compare what a test recorded with its entry, once the test's own assertions have passed."""
    global _recorded
    __tracebackhide__ = True
    messages = _recorded = []
    try:
        result = yield
    finally:
        _recorded = None
    path = item.path.with_name(NAME)
    new = _entry(messages, item.config._tmp_path_factory.getbasetemp()) if messages else ""
    if _must_write(path, _key(item), read(path).get(_key(item), ""), new):
        write(path, {_key(item): new})
    return result


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Look for stale entries here, where all tests of a module are known, whichever of them are selected."""
    report = yield
    if isinstance(collector, pytest.Module) and report.passed:
        path = collector.path.with_name(NAME)
        tests = {_key(item) for item in report.result}
        stale = [key for key in read(path) if key.startswith(_key(collector)) and key not in tests]
        if updating():
            drop_stale(path, stale)
        elif stale:
            name = "test_golden_entries_have_tests"
            report.result.append(
                pytest.Function.from_parent(collector, name=name, callobj=lambda: drop_stale(path, stale))
            )
    return report
