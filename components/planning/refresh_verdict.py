"""Wait until the command has evaluated the refresh that precedes the program. See ``runner/inline_refresh.py``."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from proxmox_swarm.common.run_options import CONTINUE, RunOptions
from proxmox_swarm.providers.workarounds import silent_exit

#: The seconds to wait. The verdict usually exists before the program starts. If none arrives, the command was killed.
TIMEOUT = 60.0


async def wait(run: RunOptions) -> None:
    """Return if the program may continue, and otherwise exit the process."""
    # Wait in a thread, so that the root stack resource is registered meanwhile. The command may be waiting for that step.
    if (
        run.refresh_verdict is not None
        and await asyncio.to_thread(_consume_verdict, Path(run.refresh_verdict)) != CONTINUE
    ):
        silent_exit.stop()


def _consume_verdict(file: Path) -> str | None:
    limit = time.monotonic() + TIMEOUT
    while not file.exists():
        if time.monotonic() > limit:
            return None
        time.sleep(0.01)
    verdict = file.read_text()
    file.unlink()
    return verdict
