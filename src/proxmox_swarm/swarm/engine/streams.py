"""Limit the concurrent requests to one engine, and send equal reads that wait for their turn only once.

A deployment of many services asks for the same objects from many threads. A shared response is never older than a
separate one could be, because a read is joined only before it is sent.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from contextlib import suppress
from typing import Generic, TypeVar

T = TypeVar("T")


class Streams(Generic[T]):
    """Up to ``count`` streams to one engine. ``T`` is a response.

    A new stream takes several round trips and starts a process on the node, so a busy stream is usually free sooner.
    Only the first stream is therefore opened by a request that is needed. ``ping`` opens the others in the background.
    """

    def __init__(self, count: int, ping: Callable[[], object]) -> None:
        self._free, self._unopened, self._ping = threading.Semaphore(1), threading.Semaphore(count - 1), ping
        self._lock = threading.Lock()
        self._unsent: dict[Hashable, Future[T]] = {}

    def write(self, send: Callable[[], T]) -> T:
        """Call ``send`` when a stream is free."""
        self._acquire()
        try:
            return send()
        finally:
            self._free.release()

    def read(self, key: Hashable, send: Callable[[], T]) -> T:
        """Call ``send`` when a stream is free, or share the result or error of a waiting read with the same ``key``."""
        own: Future[T] = Future()
        with self._lock:
            shared = self._unsent.setdefault(key, own)
        if shared is not own:
            return shared.result()
        try:
            try:
                self._acquire()
            finally:
                with self._lock:
                    del self._unsent[key]
            try:
                own.set_result(send())
            finally:
                self._free.release()
        except BaseException as error:  # noqa: BLE001 - the other threads would wait forever
            own.set_exception(error)
        return own.result()

    def _acquire(self) -> None:
        if not self._free.acquire(blocking=False):
            if self._unopened.acquire(blocking=False):
                threading.Thread(target=self._open, daemon=True).start()
            self._free.acquire()

    def _open(self) -> None:
        with suppress(Exception):  # The next request on the stream reports the error.
            self._ping()
        self._free.release()
