"""The steps around a power cycle or the removal of a node, for machines with and without a ``MachineControl``."""

from __future__ import annotations

from proxmox_swarm.common.errors import OperationError, Unreachable
from proxmox_swarm.providers.support.base import Props, log_in, say, target
from proxmox_swarm.providers.support.machine_control import control_of
from proxmox_swarm.providers.workarounds import declared_now


def is_booting(props: Props) -> bool:
    """Whether the machine is known to have started so recently that it may not answer yet."""
    return (machine := control_of(props)) is not None and machine.is_booting()


def wait_for_boot(props: Props) -> None:
    """Wait for SSH if the machine has just been started. Raises HostError."""
    if not is_booting(props):
        return
    from proxmox_swarm.host.ssh import connection

    try:
        log_in(props)
    except Unreachable:
        say("swarm", f"{props['node']} has just been started: waiting for it")
        connection.wait_for_ssh(target(props), float(props["deadlines"]["boot"]))


def is_pending(props: Props) -> bool:
    """Whether hardware changes may wait for the machine's next start."""
    return (machine := control_of(props)) is not None and machine.has_pending_changes()


def is_deleted(props: Props) -> bool:
    """Whether the machine is known not to exist."""
    return power_of(props) == "absent"


def power_of(props: Props) -> str:
    """``running``, ``stopped``, ``absent``, or the reason why the state is unknown."""
    return machine.power() if (machine := control_of(props)) else "no power control"


def require_removable(props: Props) -> None:
    """Before a node leaves the swarm: raise if its machine must not be deleted."""
    if machine := control_of(props):
        machine.require_removable()


def wait_until_free(props: Props) -> None:
    """Before a node is drained: wait until its machine can be stopped, and its GlusterFS files are on the other servers."""

    def waits(why: str) -> None:
        say("swarm", f"{props['node']} waits: {why}")

    if machine := control_of(props):
        machine.wait_until_free(waits)
    if ("glusterfs", props["node"], "") in declared_now.run.features:
        from proxmox_swarm.host.features import glusterfs

        glusterfs.await_copies(target(props), float(props["deadlines"]["drain"]), waits)


def power_cycle(props: Props) -> None:
    """Switch the machine off and on. Raises MachineOff if it stays off, and OperationError without power control."""
    if (machine := control_of(props)) is None:
        hint = "Restart the machine yourself, then run `proxmox-swarm up` again."
        raise OperationError("power cycle", target=str(target(props)), cause="no power control", hint=hint)
    machine.power_cycle()
