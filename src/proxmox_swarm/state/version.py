"""The version that wrote a resource, and the check that keeps this version away from a newer state format."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm import __version__
from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError

#: The newest format that this version understands. A release that older versions would misread must increase it, and
#: add :func:`written_by` to the outputs of each affected resource: plain `pulumi destroy` calls only the providers.
FORMAT = 1
_OUTPUT = "writtenBy"


class NewerState(CommandError):
    """A newer version wrote the state, in a format that this version does not understand."""


def written_by() -> dict[str, Any]:
    """Return the output that records this version."""
    return {_OUTPUT: {"version": __version__, "format": FORMAT}}


def require_supported(outputs: Mapping[str, Any]) -> None:
    """Raise NewerState if a resource's outputs have a newer format. Outputs without a record have format 1."""
    match outputs.get(_OUTPUT):
        case {"version": version, "format": int(found) | float(found)} if found > FORMAT:
            raise NewerState(
                f"proxmox-swarm {version} wrote the Pulumi state in format {found:.0f}, but this is version {__version__}, "
                f"which supports format {FORMAT}. Install {version} or newer: see {manual.page('upgrade')}"
            )
