"""The marker of a Pulumi stack: the tag of its VMs, the start of its files' names, and its name on existing hosts."""

from __future__ import annotations

import hashlib

#: With a node name of 63 characters and a digest, a file name stays below the limit of 255 bytes.
_MAX_LENGTH = 150


def marker_of(project: str, stack: str) -> str:
    """Return the marker for these names. Pulumi allows each 100 letters, digits, dots, hyphens and underscores."""
    marker = f"{project}-{stack}".lower()
    if marker[0] in ".-":  # pve-tag in PVE::JSONSchema
        marker = f"p{marker}"
    if len(marker) > _MAX_LENGTH:
        return f"{marker[: _MAX_LENGTH - 9]}-{hashlib.sha256(marker.encode()).hexdigest()[:8]}"
    return marker
