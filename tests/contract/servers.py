"""Real servers on loopback that Pulumi keeps a state in."""

from __future__ import annotations

import atexit
import os
import pwd
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import gobuild
from proxmox_swarm.toolchain.errors import SourceFailed

#: The password of both servers. Tests search the output for it.
SECRET = "of-the-store"
S3_KEYS = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": SECRET}


@cache
def _s3_program() -> tempfile.TemporaryDirectory[str]:
    """Build the S3 server of `rclone serve s3` (half a minute without a cache). Its folder is removed at exit."""
    program = gobuild.GoProgram("s3-server", str(Path(__file__).parent / "s3_server"), ".", ())
    folder = tempfile.TemporaryDirectory()
    atexit.register(folder.cleanup)
    try:
        gobuild.build(program, Path(folder.name), print)
    except SourceFailed as error:
        pytest.fail(f"the S3 server cannot be built: {error}")
    return folder


@contextmanager
def s3(host: str = "127.0.0.1", prefix: Sequence[str] = ()) -> Iterator[str]:
    """An S3 server, started through the command ``prefix``. Yields the backend's URL."""
    argv = [*prefix, f"{_s3_program().name}/s3-server", host]
    with subprocess.Popen(argv, env=S3_KEYS, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            address = server.stdout.readline().strip()
            yield f"s3://state?endpoint=http://{address}&use_path_style=true&region=local"
        finally:
            server.kill()


@contextmanager
def postgres() -> Iterator[str]:
    """Start the locally installed PostgreSQL. Yields the backend's URL, including the password."""
    found = [*Path("/usr/lib/postgresql").glob("*/bin"), *(Path(p).parent for p in [shutil.which("initdb")] if p)]
    if not found:
        pytest.fail("These tests need PostgreSQL's initdb and pg_ctl: `apt-get install postgresql`", pytrace=False)
    options: dict[str, object] = {}
    if os.geteuid() == 0:  # it refuses to run as root
        account = pwd.getpwnam("nobody")
        options = {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    with tempfile.TemporaryDirectory() as name:  # that account needs access to the parent folders
        folder = Path(name)

        def run(*args: str) -> None:
            subprocess.run(
                [found[0] / args[0], *args[1:]], cwd=folder, check=True, stdout=subprocess.DEVNULL, **options
            )  # type: ignore[call-overload]

        (folder / "password").write_text(SECRET)
        if options:
            for path in (folder, folder / "password"):
                os.chown(path, account.pw_uid, account.pw_gid)
        data = f"{folder}/data"
        run("initdb", "-D", data, "-U", "swarm", "-A", "scram-sha-256", "--pwfile", f"{folder}/password", "--no-sync")
        settings = f"-c listen_addresses=127.0.0.1 -p {port} -k {folder} -F"
        run("pg_ctl", "-D", data, "-o", settings, "-l", f"{folder}/log", "-w", "-t", "120", "start")
        try:
            yield f"postgres://swarm:{SECRET}@127.0.0.1:{port}/postgres?sslmode=disable"
        finally:
            run("pg_ctl", "-D", data, "-m", "immediate", "-w", "stop")
