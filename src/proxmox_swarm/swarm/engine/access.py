"""The interface through which swarm operations reach nodes: their engines, a few host commands, and the clock.

The default implementation uses SSH (:mod:`proxmox_swarm.swarm.engine.ssh_access`). Tests pass a fake.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.ports import PortSpec
from proxmox_swarm.swarm.engine.ssh_access import DOCKERD_TIMEOUT, SshAccess

if TYPE_CHECKING:
    from proxmox_swarm.host.facts import HostFacts
    from proxmox_swarm.host.probes import Endpoint, Probes, Results
    from proxmox_swarm.host.storage import PathFacts

__all__ = ["DOCKERD_TIMEOUT", "SSH", "Access", "get_local_swarm_info"]


class Access(Protocol):
    """The operations on nodes that the swarm code requires. ``root`` is dockerd's data directory."""

    @property
    def clock(self) -> Clock:
        """The clock that all deadlines use."""

    def engine(self, target: Target) -> EngineApi:
        """Return a client for the node's engine, without connecting yet."""

    def cluster_on_disk(self, target: Target, root: str) -> str:
        """Return the swarm id in the node's certificate, or "" if it has no certificate. Raises HostError."""

    def role_on_disk(self, target: Target, root: str) -> str:
        """Return the role in the node's certificate (manager or worker), or "" without one. Raises HostError."""

    def host_facts(self, target: Target, mounts: Sequence[str]) -> HostFacts:
        """Return the node's free disk space and its certificate, even if dockerd is stopped. Raises HostError."""

    def path_facts(self, target: Target, paths: Sequence[str]) -> list[PathFacts]:
        """Return the file system of each path on the node, and whether the path exists. Raises HostError."""

    def probe(self, target: Target, probes: Probes) -> Results:
        """Test what the node's tasks can do. Raises HostError."""

    def closed_from_here(self, endpoints: list[Endpoint], timeout: float) -> list[Endpoint]:
        """Return the TCP ports that this computer cannot connect to."""

    def closed_ports(self, joiner: Target, manager: Target, peers: Sequence[str], spec: PortSpec) -> list[str]:
        """Return a description of each blocked port between a joining node and the managers. Raises HostError."""

    def runs_network_agent(self, target: Target) -> bool:
        """Return whether dockerd's overlay network agent is listening on its port. Raises HostError."""

    def addresses(self, target: Target) -> list[str]:
        """Return the IP addresses of the node's interfaces, except loopback. Raises HostError."""

    def leave_as_same_node(self, target: Target, root: str) -> None:
        """Make a worker leave the swarm but keep its certificate, so it rejoins with the same id. Raises HostError."""

    def forget_node(self, target: Target, root: str) -> None:
        """Delete the certificate that :meth:`leave_as_same_node` kept. Raises HostError."""

    def set_hostname(self, target: Target, name: str) -> None:
        """Set the node's host name, immediately and permanently. Raises HostError."""

    def stop_engine(self, target: Target) -> None:
        """Stop dockerd. A timer on the node starts dockerd again if the caller never does. Raises HostError."""

    def start_engine(self, target: Target) -> None:
        """Start dockerd unless it is running. Raises HostError."""


SSH: Access = SshAccess()


def get_local_swarm_info(access: Access, target: Target) -> LocalSwarm | None:
    """Return the swarm state that a node's engine reports about itself, or None if the engine does not respond."""
    try:
        return access.engine(target).info()
    except OperationError:
        return None
