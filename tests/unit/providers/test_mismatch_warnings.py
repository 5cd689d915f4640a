"""The workarounds that search the call stack warn when the SDK's frames are not as expected."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from proxmox_swarm.providers.workarounds import init_failed, thread_limit


def test_a_missing_thread_pool_is_reported(capsys):
    thread_limit.raise_limit()
    assert ": warning: " in capsys.readouterr().err


@pytest.mark.parametrize(("threads", "warns"), [(thread_limit.SDK_THREADS, False), (8, True)])
def test_a_thread_pool_of_another_size_is_reported(capsys, threads, warns):
    with ThreadPoolExecutor(threads) as pool:
        pool.submit(thread_limit.raise_limit).result()
    assert (": warning: " in capsys.readouterr().err) is warns


def test_a_failure_that_cannot_be_recorded_is_reported(capsys):
    init_failed.report("web", {}, "0 of 1 running")
    assert capsys.readouterr().err.startswith("web: warning: ")
