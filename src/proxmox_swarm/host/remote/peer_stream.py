"""One end of a stream between two nodes: run ``command``, and send its output to the other end or receive its input.

``args``: ``identity`` (this end's private key and certificate), ``peer`` (the only certificate that it accepts),
``lease`` and ``timeout`` (seconds). The reading end also gets ``head`` (the command's first input, in base64), ``ports``
and ``address`` (its declared one).

The workstation keeps stdin open and writes newlines to it. The program ends when stdin closes, or is silent for ``lease``
seconds. The writing end also reads the other end's ``[ADDRESS, PORT]`` there. Events are printed as JSON lists:

- ``["ready", ADDRESS, PORT]``, or ``["ready"]`` from the writing end.
- ``["connected"]`` or ``["unconnected", REASON]``, from the writing end. After the latter, neither command has started.
- ``["passed", BYTES, BLOCKED]``, from the reading end. ``BLOCKED`` means that it is waiting for its command.
- ``["received"]``: the reading end's command gets no more input.
- Last: ``["exit", STATUS, STDOUT]``, ``["broken", REASON]`` or ``["expired"]``. The command shares this program's stderr.
"""

from __future__ import annotations

import base64
import fcntl
import json
import os
import queue
import select
import socket
import ssl
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

BLOCK = 1 << 20
#: From linux/fcntl.h. Python 3.9 lacks the name.
F_SETPIPE_SZ = 1031
#: Each block follows its length. The length 0 ends the stream, so that a broken connection is not taken for its end.
LENGTH = struct.Struct("!I")
#: Sent before the commands start. A path with a wrong MTU passes a handshake, but drops full packets.
PROBE = bytes(1 << 16)
ACCEPTED = b"!"
#: Seconds between two reports of progress.
TICK = 0.5


class Workstation:
    """The SSH session that has started this program. ``progress`` is reported to it while it is not None."""

    def __init__(self, lease: float) -> None:
        self.lines: queue.Queue[bytes] = queue.Queue()
        self.progress: tuple[int, bool] | None = None
        self._lease, self._printing = lease, threading.Lock()
        threading.Thread(target=self._watch, daemon=True).start()

    def tell(self, *event: object) -> None:
        """Print an event. It starts a new line, because the account's shell may have printed a greeting."""
        with self._printing:
            print("\n" + json.dumps(event), flush=True)

    def _watch(self) -> None:
        heard, rest, reported = time.monotonic(), b"", None
        try:
            while True:
                if select.select([0], [], [], TICK)[0]:
                    if not (data := os.read(0, 4096)):
                        return
                    heard = time.monotonic()
                    *lines, rest = (rest + data).split(b"\n")
                    for line in filter(None, lines):
                        self.lines.put(line)
                elif time.monotonic() - heard > self._lease:
                    self.tell("expired")
                    return
                if (progress := self.progress) and progress != reported:
                    self.tell("passed", *(reported := progress))
        finally:
            os._exit(1)  # This closes the sockets and the command's pipes, which ends the command.


def context(args: dict[str, Any], *, server: bool) -> ssl.SSLContext:
    """Return TLS settings that trust only the peer's certificate. The key is never written to a file system."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations(cadata=args["peer"])
    with os.fdopen(os.memfd_create("identity"), "w") as memory:
        memory.write(args["identity"])
        memory.flush()
        tls.load_cert_chain(f"/proc/self/fd/{memory.fileno()}")
    return tls


def is_own(address: str) -> bool:
    """Return whether this is an IP address of this node, as opposed to a name or a forwarded address."""
    with suppress(OSError), socket.socket(family(address)) as sock:
        socket.inet_pton(sock.family, address)
        sock.bind((address, 0))
        return True
    return False


def family(address: str) -> socket.AddressFamily:
    """Return the family of an IP address."""
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def addresses(declared: str) -> Iterator[str]:
    """Yield the addresses at which other nodes may reach this one, best first."""
    yield declared
    argv = [*["sudo", "-n", "--"] * bool(os.geteuid()), "docker", "info", "--format", "{{.Swarm.NodeAddr}}"]
    with suppress(OSError, subprocess.TimeoutExpired):
        yield subprocess.run(argv, input="", capture_output=True, text=True, timeout=10, check=False).stdout.strip()
    yield from os.environ.get("SSH_CONNECTION", "").split()[2:3]  # A new node is not in the swarm yet.


def listen(args: dict[str, Any]) -> socket.socket:
    """Listen on the first free port. Raises SystemExit."""
    address = next(filter(is_own, addresses(args["address"])), None)
    if address is None:
        raise SystemExit("its address in the swarm is unknown")
    end = time.monotonic() + args["timeout"]
    while time.monotonic() < end:  # Other streams hold a port only until they have connected.
        for port in args["ports"]:
            with suppress(OSError):
                return socket.create_server((address, port), family=family(address))
        time.sleep(0.1)
    raise SystemExit("all of the ports are in use")


def read(stream: Any, size: int) -> bytes:
    """Read exactly ``size`` bytes. Raises OSError."""
    data: bytes = stream.read(size)
    if len(data) < size:
        raise ConnectionError("the other node closed the connection")
    return data


def accept(listener: socket.socket, tls: ssl.SSLContext, args: dict[str, Any]) -> tuple[ssl.SSLSocket, Any]:
    """Return the peer's connection and its stream, once the peer has confirmed it. Other clients are dropped."""
    end = time.monotonic() + 2 * args["lease"]
    while (left := end - time.monotonic()) > 0:
        listener.settimeout(left)
        with suppress(OSError), listener.accept()[0] as plain:
            plain.settimeout(args["timeout"])
            peer = tls.wrap_socket(plain, server_side=True)
            stream = peer.makefile("rb")
            read(stream, len(PROBE))
            peer.sendall(ACCEPTED)
            peer.settimeout(None)
            read(stream, len(ACCEPTED))
            return peer, stream
    raise SystemExit("the other node did not connect")


def start(line: str) -> Any:
    """Start the command. With larger pipes, the small writes of tar are sent together."""
    command: Any = subprocess.Popen(["sh", "-c", line], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    with suppress(OSError):
        for pipe in (command.stdin, command.stdout):
            fcntl.fcntl(pipe, F_SETPIPE_SZ, BLOCK)
    return command


def receive(args: dict[str, Any], workstation: Workstation) -> list[Any]:
    """Accept one connection from the peer, and pass its data to the command. Return the last event."""
    tls = context(args, server=True)
    with listen(args) as listener:
        workstation.tell("ready", *listener.getsockname()[:2])
        peer, stream = accept(listener, tls, args)
    command = start(args["command"])
    output: list[bytes] = []
    collector = threading.Thread(target=lambda: output.append(command.stdout.read()), daemon=True)
    collector.start()
    total, block = 0, base64.b64decode(args["head"])
    with peer, stream, suppress(BrokenPipeError), command.stdin:  # The command may exit before the end of its input.
        while True:
            workstation.progress = total, True
            command.stdin.write(block)
            command.stdin.flush()
            workstation.progress = total, False
            try:
                block = read(stream, LENGTH.unpack(read(stream, LENGTH.size))[0])
            except OSError as error:
                return ["broken", reason(error)]
            if not block:
                break
            total += len(block)
    workstation.progress = None
    workstation.tell("passed", total, False)
    workstation.tell("received")
    collector.join()
    return ["exit", command.wait(), base64.b64encode(output[0]).decode()]


def send(args: dict[str, Any], workstation: Workstation) -> list[Any]:
    """Connect to the peer, and send it the command's output. Return the last event."""
    tls = context(args, server=False)
    workstation.tell("ready")
    try:
        plain = socket.create_connection(tuple(json.loads(workstation.lines.get())), args["timeout"])
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.settimeout(2 * args["timeout"])  # The peer may have to drop another client first.
        peer = tls.wrap_socket(plain)
        peer.sendall(PROBE)
        if peer.recv(len(ACCEPTED)) != ACCEPTED:
            raise ConnectionError("the other node closed the connection")
    except OSError as error:
        return ["unconnected", reason(error)]
    workstation.tell("connected")
    peer.settimeout(None)
    command = start(args["command"])
    try:
        peer.sendall(ACCEPTED)  # The peer starts its command only now.
        while block := command.stdout.read1(BLOCK):
            peer.sendall(LENGTH.pack(len(block)) + block)
        peer.sendall(LENGTH.pack(0))
    except OSError as error:
        return ["broken", reason(error)]
    with suppress(OSError):
        peer.recv(1)  # Wait for the peer to close. The kernel may discard the unsent data of a process that has exited.
    return ["exit", command.wait(), ""]


def reason(error: OSError) -> str:
    """Describe the failure of a connection."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return "another program answers there"
    return "no answer" if isinstance(error, socket.timeout) else error.strerror or str(error)


def main(args: dict[str, Any]) -> None:
    """Run one end of the stream; see the module docstring."""
    workstation = Workstation(args["lease"])
    workstation.tell(*(receive if "ports" in args else send)(args, workstation))
