"""Which parts of the suite passed with exactly this source, so that a run of hours can resume.

As a pytest plugin (``--fail-on-skip``) it keeps a module with a skipped test from counting as passed.
"""

from __future__ import annotations

import hashlib
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
#: In a frozen copy this is a link to the checkout's folder, which outlives the copy.
FOLDER = (ROOT / ".test-results").resolve()


def git(*words, root=ROOT):
    # The tests run as root, in a checkout that may be another user's.
    command = ["git", "-c", f"safe.directory={root}", *words]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout


def changed_files(base, root=ROOT):
    """The files that differ from a commit, including uncommitted and new ones. A renamed file counts under both names."""
    tracked = git("diff", "--name-only", "--no-renames", "-z", base, "--", root=root)
    new = git("ls-files", "--others", "--exclude-standard", "-z", root=root)
    return sorted(filter(None, (tracked + new).split("\0")))


def record_file(root=ROOT):
    """The record for the current commit and its uncommitted changes."""
    name = git("rev-parse", "--short=12", "HEAD", root=root).strip()
    if changed := changed_files("HEAD", root):
        contents = [(path, (root / path).is_file() and (root / path).read_bytes()) for path in changed]
        name += "-" + hashlib.sha256(repr(contents).encode()).hexdigest()[:12]
    return root / FOLDER.name / f"passed-{name}.txt"


def passed(record):
    return set(record.read_text().splitlines()) if record.exists() else set()


def still_passed(concerning, root=ROOT):
    """Return the parts that passed at another commit and that no change since then affects."""
    parts = set()
    for record in (root / FOLDER.name).glob(f"passed-{'?' * 12}.txt"):
        with suppress(subprocess.CalledProcessError):  # the commit is gone
            changed = changed_files(record.stem.removeprefix("passed-"), root)
            parts |= passed(record).difference(*map(concerning, changed))
    return parts


def add(record, part):
    record.parent.mkdir(exist_ok=True)
    with record.open("a") as file:
        print(part, file=file)


def log_file(record, part):
    return record.with_name(record.stem.replace("passed", "logs")) / f"{part.replace('/', '-')}.log"


def timings(record):
    """Return the seconds that each part took when it last passed, at any commit."""
    file = record.with_name("timings.txt")
    lines = file.read_text().splitlines() if file.exists() else []
    return {part: int(seconds) for seconds, part in map(str.split, lines)}


def add_timing(record, part, seconds):
    add(record.with_name("timings.txt"), f"{seconds:.0f} {part}")


def pytest_addoption(parser):
    parser.addoption("--fail-on-skip", action="store_true", help="exit with a failure if a test was skipped")


def pytest_sessionfinish(session):
    if session.config.getoption("fail_on_skip") and session.exitstatus == pytest.ExitCode.OK:
        outcomes = session.config.pluginmanager.get_plugin("terminalreporter").stats
        if outcomes.keys() & {"skipped", "xfailed"}:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
