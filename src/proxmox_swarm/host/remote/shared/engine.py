"""Find dockerd on a node, and wait for it."""

from __future__ import annotations

import shutil
import socket
import time


def dockerd() -> str | None:
    """Where dockerd is: Docker's packages put it into /usr/bin, Debian's into /usr/sbin."""
    return shutil.which("dockerd", path="/usr/bin:/usr/sbin:/usr/local/bin:/usr/local/sbin")


def answers(deadline: float = 0) -> bool:
    """Whether dockerd answers a ping on its socket before the deadline (monotonic seconds); by default, at once."""
    while True:
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(5)
                connection.connect("/var/run/docker.sock")
                connection.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
                if b" 200 " in connection.recv(100):
                    return True
        except OSError:
            pass
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
