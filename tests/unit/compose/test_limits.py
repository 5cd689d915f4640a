"""The limits of a stack: beyond them it is refused quickly, below them the work is linear."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from proxmox_swarm.compose import document
from proxmox_swarm.compose.limits import MAX_CHAIN, MAX_FILES, MAX_SERVICES
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project

#: Prints the CPU seconds of reading, without those of the imports, then the error. It has 1 GB and no Docker CLI.
READ = """
import resource, time
from pathlib import Path
resource.setrlimit(resource.RLIMIT_AS, (10**9, 10**9))
resource.setrlimit(resource.RLIMIT_CPU, (10, 10))
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.compose.compose import read_declared
stack = Stack.model_validate({"file": "compose.yaml", "envFile": "vars.env"})
start = time.process_time()
try:
    read_declared({"shop": stack}, Path.cwd(), Path("/bin/true"))
except StackUnreadable as error:
    print(time.process_time() - start, error)
"""


def services(count: int, body: Callable[[int], str]) -> str:
    return "services:\n" + "".join(f"  s{number}: {{{body(number)}}}\n" for number in range(count))


def extending(count: int) -> str:
    return services(count, lambda _: "extends: {file: base.yaml, service: s0}")


OVER_LIMIT: dict[str, tuple[Callable[[], dict[str, str]], str]] = {
    "size": (lambda: {"compose.yaml": "#" * 50_000_000}, "2 MiB"),
    "nesting": (lambda: {"compose.yaml": "a: " + "[" * 5000 + "]" * 5000}, "64"),
    "aliased text": (lambda: {"compose.yaml": f"x-a: &a {'x' * 100_000}\nx-b: [{'*a,' * 50_000}]"}, "8 MiB"),
    "services": (lambda: {"compose.yaml": services(MAX_SERVICES + 1, lambda _: "image: a")}, "5,000"),
    "extended values": (
        lambda: {"compose.yaml": extending(1000), "base.yaml": services(1, lambda _: f"command: [{'a,' * 20_000}]")},
        "200,000",
    ),
    "extended text": (
        lambda: {"compose.yaml": extending(1000), "base.yaml": services(1, lambda _: f"image: {'a' * 100_000}")},
        "8 MiB",
    ),
    "chain of extends": (lambda: {"compose.yaml": services(3000, lambda n: f"extends: s{n + 1}")}, str(MAX_CHAIN)),
    "chain of includes": (
        lambda: {"compose.yaml": "include: [0.yaml]"} | {f"{n}.yaml": f"include: [{n + 1}.yaml]" for n in range(30)},
        str(MAX_CHAIN),
    ),
    "files": (
        lambda: (
            {"compose.yaml": f"include: [{', '.join(f'{n}.yaml' for n in range(MAX_FILES))}]"}
            | {f"{n}.yaml": "{}" for n in range(MAX_FILES)}
        ),
        str(MAX_FILES),
    ),
    "port ranges": (lambda: {"compose.yaml": services(100, lambda _: "image: a, ports: [1-65535]")}, "200,000"),
    **{
        f"port range {ports}": (
            lambda ports=ports: {
                "compose.yaml": services(30, lambda _: f"image: a, ports: [{ports}]"),
                "vars.env": "R=1-65000",
            },
            "200,000",
        )
        for ports in ("'1-65000:80'", "'${R}:${R}'", "'[::1]:01-065000:80/udp'", "{target: 80, published: $R}")
    },
    "extended port range": (
        lambda: {"compose.yaml": extending(30), "base.yaml": services(1, lambda _: "image: a, ports: ['1-65000:80']")},
        "200,000",
    ),
    "env_file": (
        lambda: {"compose.yaml": services(1000, lambda _: "image: a, env_file: a.env"), "a.env": "A=" + "x" * 60_000},
        "8 MiB",
    ),
    "variables": (
        lambda: {"compose.yaml": services(1, lambda _: f"image: {'$A' * 50_000}"), "vars.env": "A=" + "x" * 100_000},
        "8 MiB",
    ),
    "doubling in envFile": (lambda: {"compose.yaml": "{}", "vars.env": "A=x\n" + "A=$A$A\n" * 100}, "128 KiB"),
    "nesting in envFile": (lambda: {"compose.yaml": "{}", "vars.env": "A=" + "${B:-" * 20_000 + "}" * 20_000}, "16"),
}


@pytest.mark.parametrize("case", OVER_LIMIT)
def test_beyond_a_limit_a_stack_is_refused_within_two_seconds(project: Project, case: str) -> None:
    files, limit = OVER_LIMIT[case]
    for name, text in {"vars.env": "", **files()}.items():
        project.put(name, text)
    done = subprocess.run([sys.executable, "-c", READ], cwd=project.folder, capture_output=True, text=True, check=True)
    seconds, _, error = done.stdout.partition(" ")
    assert golden.mentions(error.replace(str(project.folder), ""), limit)
    assert float(seconds) < 2, seconds


def test_an_extended_file_is_read_once(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    read, files = document.read, []

    def counting(file: Path, *more: document.Refuse) -> document.Table:
        files.append(file.name)
        return read(file, *more)

    monkeypatch.setattr(document, "read", counting)
    project.put("stacks/shop/base.yaml", services(1, lambda _: "image: a"))
    assert len(project.read(extending(20)).services) == 20
    assert files == ["compose.yaml", "base.yaml"]


@pytest.mark.parametrize("value", ["1" * 100_000 + "x", "'" + "${a-" * 25_000 + "'"], ids=["digits", "open variables"])
def test_a_long_value_takes_linear_time(project: Project, value: str) -> None:
    start = time.process_time()
    with suppress(StackUnreadable):
        project.read(f"services: {{web: {{image: a, environment: {{A: {value}}}}}}}")
    assert time.process_time() - start < 2
