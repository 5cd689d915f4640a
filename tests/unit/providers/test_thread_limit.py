"""Raising the thread limit of Pulumi's provider process."""

import gc
from concurrent.futures import ThreadPoolExecutor

from proxmox_swarm.providers.workarounds import thread_limit


def test_the_limit_is_raised_only_for_the_pool_that_runs_the_call():
    with ThreadPoolExecutor(thread_limit.SDK_THREADS) as pool, ThreadPoolExecutor(thread_limit.SDK_THREADS) as other:
        thread_limit.raise_limit()
        assert pool._max_workers == thread_limit.SDK_THREADS
        pool.submit(thread_limit.raise_limit).result()
        assert (pool._max_workers, other._max_workers) == (thread_limit.THREADS, thread_limit.SDK_THREADS)


def test_objects_of_other_threads_are_not_referenced(monkeypatch):
    """A reference to a tuple that gRPC is still building ends its server thread with SystemError, and Pulumi hangs."""
    calls = []
    monkeypatch.setattr(gc, "get_objects", lambda: calls.append("get_objects") or [])
    with ThreadPoolExecutor(thread_limit.SDK_THREADS) as pool:
        pool.submit(thread_limit.raise_limit).result()
    assert calls == []
