"""Whether this machine has any key to log in with. Needs no SSH library, so that a preview can ask."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path


def has_key(environment: Mapping[str, str]) -> bool:
    """Whether there is a named key, an agent or a key file in ``~/.ssh``: see ``credentials``."""
    if environment.get("PROXMOX_SWARM_SSH_KEY", "").strip() or environment.get("SSH_AUTH_SOCK"):
        return True
    home = Path(environment.get("HOME") or Path.home())
    return any(file.suffix != ".pub" for file in (home / ".ssh").glob("id_*"))
