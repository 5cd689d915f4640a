"""The steps around a power cycle or the removal of a node, for machines with and without a ``MachineControl``."""

from __future__ import annotations

from proxmox_swarm.common.errors import OperationError, Unreachable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Props, log_in, say, target
from proxmox_swarm.providers.nodes.machine_control import control_of


def is_booting(props: Props) -> bool:
    """Return whether the machine is known to have started so recently that it may not respond yet."""
    return (machine := control_of(props)) is not None and machine.is_booting()


def wait_for_boot(props: Props) -> None:
    """Wait for SSH if the machine has just been started. Raises HostError."""
    if not is_booting(props):
        return
    from proxmox_swarm.host.ssh import connection

    try:
        log_in(props)
    except Unreachable:
        say("swarm", f"{props['node']} has just been started: waiting for it to boot")
        connection.wait_for_ssh(target(props), float(props["deadlines"]["boot"]))


def is_pending(props: Props) -> bool:
    """Return whether hardware changes may be waiting for the machine's next start."""
    return (machine := control_of(props)) is not None and machine.has_pending_changes()


def is_deleted(props: Props) -> bool:
    """Return whether the machine is known not to exist."""
    return power_of(props) == "absent"


def power_of(props: Props) -> str:
    """Return ``running``, ``stopped``, ``absent``, or the reason why the machine's status is unknown."""
    return machine.power() if (machine := control_of(props)) else "no power control"


def require_removable(props: Props, *, quiet: bool = False) -> None:
    """Raise if the node's machine must not be deleted. Call this before the node leaves the swarm."""
    if machine := control_of(props):
        machine.require_removable(quiet=quiet)


def wait_until_free(props: Props) -> None:
    """Wait until the machine can be stopped and its GlusterFS files are replicated. Call this before a drain."""

    def report_wait(reason: str) -> None:
        say("swarm", f"{props['node']} is waiting: {reason}")

    if machine := control_of(props):
        machine.wait_until_free(report_wait)
    if ("glusterfs", props["node"], "") in provider_run.current.declared.features:
        from proxmox_swarm.host.features import glusterfs

        glusterfs.wait_for_healing(target(props), float(props["deadlines"]["drain"]), report_wait)


def power_cycle(props: Props) -> None:
    """Switch the machine off and on. Raises MachineOff if it stays off, and OperationError without power control."""
    if (machine := control_of(props)) is None:
        hint = "Restart the machine yourself, then run `up` again."
        raise OperationError("power cycle", target=str(target(props)), cause="no power control", hint=hint)
    machine.power_cycle()
