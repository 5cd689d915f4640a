"""Run the command in ``args["argv"]``, and print each line of its output as a JSON list: ``[STREAM, LINE]``.

The streams are ``out`` and ``err``. The last list is ``["exit", STATUS]``. The command's stdin closes with the connection.
"""

from __future__ import annotations

import json
import subprocess
import threading
from typing import IO, Any


def main(args: dict[str, Any]) -> None:
    """Run the command; see the module docstring."""
    lock = threading.Lock()

    def forward(name: str, stream: IO[bytes] | None) -> None:
        for line in stream or ():
            with lock:
                print(json.dumps([name, line.decode(errors="replace").rstrip()]), flush=True)

    process = subprocess.Popen(args["argv"], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    errors = threading.Thread(target=forward, args=("err", process.stderr), daemon=True)
    errors.start()
    forward("out", process.stdout)
    errors.join()
    print(json.dumps(["exit", process.wait()]), flush=True)
