"""Call a function for several nodes in parallel, in daemon threads that never block the process from exiting."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


def _outcome(function: Callable[[T], R], item: T) -> Future[R]:
    result: Future[R] = Future()
    try:
        result.set_result(function(item))
    except BaseException as error:  # noqa: BLE001 - the caller would wait forever for a thread without a result
        result.set_exception(error)
    return result


def map_as_completed(
    function: Callable[[T], R], items: Sequence[T], *, head_start: float = 0.0
) -> Iterator[tuple[T, R]]:
    """Yield ``(item, function(item))`` in order of completion. ``function`` must terminate; its exceptions propagate.

    With ``head_start``, only the first item runs for that many seconds. This avoids the other calls when the first
    result is usually enough.
    """
    results: queue.SimpleQueue[tuple[T, Future[R]]] = queue.SimpleQueue()

    def run(item: T) -> None:
        results.put((item, _outcome(function, item)))

    waiting = list(items)
    running = 0
    while waiting or running:
        batch = waiting[:1] if head_start and len(waiting) == len(items) else waiting
        waiting = waiting[len(batch) :]
        for item in batch:
            threading.Thread(target=run, args=(item,), daemon=True).start()
        running += len(batch)
        try:
            item, result = results.get(timeout=head_start if waiting else None)
        except queue.Empty:
            continue
        running -= 1
        yield item, result.result()


def map_with_timeout(function: Callable[[T], R], items: Sequence[T], seconds: float) -> list[R | None]:
    """Return ``function(item)`` for each item, in order, with None for calls that did not finish within ``seconds``.

    The timeout covers all calls together. Exceptions from ``function`` propagate.
    """
    results: queue.SimpleQueue[tuple[int, Future[R]]] = queue.SimpleQueue()

    def run(index: int, item: T) -> None:
        results.put((index, _outcome(function, item)))

    for index, item in enumerate(items):
        threading.Thread(target=run, args=(index, item), daemon=True).start()
    found: list[R | None] = [None] * len(items)
    end = time.monotonic() + seconds
    for _ in items:
        try:
            index, result = results.get(timeout=max(0.0, end - time.monotonic()))
        except queue.Empty:
            break
        found[index] = result.result()
    return found


def together(first: Callable[[], T], second: Callable[[], R]) -> tuple[T, R]:
    """Return the results of two independent requests after one round trip. The first one's exception takes precedence."""
    results: queue.SimpleQueue[Future[R]] = queue.SimpleQueue()
    threading.Thread(target=lambda: results.put(_outcome(lambda call: call(), second)), daemon=True).start()
    try:
        found = first()
    except Exception:
        results.get()  # A retry must not overlap the second request.
        raise
    return found, results.get().result()


def map_parallel(function: Callable[[T], R], items: Sequence[T]) -> list[R]:
    """Return ``function(item)`` for each item, in order, running the calls in parallel."""
    found = {id(item): result for item, result in map_as_completed(function, items)}
    return [found[id(item)] for item in items]
