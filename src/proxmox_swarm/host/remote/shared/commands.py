"""Commands on a node, with nobody there to answer a question."""

from __future__ import annotations

import os
import subprocess

#: After an installation needrestart would restart services, dockerd among them. What commands say is parsed, in English.
UNATTENDED = {"DEBIAN_FRONTEND": "noninteractive", "NEEDRESTART_SUSPEND": "1", "LC_ALL": "C.UTF-8", "LANGUAGE": ""}


def run(*argv: str, timeout: float = 120) -> subprocess.CompletedProcess[str]:
    """Run a command, keep what it says. Raises TimeoutExpired."""
    return subprocess.run(
        argv,
        check=False,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=timeout,
        stdin=subprocess.DEVNULL,
        env={**os.environ, **UNATTENDED},
    )
