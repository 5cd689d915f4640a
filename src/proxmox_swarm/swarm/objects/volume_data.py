"""What is in a node's local volumes: measured there, and copied from node to node; see host/remote/volume_data.py."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from proxmox_swarm.host.script import run_script, run_with_output_of
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

CONNECT_TIMEOUT = 20.0
#: For reading all of a volume.
READING = 4 * 3600.0
#: Owners by number: a container's users are not the node's.
TAR = (
    *("tar", "--create", "--format=posix", "--sparse", "--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*"),
    "--warning=no-file-ignored",
)


@dataclass(frozen=True)
class VolumeOn:
    """A volume's place: its node, the folder of dockerd's volumes there, and its name."""

    node: Target
    root: str
    name: str


@dataclass(frozen=True)
class Measured:
    """Files and folders in a volume, the bytes in them, and on disk; ``free`` is room for more there.

    ``sha256`` is of all but the files' contents, or of these too.
    """

    entries: int
    size: int
    used: int
    free: int
    sha256: str


class VolumeData(Protocol):
    """Operations on volumes' data. Each raises HostError."""

    def measure(self, volume: VolumeOn, *, contents: bool = False) -> Measured:
        """How much there is; nothing where there is no such volume."""

    def copy(self, source: VolumeOn, to: VolumeOn, passed: Callable[[int], None]) -> None:
        """Copy all of it to the other node, where it is not a volume yet."""

    def place(self, to: VolumeOn, sha256: str, labels: Mapping[str, str]) -> bool:
        """Have what was copied take the volume's place, if it has this sum; without a copy, have dockerd know the volume."""

    def clear(self, to: VolumeOn) -> None:
        """Remove a copy that has not taken its place."""


class SshVolumeData:
    """The operations over SSH."""

    def measure(self, volume: VolumeOn, *, contents: bool = False) -> Measured:  # noqa: D102 - see VolumeData
        return Measured(**_run(volume, "measure", f"reading volume {volume.name}", contents=contents))

    def copy(self, source: VolumeOn, to: VolumeOn, passed: Callable[[int], None]) -> None:  # noqa: D102
        argv = [*TAR, f"--directory={source.root}/{source.name}/_data", "."]
        args = {"do": "receive", "root": to.root, "name": to.name}
        with connect(source.node, CONNECT_TIMEOUT) as writer, connect(to.node, CONNECT_TIMEOUT) as reader:
            what = f"copying volume {to.name}"
            run_with_output_of(writer, argv, reader, "volume_data", args, what=what, passed=passed)

    def place(self, to: VolumeOn, sha256: str, labels: Mapping[str, str]) -> bool:  # noqa: D102
        what = f"putting volume {to.name} in place"
        return bool(_run(to, "place", what, expected=sha256, labels=dict(labels))["placed"])

    def clear(self, to: VolumeOn) -> None:  # noqa: D102
        _run(to, "clear", f"removing the unfinished copy of volume {to.name}")


def _run(volume: VolumeOn, do: str, what: str, **more: object) -> dict[str, Any]:
    args = {"do": do, "root": volume.root, "name": volume.name, **more}
    with connect(volume.node, CONNECT_TIMEOUT) as host:
        found: dict[str, Any] = run_script(host, "volume_data", args, what=what, timeout=READING)
    return found


SSH_DATA: VolumeData = SshVolumeData()
