"""What `doctor` asks of a node whose engine may be at work: who it reaches, and whose packets reach it.

With ``listen`` in ``args``: note the probes that pass this node's firewall, until stdin ends. Result: their labels.
Else ``probes`` [[protocol, address, port, label], …] are sent for ``patience`` seconds. Result: the labels of those over TCP
that were ``connected``, ``dns`` {name server: whether it answers}, the engine's ``version`` ("" where none runs), ``now``.
"""

from __future__ import annotations

import ctypes
import os
import re
import select
import socket
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import run

#: What a probe begins with, behind the eight bytes that are the header of UDP and of ESP.
MARK = b"psdr"
SO_ATTACH_FILTER = 26
#: Classic BPF: skip the IP header, compare the word behind the next header, keep or drop.
ONLY_PROBES = (
    (0xB1, 0, 0, 0),
    (0x40, 0, 0, 8),
    (0x15, 0, 1, int.from_bytes(MARK, "big")),
    (6, 0, 0, 512),
    (6, 0, 0, 0),
)
TRIES = 4
#: Where systemd-resolved runs, the second one names only itself.
RESOLVERS = (Path("/run/systemd/resolve/resolv.conf"), Path("/etc/resolv.conf"))
#: The address of Docker Hub's registry (RFC 1035). Any answer will do: a network without the internet knows none.
QUESTION = b"ps\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x0aregistry-1\x06docker\x02io\x00\x00\x01\x00\x01"


def tap(protocol: int) -> socket.socket:
    """A raw socket: dockerd has the ports, and answers no stranger. Filtered, or overlay traffic would crowd probes out."""
    sock = socket.socket(socket.AF_INET, socket.SOCK_RAW, protocol)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in ONLY_PROBES))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(ONLY_PROBES), ctypes.addressof(code)))
    return sock


def listen() -> list[str]:
    """The labels of all probes that come."""
    taps = [tap(protocol).detach() for protocol in (socket.IPPROTO_UDP, socket.IPPROTO_ESP)]
    heard: set[str] = set()
    while ready := set(select.select([*taps, sys.stdin.fileno()], [], [], 60)[0]).intersection(taps):
        heard.update(os.read(one, 512).partition(MARK)[2].decode(errors="replace") for one in ready)
    return sorted(heard)


def send(protocol: str, address: str, port: int, label: str) -> None:
    """One probe that nobody answers."""
    raw = protocol == "esp"
    kind = (socket.SOCK_RAW, socket.IPPROTO_ESP) if raw else (socket.SOCK_DGRAM, 0)
    with suppress(OSError), socket.socket(socket.AF_INET, *kind) as sock:
        sock.sendto(MARK[::-1] * 2 * raw + MARK + label.encode(), (address, port))


def connects(address: str, port: int, patience: float) -> bool:
    """Whether a connection is accepted."""
    with suppress(OSError), socket.create_connection((address, port), patience):
        return True
    return False


def resolves(server: str, patience: float) -> bool:
    """Whether a name server answers."""
    with socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(patience / TRIES)
        for _ in range(TRIES):
            with suppress(OSError):
                sock.sendto(QUESTION, (server, 53))
                return sock.recv(4096)[:2] == QUESTION[:2]
    return False


def engine() -> str:
    """The version of a dockerd that runs. One that was stopped is not asked: its socket would start it."""
    ask = "systemctl is-active --quiet docker.service && timeout 10 docker version --format '{{.Server.Version}}'"
    return run("sh", "-c", ask).stdout.strip()


def main(args: dict[str, Any]) -> Any:
    """Listen, or ask everything at once."""
    if args.get("listen"):
        return listen()
    patience, probes = args["patience"], args["probes"]
    configured = next((file.read_text() for file in RESOLVERS if file.exists()), "")
    servers = re.findall(r"^nameserver\s+(\S+)", configured, re.MULTILINE)
    with ThreadPoolExecutor(len(probes) + len(servers) + 1) as pool:
        version = pool.submit(engine)
        dns = {server: pool.submit(resolves, server, patience) for server in servers}
        tcp = {label: pool.submit(connects, at, port, patience) for kind, at, port, label in probes if kind == "tcp"}
        for _ in range(TRIES):
            time.sleep(patience / TRIES)
            for probe in probes:
                if probe[0] != "tcp":
                    send(*probe)
    return {
        "connected": [label for label, done in tcp.items() if done.result()],
        "dns": {server: done.result() for server, done in dns.items()},
        "version": version.result(),
        "now": time.time(),
    }
