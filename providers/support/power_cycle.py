"""A node's machine in Proxmox VE, as its resources' properties describe it: whether it boots, is free, goes off and on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.providers.support.base import Props, say, target
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import log_in
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.swarm.engine.errors import MachineOff

if TYPE_CHECKING:
    from proxmox_swarm.host.features import glusterfs
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.proxmox import power, removal
else:
    connection = Lazy("proxmox_swarm.host.ssh.connection")
    glusterfs = Lazy("proxmox_swarm.host.features.glusterfs")
    power = Lazy("proxmox_swarm.proxmox.power")
    removal = Lazy("proxmox_swarm.proxmox.removal")


def is_booting(props: Props) -> bool:
    """Whether the machine was started so lately that it need not answer yet."""
    api, within = props["proxmox"], float(props["deadlines"]["boot"])
    return power.is_booting(int(api["vm_id"]), api["endpoints"], insecure=bool(api["insecure"]), within=within)


def wait_for_boot(props: Props) -> None:
    """Wait for SSH on a machine that has just been started; return at once for any other. Raises HostError."""
    if not is_booting(props):
        return
    try:
        log_in(props)
    except Unreachable:
        say("swarm", f"{props['node']} has just been started: waiting for it")
        connection.wait_for_ssh(target(props), float(props["deadlines"]["boot"]))


def is_pending(props: Props) -> bool:
    """Whether changes of the VM wait for its next start; True where Proxmox VE cannot tell."""
    api = props["proxmox"]
    return power.is_pending(int(api["vm_id"]), api["endpoints"], insecure=bool(api["insecure"]))


def is_deleted(props: Props) -> bool:
    """Whether Proxmox VE has no such machine; False where it cannot tell."""
    return power_of(props) == "absent"


def power_of(props: Props) -> str:
    """``running``, ``stopped``, ``absent``, or why Proxmox VE cannot tell."""
    api, node = props["proxmox"], props["node"]
    return power.power_of({node: int(api["vm_id"])}, api["endpoints"], insecure=bool(api["insecure"]))[node]


def require_removable(props: Props) -> None:
    """Before a node leaves for good: nobody wants to keep its machine, or a disk of it. Raises VmNotFree."""
    api = props["proxmox"]
    command = removal.require_removable(
        int(api["vm_id"]),
        api["endpoints"],
        insecure=bool(api["insecure"]),
        adopted=bool(props.get("adopted")),
        own_startup=declared_now.leaves_startup_alone(props["node"]),
    )
    if command:
        told = f"{props['node']} had settings made by hand, which a new machine lacks. As root on its host: `{command}`"
        say("swarm", told)


def wait_until_free(props: Props) -> None:
    """Before a node is taken out of work: its machine can be switched off and on, or removed. Raises VmNotFree.

    The others have all files by then that it keeps a copy of. Raises HostError.
    """
    api = props["proxmox"]

    def waits(why: str) -> None:
        say("swarm", f"{props['node']} waits: {why}")

    power.wait_until_free(
        int(api["vm_id"]),
        api["endpoints"],
        insecure=bool(api["insecure"]),
        timeout=float(props["deadlines"]["boot"]),
        say=waits,
    )
    if declared_now.versions("glusterfs", props["node"]):
        glusterfs.await_copies(target(props), float(props["deadlines"]["drain"]), waits)


def power_cycle(props: Props) -> None:
    """Off and on, within the boot deadline each. Raises MachineOff where it stays off, else ProxmoxError."""
    api = props["proxmox"]
    try:
        power.power_cycle(
            props["node"],
            int(api["vm_id"]),
            api["endpoints"],
            insecure=bool(api["insecure"]),
            timeout=float(props["deadlines"]["boot"]),
        )
    except power.NotStarted as error:
        hint = "The VM is off. Fix the cause or undo the change, then run `proxmox-swarm up`, which starts it."
        raise MachineOff("power cycle", target=str(target(props)), cause=str(error), hint=hint) from error
