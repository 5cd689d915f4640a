"""What a cluster answers while no majority of its hosts is there: all that is below /etc/pve can be read, not written.

The texts are those of PVE::Cluster and of whoever writes: some look first, some find out in the end.
"""

from __future__ import annotations

from proxmox_swarm.lab.pve.errors import PveError
from proxmox_swarm.lab.pve.faults import Faults
from proxmox_swarm.lab.pve.state import Vm

#: Files of the cluster's configuration, by where the API changes them.
_FILES = {"/access": "user_cfg", "/pools": "user_cfg", "/storage": "storage_cfg", "/cluster/ha": "ha_resources_cfg"}


def is_there(faults: Faults) -> bool:
    """Whether more than half of the members have power."""
    members = faults.members()
    return sum(not faults.is_off(host) for host in members) * 2 > len(members)


def require(faults: Faults) -> None:
    """What is answered where it is looked at first."""
    if not is_there(faults):
        raise PveError("cluster not ready - no quorum?")


def require_for_file(faults: Faults, method: str, path: str) -> None:
    """What is answered to changes of files that the hosts share."""
    name = next((name for place, name in _FILES.items() if path.startswith(place)), None)
    if name and method != "GET" and path != "/access/ticket" and not is_there(faults):
        raise PveError(f"cfs-lock 'file-{name}' error: no quorum!")


def require_for_vm(faults: Faults, vm: Vm) -> None:
    """What comes of writing a VM's configuration."""
    if not is_there(faults):
        file = f"/etc/pve/nodes/{vm.node}/qemu-server/{vm.vmid}.conf.tmp.4711"
        raise PveError(f"unable to open file '{file}' - Permission denied")
