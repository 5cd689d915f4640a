"""Find the options with which Docker's local volume driver cannot mount a file server."""

from __future__ import annotations

import re
from collections.abc import Iterator

from proxmox_swarm.settings.errors import is_placeholder
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The engine resolves a name in ``addr`` only for nfs and cifs (moby 29 daemon/volume/local/local_unix.go,
#: getMountOptions), and the kernel takes only an IP address.
_INSTEAD = {"nfs4": "the type nfs, and add nfsvers=4 to the options", "smb3": "the type cifs"}


def objection(file_system: str, options: str) -> str:
    """Return why a volume with this ``type`` and ``o`` cannot be mounted, and the fix, or "" if no reason is known."""
    address = next((option[5:] for option in options.split(",") if option.startswith("addr=")), "")
    if file_system not in _INSTEAD or re.fullmatch(r"[0-9.]*|.*:.*", address) or is_placeholder(address):
        return ""
    return f"Docker cannot mount the type {file_system} with a host name in addr. Use {_INSTEAD[file_system]}"


def unmountable(spec: ServiceSpec) -> Iterator[str]:
    """Yield an error for each of a service's volumes that no node can mount."""
    for mount in mounts.of_service(spec):
        options = dict(mount.options) if mount.driver == "local" else {}
        if why := objection(options.get("type", ""), options.get("o", "")):
            yield f"volumes: {mount.target}: {why}. If a node already has the volume, also give it a new name"
