"""Knock on another host's ports, where ``ports_listen`` is about to answer.

``args``: ``tcp`` and ``udp`` [[address, port], …], ``esp`` [[address, 0], …] (IP protocol 50, which has no ports and takes
root), ``question`` and ``answer`` (texts for it), ``patience`` (seconds without any answer after which a port is closed).
Result: ``closed`` [[protocol, port, reason], …].
"""

from __future__ import annotations

import socket
import threading
import time
from typing import Any


def tcp(address: str, port: int, end: float) -> str | None:
    """None when a connection is accepted before ``end``, else the last reason."""
    while True:
        try:
            socket.create_connection((address, port), max(0.1, end - time.monotonic())).close()
        except (socket.timeout, TimeoutError):
            return "no answer"
        except OSError as error:
            # The listener's interpreter may still be starting.
            if time.monotonic() > end:
                return error.strerror or str(error)
            time.sleep(0.02)
        else:
            return None


def udp(address: str, port: int, end: float) -> str | None:
    """None when a datagram is answered before ``end``."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(0.1)
        while time.monotonic() < end:
            try:
                sock.sendto(b"proxmox-swarm port test", (address, port))
                sock.recvfrom(512)
            except OSError:
                time.sleep(0.02)
            else:
                return None
    return "no answer"


def esp(address: str, question: bytes, answer: bytes, end: float) -> str | None:
    """None when our packet is answered before ``end``. The kernel shows us the packets of real ESP as well, and our own."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_ESP) as sock:
        sock.settimeout(0.1)
        sock.connect((address, 0))
        while time.monotonic() < end:
            try:
                sock.send(question)
                until = time.monotonic() + 0.1
                while time.monotonic() < until:
                    if answer in sock.recv(2048):
                        return None
            except OSError:
                time.sleep(0.02)
    return "no answer"


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Try all ports at once."""
    end = time.monotonic() + args["patience"]
    closed: list[list[Any]] = []

    def one(protocol: str, address: str, port: int) -> None:
        if protocol == "esp":
            reason = esp(address, args["question"].encode(), args["answer"].encode(), end)
        else:
            reason = (tcp if protocol == "tcp" else udp)(address, port, end)
        if reason:
            closed.append([protocol, port, reason])

    threads = [
        threading.Thread(target=one, args=(protocol, *where))
        for protocol in ("tcp", "udp", "esp")
        for where in args[protocol]
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return {"closed": sorted(closed)}
