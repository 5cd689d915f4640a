"""A TCP relay on loopback in front of a state backend, which fails on request."""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

DENIED = b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n<Error><Code>QuotaExceeded</Code></Error>"


class FaultyLink:
    """``url`` is the backend's URL through the relay.

    ``fault`` gets each chunk that a client sends. If it returns bytes, they are the response, and the connection is closed.
    """

    def __init__(self, url: str, listener: socket.socket) -> None:
        self._port = int(re.findall(r"127\.0\.0\.1:(\d+)", url)[0])
        self.url = url.replace(f":{self._port}", f":{listener.getsockname()[1]}")
        self.fault: Callable[[bytes], bytes | None] = lambda _: None
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def mend(self) -> None:
        self.fault = lambda _: None

    def _accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", self._port))
                for pair in ((client, server, True), (server, client, False)):
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, is_request: bool) -> None:
        with source:
            with suppress(OSError):
                while data := source.recv(1 << 16):
                    if is_request and (response := self.fault(data)) is not None:
                        source.sendall(response)
                        break
                    sink.sendall(data)
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)


@contextmanager
def faulty_link(url: str) -> Iterator[FaultyLink]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield FaultyLink(url, listener)
        listener.shutdown(socket.SHUT_RDWR)
