"""Operations that drain a running node first: mounting its data disk, upgrading its engine, restarting dockerd."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.errors import DiskAbsent
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.inputs import Props, say, target, targets
from proxmox_swarm.providers.nodes.power_cycle import power_cycle, wait_until_free

if TYPE_CHECKING:
    from proxmox_swarm.host import state as host_state
    from proxmox_swarm.host.ssh.connection import Connection

#: The seconds to wait for a hot-plugged disk. If the machine supports hot-plugging, the disk appears at once.
HOT_PLUG_TIMEOUT = 5.0
#: The seconds to wait for the data disk after a boot.
DISK_TIMEOUT = 30.0


def with_node_drained(props: Props, action: Callable[[], None], leaving: Sequence[Target]) -> None:
    """Drain the node, run an ``action`` that stops Docker Engine, and activate the node again."""
    from proxmox_swarm.swarm.membership import maintenance

    maintenance.restart_engine(
        target(props),
        targets(props["managers"]),
        action,
        drain_timeout=float(props["deadlines"]["drain"]),
        back_timeout=float(props["deadlines"]["boot"]),
        retiring=leaving,
    )


def upgrade_engine(
    ssh: Connection, props: Props, spec: host_state.HostSpec, leaving: Sequence[Target]
) -> dict[str, Any]:
    """Install the declared Docker Engine and apply the other settings during one drain. Return the actual settings."""
    from proxmox_swarm.host import docker_install
    from proxmox_swarm.host import state as host_state

    version, timeout = props["docker"], float(props["deadlines"]["boot"])
    docker_install.fetch(ssh, version, timeout=timeout)
    actual: dict[str, Any] = {}

    def install() -> None:
        docker_install.install(ssh, version, timeout=timeout, fetched=True)

    with_node_drained(
        props, lambda: actual.update(host_state.apply(ssh, spec, install=install, renewing=True)), leaving
    )
    say("swarm", f"{props['node']} upgraded from Docker Engine {props['replaced_engine']} to {version}")
    return actual


def mount(
    ssh: Connection, props: Props, disk: Props, former: str | None, leaving: Sequence[Target], *, timeout: float
) -> None:
    """Mount the data disk. If a new or grown disk does not appear in the running machine, power-cycle the machine."""
    from proxmox_swarm.host import data_disk
    from proxmox_swarm.host.ssh import connection

    def while_drained(action: Callable[[], None]) -> None:
        say(props["node"], "moving Docker's volumes to the data disk")
        with_node_drained(props, action, leaving)

    def restart_and_mount() -> None:
        power_cycle(props)
        connection.wait_for_ssh(target(props), float(props["deadlines"]["boot"]))
        data_disk.ensure(ssh, disk, former, timeout=DISK_TIMEOUT)

    try:
        data_disk.ensure(ssh, disk, former, timeout=timeout, around_stop=while_drained)
    except DiskAbsent:
        if timeout == DISK_TIMEOUT:
            raise
        wait_until_free(props)
        say(props["node"], "the data disk needs a power cycle to appear: drain, off, on, activate")
        with_node_drained(props, restart_and_mount, leaving)
