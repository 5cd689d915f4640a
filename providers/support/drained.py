"""What is done to a running node while it is drained: its data disk, another engine, a restart of dockerd."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.errors import DiskAbsent
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support.base import Props, say, target, targets
from proxmox_swarm.providers.support.power_cycle import power_cycle, wait_until_free

if TYPE_CHECKING:
    from proxmox_swarm.host import state as host_state
    from proxmox_swarm.host.ssh.connection import Connection

#: A disk that can be added to a running machine is there at once.
HOT_PLUG = 5.0
DISK = 30.0


def with_node_drained(props: Props, action: Callable[[], None], leaving: Sequence[Target]) -> None:
    """What stops the engine is done with the node drained."""
    from proxmox_swarm.swarm.membership import maintenance

    maintenance.restart_engine(
        target(props),
        targets(props["managers"]),
        action,
        drain_timeout=float(props["deadlines"]["drain"]),
        back_timeout=float(props["deadlines"]["boot"]),
        retiring=leaving,
    )


def renew_engine(ssh: Connection, props: Props, spec: host_state.HostSpec, leaving: Sequence[Target]) -> dict[str, Any]:
    """Put the declared engine in the place of the one that is there, and apply the rest in the same absence."""
    from proxmox_swarm.host import docker_install
    from proxmox_swarm.host import state as host_state

    version, limit = props["docker"], float(props["deadlines"]["boot"])
    docker_install.fetch(ssh, version, timeout=limit)
    found: dict[str, Any] = {}

    def install() -> None:
        docker_install.install(ssh, version, timeout=limit, fetched=True)

    with_node_drained(props, lambda: found.update(host_state.apply(ssh, spec, install=install, renewing=True)), leaving)
    say("swarm", f"{props['node']} has engine {version}, before {props['replaced_engine']}")
    return found


def mount(
    ssh: Connection, props: Props, disk: Props, former: str | None, leaving: Sequence[Target], *, patience: float
) -> None:
    """Mount the data disk. What it gets or gains while it runs, the machine may show at its next start: then that is now."""
    from proxmox_swarm.host import data_disk
    from proxmox_swarm.host.ssh import connection

    def out(action: Callable[[], None]) -> None:
        say(props["node"], "Docker's volumes move to the data disk")
        with_node_drained(props, action, leaving)

    def start_anew() -> None:
        power_cycle(props)
        connection.wait_for_ssh(target(props), float(props["deadlines"]["boot"]))
        data_disk.ensure(ssh, disk, former, timeout=DISK)

    try:
        data_disk.ensure(ssh, disk, former, timeout=patience, around_stop=out)
    except DiskAbsent:
        if patience == DISK:
            raise
        wait_until_free(props)
        say(props["node"], "the data disk needs a power cycle to appear: drain, off, on, activate")
        with_node_drained(props, start_anew, leaving)
