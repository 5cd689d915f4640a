"""Run a program of :mod:`proxmox_swarm.host.remote` on a host in one round trip, with JSON arguments and result."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing
from functools import cache
from importlib import resources
from types import TracebackType
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.common.outage import repeatable

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection

#: Reads the program and its arguments from stdin, so that neither appears in the host's process list. ``-I -S`` makes
#: Python start faster and ignore the packages that are installed on the host.
ARGV = (
    "python3",
    "-I",
    "-S",
    "-c",
    "import sys,json;d=json.loads(sys.stdin.buffer.readline());exec(d.pop('program'),d)",
)
CONNECT_TIMEOUT = 20.0
REMOTE = "proxmox_swarm.host.remote"
SHARED = f"{REMOTE}.shared"
_SHARED_IMPORT = re.compile(rf"{re.escape(SHARED)}(\.\w+| import \([^)]*| import .*)")
#: Lets a program import ``sources`` {module: text} as if they were installed.
IMPORTER = """
import sys
from importlib.machinery import ModuleSpec

class Importer:
    def find_spec(self, name, path, target=None):
        above = any(module.startswith(name + ".") for module in sources)
        return ModuleSpec(name, self, is_package=above) if above or name in sources else None

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        exec(compile(sources.get(module.__name__, ""), module.__name__, "exec"), vars(module))

sys.meta_path.insert(0, Importer())
"""


@cache
def definitions(name: str) -> str:
    """Return the source of a remote program as one string, including the shared modules that it imports."""
    source = resources.files(REMOTE).joinpath(f"{name}.py").read_text()
    if SHARED not in source:
        return source
    shared = {file.name.removesuffix(".py"): file for file in resources.files(SHARED).iterdir() if file.is_file()}
    sources, todo = {}, [source]
    while todo:
        imports = " ".join(_SHARED_IMPORT.findall(todo.pop()))
        for module in sorted(shared.keys() & re.findall(r"\w+", imports)):
            todo.append(text := shared.pop(module).read_text())
            sources[f"{SHARED}.{module}"] = text
    # The program is compiled separately, because `from __future__` must be its first statement.
    return f"exec({IMPORTER!r}, {{'sources': {sources!r}}})\nexec(compile({source!r}, {name!r}, 'exec'))"


def program(name: str) -> str:
    """Return the source of a remote program, followed by the lines that call its ``main``."""
    return f"{definitions(name)}\nimport json as _json\nprint(_json.dumps(main(args)), flush=True)\n"


def payload(name: str, args: dict[str, Any]) -> bytes:
    """Return the input for the remote interpreter: one line of JSON with the program and its arguments."""
    return json.dumps({"program": program(name), "args": args, "__name__": name}).encode() + b"\n"


def run_script(
    connection: Connection, name: str, args: dict[str, Any], *, what: str, timeout: float, sudo: bool = True
) -> Any:
    """Run ``remote/<name>.py`` with ``args`` and return its result.

    ``what`` describes the action for error messages. Raises CommandFailed if the program fails or the host has no
    python3, and the errors of :meth:`Connection.run`.
    """
    result = connection.run(ARGV, input=payload(name, args), sudo=sudo, timeout=timeout)
    return parse_result(connection, what, result.code, result.stdout, result.stderr)


def run_feature(
    connection: Connection, feature: str, action: str, args: Mapping[str, Any], *, what: str, timeout: float
) -> Any:
    """Run one action (``apply``, ``check``, ``remove``) of ``remote/features/<feature>.py``; see :func:`run_script`."""
    run = repeatable(run_script) if action == "check" else run_script
    return run(connection, f"features/{feature}", {**args, "action": action}, what=what, timeout=timeout)


def run_with_data(
    connection: Connection, name: str, args: dict[str, Any], data: bytes = b"", *, what: str, timeout: float
) -> tuple[Any, bytes]:
    """Run a remote program as root, like :func:`run_script`, and exchange binary data with it.

    The program can read ``data`` from stdin after its arguments, and can write data to stdout before its result.
    Returns the result and that output, without the newline between them.
    """
    result = connection.run(ARGV, input=payload(name, args) + data, sudo=True, timeout=timeout)
    value = parse_result(connection, what, result.code, result.stdout, result.stderr)
    return value, result.stdout.rstrip(b"\n").rpartition(b"\n")[0]


class RunningScript:
    """A remote program that runs in the background; see :func:`start_script`."""

    def __init__(
        self, connection: Connection, name: str, args: dict[str, Any], what: str, timeout: float, *, sudo: bool
    ) -> None:
        from proxmox_swarm.host.ssh import pool

        self._connection = connection
        self._what = what
        self._run = pool.Running(connection.target, connection.command(ARGV, sudo=sudo), payload(name, args), timeout)

    def __enter__(self) -> RunningScript:
        self._run.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._run.close()

    def end_input(self) -> None:
        """Close the program's stdin, which signals it to exit."""
        self._run.end_input()

    def result(self) -> Any:
        """Wait for the program to exit and return its result. Raises CommandFailed, CommandTimeout, Unreachable."""
        return parse_result(self._connection, self._what, *self._run.finish())


def start_script(
    connection: Connection, name: str, args: dict[str, Any], *, what: str, timeout: float, sudo: bool = False
) -> RunningScript:
    """Return a context manager that runs ``remote/<name>.py`` in the background and ends it on exit.

    The program runs as the login user unless ``sudo`` is set.
    """
    return RunningScript(connection, name, args, what, timeout, sudo=sudo)


def stream_script(connection: Connection, name: str, args: dict[str, Any], *, what: str) -> Iterator[Any]:
    """Run ``remote/<name>.py`` as root, and yield each line that it prints as a JSON list.

    The program's stdin stays open until the iterator is closed. Raises CommandFailed, Unreachable.
    """
    with closing(_lines(connection, name, args, what)) as lines:
        # The account's shell may print a greeting first.
        yield from (json.loads(line) for line in lines if line.startswith(b'["'))


def run_with_progress(
    connection: Connection, name: str, args: dict[str, Any], *, what: str, reached: Callable[[int], None]
) -> Any:
    """Run a remote program as root and return its result. ``reached`` gets the number of each line ``["done", NUMBER]``.

    There is no timeout. Raises CommandFailed, Unreachable.
    """
    line = b""
    with closing(_lines(connection, name, args, what)) as lines:
        for line in lines:
            if line.startswith(b'["done"'):
                reached(json.loads(line)[1])
    return json.loads(line)


def _lines(connection: Connection, name: str, args: dict[str, Any], what: str) -> Generator[bytes, None, None]:
    from proxmox_swarm.host.ssh import pool

    run = pool.Running(connection.target, connection.command(ARGV, sudo=True), payload(name, args), CONNECT_TIMEOUT)
    try:
        run.start()
        rest = b""
        while part := run.read():
            *lines, rest = (rest + part).split(b"\n")
            yield from lines
        code, _, stderr = run.finish()
        parse_result(connection, what, code, b"null", stderr)
    finally:
        run.close()


def parse_result(connection: Connection, what: str, code: int, stdout: bytes, stderr: bytes) -> Any:
    """Return a program's result from its exit code and output. Raises CommandFailed."""
    if code != 0:
        error = stderr.decode(errors="replace").strip()
        last = error.splitlines()[-1] if error else f"exit code {code}"
        hint = "Install python3 on the host." if code == 127 else ""
        raise CommandFailed(what, target=str(connection.target), cause=f"{last}\n{error}", hint=hint)
    return json.loads(stdout.rstrip(b"\n").rpartition(b"\n")[2])
