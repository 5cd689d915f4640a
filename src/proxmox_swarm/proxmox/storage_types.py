"""What the types of Proxmox VE's storages can hold, of all that the program puts there."""

from __future__ import annotations

from collections.abc import Collection

_DISKS = frozenset({"images"})
_FILES = frozenset({"import", "snippets"})
#: Those of PVE::Storage's plugins; `glusterfs` is of version 8 alone. An iSCSI target holds `images` too, but only those
#: that somebody has made on it.
_HOLD = {
    **dict.fromkeys(("dir", "btrfs", "nfs", "cifs", "glusterfs"), _DISKS | _FILES),
    **dict.fromkeys(("lvm", "lvmthin", "zfspool", "zfs", "rbd"), _DISKS),
    **dict.fromkeys(("iscsi", "iscsidirect", "pbs", "esxi"), frozenset[str]()),
    "cephfs": _FILES,
}
#: Files on another machine: slow for disks, and all of them gone with it.
ON_FILE_SERVERS = frozenset({"nfs", "cifs", "glusterfs"})
#: Files on the host's own file system.
OF_FILES = frozenset({"dir", "btrfs"})


def can_hold(kind: str, content: Collection[str], wanted: Collection[str]) -> bool:
    """Whether a storage of this type may be set to hold all that is wanted; of a type from elsewhere: whether it is so."""
    return set(wanted) <= _HOLD.get(kind, frozenset(content))
