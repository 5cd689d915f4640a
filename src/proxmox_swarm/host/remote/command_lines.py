"""Run the command in ``args["argv"]``, and print each line of its output as a JSON list: ``[STREAM, LINE]``.

The streams are ``out`` and ``err``. The last list is ``["exit", STATUS]``. The command's stdin closes with the connection.
With ``args["fills"]``, a directory, it also closes when that directory is needed for something else.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

from proxmox_swarm.host.remote.shared import claims


def main(args: dict[str, Any]) -> None:
    """Run the command; see the module docstring."""
    lock = threading.Lock()

    def forward(name: str, stream: IO[bytes] | None) -> None:
        for line in stream or ():
            with lock, suppress(BrokenPipeError):  # A claim must last until the command has exited.
                print(json.dumps([name, line.decode(errors="replace").rstrip()]), flush=True)

    def close_with_connection() -> None:
        with suppress(OSError):
            while os.read(0, 4096):
                pass
        process.stdin.close()

    process: Any = subprocess.Popen(args["argv"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    threading.Thread(target=close_with_connection, daemon=True).start()
    if args.get("fills"):
        signal.signal(signal.SIGTERM, lambda *_: process.stdin.close())
        claims.claim(Path(args["fills"]))
    errors = threading.Thread(target=forward, args=("err", process.stderr), daemon=True)
    errors.start()
    forward("out", process.stdout)
    errors.join()
    print(json.dumps(["exit", process.wait()]), flush=True)
