"""Run ``docker stack deploy`` against the recorder, on a resolved Compose file."""

from __future__ import annotations

import os
import subprocess
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from proxmox_swarm.common import sockets
from proxmox_swarm.compose import document, recorder
from proxmox_swarm.compose.document import Table, map_scalars
from proxmox_swarm.swarm.engine.errors import StackUnreadable

#: Seconds allowed for the CLI. It normally needs a fifth of a second, but may take much longer on a busy machine.
CLI_TIMEOUT = 60.0
#: Additional seconds allowed for each service.
TIMEOUT_PER_SERVICE = 0.05


@dataclass(frozen=True)
class Outcome:
    """The result of one CLI run: the recorded requests, and the CLI's warnings or error."""

    recorded: recorder.Recorded
    warnings: tuple[str, ...] = ()
    error: str = ""


def run(name: str, tree: Table, docker: Path) -> Outcome:
    """Deploy a file with absolute paths and no variables to a recorder. Raises StackUnreadable if the CLI cannot run."""
    with tempfile.TemporaryDirectory(prefix="stack-", dir=sockets.base_folder()) as folder:
        scratch = Path(folder)
        with recorder.recording(scratch / "engine") as recorded:
            done = _deploy(name, tree, docker, scratch)
    lines = [line for line in done.stderr.splitlines() if line.strip()]
    if done.returncode:
        return Outcome(recorded, error="; ".join(lines) or f"docker exited with status {done.returncode}")
    return Outcome(recorded, warnings=tuple(lines))


def _deploy(name: str, tree: Table, docker: Path, scratch: Path) -> subprocess.CompletedProcess[str]:
    command = [str(docker), "--host", f"unix://{scratch / 'engine'}", "--config", str(scratch)]
    # The file contains the values of secrets, so it is never written to a disk.
    command += ["stack", "deploy", "--detach=true", "--resolve-image=never", "--compose-file", "-", name]
    escaped = map_scalars(
        tree, lambda one, _: replace(one, text=one.text.replace("$", "$$")) if "$" in one.text else one
    )
    try:
        return subprocess.run(
            [os.fsencode(word) for word in command],
            input=document.write(escaped),
            env={},  # The CLI would fill empty variables of a service from its own environment.
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=CLI_TIMEOUT + TIMEOUT_PER_SERVICE * len(tree.table("services").entries),
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        action = f"reading stack {name} from {tree.place.file}"
        raise StackUnreadable(action, cause=str(error), hint=f"Check that `{docker} --version` works.") from error
