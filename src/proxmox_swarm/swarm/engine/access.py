"""What the domain asks of the nodes: their engines, the little that is read from their hosts, and the time.

By SSH (:mod:`proxmox_swarm.swarm.engine.ssh_access`), unless a test puts a world of its own in its place.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.ports import PortSpec
from proxmox_swarm.swarm.engine.ssh_access import DOCKERD_TIMEOUT, SshAccess

if TYPE_CHECKING:
    from proxmox_swarm.host.facts import HostFacts

__all__ = ["DOCKERD_TIMEOUT", "SSH", "Access", "get_local_swarm_info"]


class Access(Protocol):
    """See the module."""

    @property
    def clock(self) -> Clock:
        """The clock of all deadlines."""

    def engine(self, target: Target) -> EngineApi:
        """The engine of a host. Does not connect yet."""

    def cluster_on_disk(self, target: Target, root: str) -> str:
        """The id of the swarm that the host's node certificate is for; "" without one. Raises HostError."""

    def role_on_disk(self, target: Target, root: str) -> str:
        """The role that the host's node certificate is for, manager or worker; "" without one. Raises HostError."""

    def host_facts(self, target: Target, mounts: Sequence[str]) -> HostFacts:
        """Free space on the host's disks and its node certificate, whether dockerd runs or not. Raises HostError."""

    def closed_ports(self, joiner: Target, manager: Target, peers: Sequence[str], spec: PortSpec) -> list[str]:
        """Each port that does not get through, in words. Raises HostError."""

    def runs_network_agent(self, target: Target) -> bool:
        """Whether dockerd's agent for overlay networks listens on its port. Raises HostError."""

    def addresses(self, target: Target) -> list[str]:
        """The IP addresses of the host's interfaces, without loopback. Raises HostError."""

    def leave_as_same_node(self, target: Target, root: str) -> None:
        """Make a worker leave and keep its certificate: its next join is as the same node. Raises HostError."""

    def forget_node(self, target: Target, root: str) -> None:
        """Delete the certificate that :meth:`leave_as_same_node` kept. Raises HostError."""

    def set_hostname(self, target: Target, name: str) -> None:
        """Set the host name, now and for later boots. Raises HostError."""

    def stop_engine(self, target: Target) -> None:
        """Stop dockerd; a timer on the host starts it again if nothing else does. Raises HostError."""

    def start_engine(self, target: Target) -> None:
        """Start dockerd, if it does not run. Raises HostError."""


SSH: Access = SshAccess()


def get_local_swarm_info(access: Access, target: Target) -> LocalSwarm | None:
    """What a host's engine says of its own place in a swarm; None when it does not answer."""
    try:
        return local_swarm(access.engine(target).info())
    except OperationError:
        return None
