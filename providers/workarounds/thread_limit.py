"""Pulumi's dynamic provider process handles only four calls at once. :func:`raise_limit` raises the limit to 64.

The limit is hard-coded (pulumi/dynamic/__main__.py, 3.259). Operations that wait, for a machine to boot or a task to end,
then block every other call, and with it the engine's single step generator. Nothing proceeds until one of those
operations finishes (measured: VMs waited 11 s for other VMs to boot).
"""

from __future__ import annotations

import inspect

from proxmox_swarm.providers.base.inputs import say

#: The size of the thread pool that Pulumi's SDK creates.
SDK_THREADS = 4
THREADS = 64


def raise_limit() -> None:
    """Let the thread pool that runs this call use up to 64 threads. Warn if that is not Pulumi's pool of four.

    The alternative is several provider processes, each an explicit provider resource. The state would then record which
    process each resource belongs to, and every process would add its start-up time.
    """
    # The pool is found on this thread's stack. gc.get_objects() would also reference a tuple that gRPC's server thread is
    # still building; that thread then ends with SystemError, and Pulumi waits forever.
    frame = inspect.currentframe()
    while frame and frame.f_code.co_name != "_worker":  # of concurrent.futures.thread
        frame = frame.f_back
    reference = frame.f_locals.get("executor_reference") if frame else None
    pool = reference() if reference else None
    if pool and getattr(pool, "_max_workers", None) == SDK_THREADS:
        pool._max_workers = THREADS
    else:
        say(
            "providers",
            "warning: could not raise the thread limit of this version of Pulumi's Python SDK, so steps may wait for "
            "each other. Upgrade proxmox-swarm, or install an older version of the package `pulumi`",
        )
