"""Run git in the project's repository."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from proxmox_swarm.common.errors import CommandError

#: Seconds for one command. The longest fetches a repository's history.
TIMEOUT = 600.0


def run(folder: Path, *arguments: str, settings: Sequence[str] = (), variables: Mapping[str, str] | None = None) -> str:
    """Return git's output. Each of the ``settings`` has the form ``key=value``. Raises CommandError."""
    failure = f"`git {' '.join(arguments[:2])}` failed in {folder}"
    try:
        done = subprocess.run(
            ["git", *(word for setting in settings for word in ("-c", setting)), *arguments],
            cwd=folder,
            env={**os.environ, **(variables or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TIMEOUT,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CommandError(failure, str(error)) from None
    if done.returncode != 0:
        raise CommandError(failure, done.stderr)
    return done.stdout.strip()
