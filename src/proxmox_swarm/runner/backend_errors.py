"""Tell a failure of the state backend from a failure of the cluster, and say how to recover a damaged state.

Pulumi reports both only as text. The patterns are from pkg/backend (snapshot.go, diy, httpstate) of 3.259.0.
"""

from __future__ import annotations

import gzip
import json
import re
import shlex
import zlib
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.providers.workarounds import file_backend

#: What Pulumi reports if it could not write the state.
_SAVING = r"failed to save snapshot|writing snapshot|An IO error occurred while writing"
_BACKEND = re.compile(
    rf"{_SAVING}|saving update info|saving backup|failed to load (?:checkpoint|stack tags)|could not list bucket"
    r"|blob \(key |unable to open (?:bucket|state)|problem deleting the lock|performing HTTP request|\[5\d\d\] "
    r'|operation error S3: |read "\.pulumi/|\bpq: |driver: bad connection'
)
#: The start of an engine's error about the backend. A provider's error may quote any text, such as a container's log.
_ENGINE = re.compile(r"(?:pre-step|post-step|resource complete) event returned an error: |failed to save snapshot")
#: The failure of a program that reads its own state. If Pulumi cannot list the bucket, it misses a compressed state.
_OWN_STATE = re.compile(r"invoke of pulumi:pulumi:readStack\w+ failed: (.*)")
#: The errors of decoding (pkg/resource/stack/checkpoint.go). Without its prefix, "EOF" may be a broken download.
_DAMAGED = re.compile(
    r"failed to load checkpoint: (?:place \d: |unexpected end of JSON|invalid character|flate: |gzip: )"
)
_TRANSIENT = re.compile(
    r"connection (?:refused|reset|timed out)|timeout|deadline exceeded|no route|network is unreachable|\bEOF\b"
    r"|broken pipe|bad connection|closed network connection|server misbehaving|StatusCode: 5|\[5\d\d\] "
    r"|database system is|terminating connection|unknown stack"
)
#: The first bytes of a compressed file. Python cannot check one in the second format.
_GZIP, _ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"
_CREDENTIALS = re.compile(r"(?<=://)([^/:@\s]*):[^@\s/]*(?=@)|([?&](?:password|sig)=)[^&\s\"]*")


class BackendError(CommandError):
    """The state backend failed. ``cause`` is Pulumi's text."""

    def __init__(self, stack: str, backend: str, cause: str, *, in_run: bool = False) -> None:
        """Create the error. ``in_run`` means that an operation such as ``pulumi up`` failed, and not a read."""
        self.cause = without_credentials(cause.strip().removeprefix("error: "))
        self.in_run, self.is_transient = in_run, bool(_TRANSIENT.search(cause))
        self.is_unsaved = bool(re.search(rf"{_SAVING}|event returned an error", cause))
        action = "save" if self.is_unsaved else "access"
        super().__init__(
            f"cannot {action} the state of stack {stack} in the backend {without_credentials(backend)}. "
            "Check the backend and this computer's link to it, then run the same command again",
            self.cause,
        )


class DamagedState(CommandError):
    """The stack's state file is unreadable, missing or emptied, and the backend has a copy."""


def without_credentials(text: str) -> str:
    """Remove the passwords from the URLs in a text."""
    return _CREDENTIALS.sub(lambda found: found[1] or found[2] or "", text)


def cause_in_output(output: str) -> str | None:
    """Return the CLI's own error about the backend, or None. The errors of resources are indented."""
    lines = (line for line in output.splitlines() if line.startswith("error: "))
    return next((line for line in lines if _is_of_backend(line)), None)


def cause_in_diagnostic(message: str) -> str | None:
    """Return the backend's failure that an error event reports, or None if the event is about something else."""
    if own := _OWN_STATE.search(message):
        return own[1] if _is_of_backend(own[1]) or "unknown stack" in own[1] else None
    first = message.strip().partition("\n")[0]
    return first if _ENGINE.match(first) and _is_of_backend(first) else None


def _is_of_backend(line: str) -> bool:
    return bool(_BACKEND.search(line)) and "snapshot integrity failure" not in line


def is_damage(cause: str) -> bool:
    """Return whether Pulumi could fetch the state file, but not decode it."""
    return bool(_DAMAGED.search(cause))


def damaged(stack: str, project: str, backend: str, problem: str, folder: Path | None) -> DamagedState:
    """Return the error that leads from an unusable state file to its backup. ``folder`` is that of a file backend."""
    files = file_backend.checkpoint(Path(), project, stack).parent
    if folder and (backup := _newest_backup(folder, project, stack)):
        state = folder / files / f"{stack}.json{backup.name.rpartition('.json')[2].removesuffix('.bak')}"
        steps = f"Run `{shlex.join(['cp', str(backup), str(state)])}`"
    else:
        steps = (
            f"In the backend's folder {files}, copy the newer of {stack}.json.gz.bak and {stack}.json.bak to the same "
            "name without .bak"
        )
    return DamagedState(
        f"the state of stack {stack} in the backend {without_credentials(backend)} {problem}. Pulumi keeps the previous "
        f"version as a backup. {steps}, then run `{hints.up(stack)}`. For the commands, and for older backups, see "
        f"{manual.page('state#restore-a-damaged-state')}"
    )


def _newest_backup(folder: Path, project: str, stack: str) -> Path | None:
    """Return the newest complete copy of a state in a file backend. On a full disk, Pulumi truncates the copies too."""
    copies = [
        *(file_backend.checkpoint(folder, project, stack).parent).glob(f"{stack}.json*.bak"),
        *(folder / ".pulumi" / "history" / project / stack).glob("*.checkpoint.json*"),
    ]
    for file in sorted(copies, key=lambda file: file.stat().st_mtime_ns, reverse=True):
        with suppress(OSError, EOFError, ValueError, zlib.error):
            data = file.read_bytes()
            if data.startswith(_ZSTD) or "checkpoint" in json.loads(
                gzip.decompress(data) if data.startswith(_GZIP) else data
            ):
                return file
    return None


def emptied(stack: str, project: str, backend: str) -> DamagedState:
    """Return the error for a state that has no resources, although its history says that it should."""
    return DamagedState(
        f"the state of stack {stack} in the backend {without_credentials(backend)} is empty, but the stack was deployed "
        f"and never destroyed. Nothing was deployed. In the backend, copy the newest .checkpoint file in "
        f".pulumi/history/{project}/{stack} to {file_backend.checkpoint(Path(), project, stack)}.gz, "
        f"then run `{hints.up(stack)}`; see "
        f"{manual.page('state#restore-a-damaged-state')}. To start with an empty state instead, run "
        f"`{hints.pulumi(stack, 'stack', 'rm', '--preserve-config')}`"
    )
