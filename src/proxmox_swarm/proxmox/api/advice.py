"""What to do about answers of Proxmox VE that do not say it themselves."""

from __future__ import annotations

import re

#: What comes of changes while no majority of the cluster's hosts is there (pve-cluster).
READ_ONLY = r"no quorum|/etc/pve/\S+' - Permission denied"
#: By what it answers (qemu-server, pve-cluster).
ADVICE = {
    r"VM is locked \((?!create)": (
        "a backup, a snapshot or a migration has this machine in hand: run this again when that task has ended. If there "
        "is none, `qm unlock` with the VM's id, on its host"
    ),
    READ_ONLY: (
        "the Proxmox VE cluster has no quorum: most of its hosts are off or cut off, and nothing in it can be changed. "
        "`pvecm status` on a host shows who is missing: bring one back, then run this again"
    ),
    r"invalid PVE ticket": (
        "hosts take each other's logins only while their clocks agree: `timedatectl` on each shows which one is wrong, and "
        "`systemctl restart chrony` there sets it"
    ),
    r"Authentication failed!": (
        "the token was removed or has expired: `proxmox-swarm setup` makes a new one. With a password, the hosts' clocks "
        "may differ: `timedatectl` on each shows which one is wrong"
    ),
    r"(?:storage '([\w.-]+)' is not online|unable to activate storage '([\w.-]+)')": (
        r"bring that storage back, or disable it on a host with `pvesm set \1\2 --disable 1`, then run this again"
    ),
    r"Permission check failed \((/storage/[\w.-]+), Datastore\.Audit\)": (
        "a machine's disk is there, perhaps moved by somebody, and our user may not see it: "
        r"`pveum acl modify \1 --users swarm@pve --roles SwarmDisks` on a host, as root"
    ),
    r"qemu-img resize .* failed": (
        "a running VM has the disk open, and the disk can grow only through that VM. Run this again; if it fails again, "
        "shut that VM down in Proxmox VE first, and `up` starts it"
    ),
}


def advice(error: str) -> str:
    """What to do about an error whose text does not say it; else nothing."""
    matches = ((re.search(expression, error), words) for expression, words in ADVICE.items())
    found = next((match.expand(words) for match, words in matches if match), "")
    return "" if found[1:] in error else found


def is_read_only(error: str) -> bool:
    """Whether an error says that the cluster has no quorum."""
    return re.search(READ_ONLY, error) is not None


def advised(error: str) -> str:
    """An error with what to do about it."""
    found = advice(error)
    return f"{error}. {found[0].upper()}{found[1:]}" if found else error
