"""Finding a usable Go, and building the pinned versions with it."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import gobuild, store
from proxmox_swarm.toolchain.errors import SourceFailed
from proxmox_swarm.toolchain.gobuild import GoProgram
from tests import golden

MakeProgram = Callable[..., Path]

PROGRAM = GoProgram(
    name="pulumi", module="pulumi", package="example.invalid/cmd", variables=(("a/b.Version", "v1.2.3"),), tags="x,y"
)


def go(version: str, rest: str = "") -> str:
    return f'if [ "$1" = version ]; then echo "go version go{version} linux/amd64"; exit 0; fi\n{rest}'


def test_a_missing_go_is_an_error() -> None:
    with golden.raises(SourceFailed, "PATH", "1.21"):
        gobuild.find_go()


def test_the_error_for_an_old_go_names_its_path_and_version(first_on_path: Path, program: MakeProgram) -> None:
    program(first_on_path / "go", go("1.19.8"))
    with golden.raises(SourceFailed, f"{first_on_path}/go", "1.19.8", "1.21"):
        gobuild.find_go()


def test_the_newest_go_is_used_even_outside_path(
    first_on_path: Path, empty_machine: Path, program: MakeProgram
) -> None:
    program(first_on_path / "go", go("1.21.3"))
    program(empty_machine / "usual/go1.9/bin/go", go("1.9.7"))
    newest = program(empty_machine / "usual/go1.26/bin/go", go("1.26.8"))
    program(empty_machine / "usual/go1.99/bin/go", "exit 1")
    assert gobuild.find_go() == str(newest)


def test_go_is_called_with_the_lock_and_the_version(first_on_path: Path, tmp_path: Path, program: MakeProgram) -> None:
    calls = tmp_path / "calls"
    program(
        first_on_path / "go",
        go(
            "1.26.8",
            f"""
python3 - "$@" <<'PY'
import json, os, sys
with open({str(calls)!r}, "a") as f:
    names = ("CGO_ENABLED", "GOWORK", "GOTOOLCHAIN")
    print(json.dumps([sys.argv[1:], os.getcwd(), [os.environ[name] for name in names]]), file=f)
PY
if [ "$1" = list ]; then echo a; echo b; fi
""",
        ),
    )
    lines: list[str] = []
    gobuild.build(PROGRAM, tmp_path / "target", lines.append)
    listed, built = [json.loads(line) for line in calls.read_text().splitlines()]
    flags = ["-mod=readonly", "-trimpath", "-buildvcs=false", "-tags", "x,y"]
    assert listed[0] == ["list", "-deps", *flags, "example.invalid/cmd"]
    assert built[0] == [
        *("build", "-v", *flags, "-ldflags", "-s -w -X a/b.Version=v1.2.3"),
        *("-o", str(tmp_path / "target/pulumi"), "example.invalid/cmd"),
    ]
    assert listed[1:] == built[1:] == [str(PROGRAM.folder), ["0", "off", "auto"]]
    assert len(lines) == 1


@pytest.mark.parametrize("terminal", [True, False])
def test_progress_is_one_line(first_on_path, tmp_path, program, monkeypatch, capsys, terminal) -> None:
    script = r"""
if [ "$1" = list ]; then
    echo 'go: downloading example.invalid/a v1.0.0' >&2; echo 'go: downloading example.invalid/b v1.0.0' >&2
    sleep 0.8; printf 'a\nb\nc\n'
else
    echo example.invalid/a >&2; sleep 0.8
fi
"""
    program(first_on_path / "go", go("1.26.8", script))
    monkeypatch.setattr(gobuild, "REPORT_EVERY", 0.25)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: terminal)
    lines: list[str] = []
    gobuild.build(PROGRAM, tmp_path, lines.append)
    stderr = capsys.readouterr().err
    assert len(lines) == 1
    assert "\n" not in stderr
    counts = [re.findall(r"\d+", status.rpartition("(")[0]) for status in stderr.split("\r\033[K")]
    assert (["2"] in counts and ["1", "3"] in counts) == terminal


def test_a_build_failure_quotes_the_go_error(first_on_path: Path, tmp_path: Path, program: MakeProgram) -> None:
    error = "go: example.invalid/a@v1.0.0: verifying module: checksum mismatch"
    program(first_on_path / "go", go("1.26.8", f"echo 'go: downloading x v1' >&2; echo '{error}' >&2; exit 1"))
    with pytest.raises(SourceFailed) as caught:
        gobuild.build(PROGRAM, tmp_path, lambda line: None)
    golden.check(caught.value, "go", "1", error)


def test_the_build_does_not_write_to_the_store(first_on_path: Path, tmp_path: Path, program: MakeProgram) -> None:
    program(first_on_path / "go", go("1.26.8"))
    gobuild.build(PROGRAM, tmp_path, lambda line: None)
    assert not store.root().exists()
    assert not os.path.lexists(tmp_path / "pulumi")
