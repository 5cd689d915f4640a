"""Measure the way to other hosts with ICMP echoes: round trips, losses, the largest packet that passes in one piece.

``args``: ``addresses``, ``count`` of echoes to each, ``sizes`` of packets to try, the largest first. Takes root.
Result: {address: {"milliseconds": [one for each answer], "sent_size": largest that this host sends,
"size": largest that is answered, or None}}.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import threading
import time
from typing import Any

#: Seconds between two echoes, and until one counts as lost.
INTERVAL, PATIENCE = 0.05, 1.0
ECHO = {socket.AF_INET: (8, 0), socket.AF_INET6: (128, 129)}
#: linux/in.h and linux/in6.h: never fragmented, and no smaller than asked for because of what was learned before.
PROBE = {socket.AF_INET: (socket.IPPROTO_IP, 10, 3), socket.AF_INET6: (socket.IPPROTO_IPV6, 23, 3)}
HEADER = {socket.AF_INET: 20, socket.AF_INET6: 40}


def checksum(data: bytes) -> int:
    """The checksum of RFC 1071."""
    words = struct.unpack(f"!{len(data) // 2}H", data[: len(data) // 2 * 2])
    total: int = sum(words) + (data[-1] << 8 if len(data) % 2 else 0)
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


class Way:
    """Echoes to one address."""

    def __init__(self, address: str) -> None:
        self.family = socket.AF_INET6 if ":" in address else socket.AF_INET
        protocol = socket.IPPROTO_ICMPV6 if self.family == socket.AF_INET6 else socket.IPPROTO_ICMP
        self.socket = socket.socket(self.family, socket.SOCK_RAW, protocol)
        self.socket.setsockopt(*PROBE[self.family])
        self.socket.connect((address, 0))
        self.number = int.from_bytes(os.urandom(2), "big")

    def echo(self, sequence: int, size: int) -> float | None:
        """Milliseconds until the answer to a packet of this size; None when it is lost. Raises OSError when too large."""
        request, reply = ECHO[self.family]
        data = bytes(size - HEADER[self.family] - 8)
        head = struct.pack("!BBHHH", request, 0, 0, self.number, sequence)
        if self.family == socket.AF_INET:  # for IPv6 the kernel does it
            head = struct.pack("!BBHHH", request, 0, checksum(head + data), self.number, sequence)
        begun = time.monotonic()
        self.socket.send(head + data)
        while (left := begun + PATIENCE - time.monotonic()) > 0:
            self.socket.settimeout(left)
            try:
                packet = self.socket.recv(65536)
            except socket.timeout:
                break
            answer = packet[(packet[0] & 15) * 4 :] if self.family == socket.AF_INET else packet
            if answer[0] == reply and struct.unpack("!HH", answer[4:8]) == (self.number, sequence):
                return (time.monotonic() - begun) * 1000
        return None


def measure(address: str, count: int, sizes: list[int]) -> dict[str, Any]:
    """Everything about the way to one address."""
    found: dict[str, Any] = {"milliseconds": [], "sent_size": None, "size": None}
    way = Way(address)
    for sequence in range(count):
        try:
            taken = way.echo(sequence, 84)
        except OSError:  # no way there at all
            taken = None
        if taken is not None:
            found["milliseconds"].append(taken)
        time.sleep(INTERVAL)
    if found["milliseconds"]:
        for number, size in enumerate(sizes, count):
            try:
                answered = way.echo(number, size) or way.echo(number + len(sizes), size)
            except OSError as error:
                if error.errno == errno.EMSGSIZE:  # more than the network card takes
                    continue
                raise
            found["sent_size"] = found["sent_size"] or size
            if answered:
                found["size"] = size
                break
    way.socket.close()
    return found


def main(args: dict[str, Any]) -> dict[str, Any]:
    """All addresses at once."""
    found: dict[str, Any] = {}

    def one(address: str) -> None:
        found[address] = measure(address, args["count"], args["sizes"])

    threads = [threading.Thread(target=one, args=(address,)) for address in args["addresses"]]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return found
