"""Pulumi's dynamic provider process works on four calls at once; :func:`widen` makes it 64.

The number is fixed (pulumi/dynamic/__main__.py, 3.259). Operations that wait, for a
machine to boot or a task to end, then hold up every other call, and with it the engine's one step generator: nothing at
all goes on until the first of them is done (measured: VMs waited 11 s for the boot of others).
"""

from __future__ import annotations

import inspect

PULUMIS = 4
THREADS = 64


def widen() -> None:
    """Let the pool that runs this call use up to 64 threads. Elsewhere, and with another Pulumi, this does nothing.

    Another way is more provider processes, each an explicit provider resource: state would hold which resource belongs to
    which, and every process costs its start.
    """
    # The pool is found on this thread's stack. gc.get_objects() would also reference a tuple that gRPC's server thread is
    # still building; that thread then ends with SystemError, and Pulumi waits forever.
    frame = inspect.currentframe()
    while frame and frame.f_code.co_name != "_worker":  # of concurrent.futures.thread
        frame = frame.f_back
    reference = frame.f_locals.get("executor_reference") if frame else None
    pool = reference() if reference else None
    if pool and pool._max_workers == PULUMIS:
        pool._max_workers = THREADS
