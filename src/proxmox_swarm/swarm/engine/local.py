"""The swarm state that an engine reports about itself in ``GET /info``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class LocalSwarm:
    """An engine's own view of its swarm membership and its machine.

    ``state`` is inactive, pending, active, error or locked (moby daemon/cluster/noderunner.go). ``control`` means that
    the engine runs a manager; the swarm has a quorum only if ``error`` is also empty. Only managers report
    ``cluster_id``.
    """

    state: str
    node_id: str
    node_address: str
    control: bool
    cluster_id: str
    error: str
    managers: tuple[str, ...]
    hostname: str
    engine_id: str
    root: str
    cpus: int
    memory_bytes: int
    version: str = ""
    limits_memory: bool = True

    @property
    def manages(self) -> bool:
        """Whether the engine is a manager of a swarm that has a leader."""
        return self.state == "active" and self.control and not self.error

    @property
    def expired(self) -> bool:
        """Whether the node certificate has expired, so the node cannot reconnect (swarmkit ca/certificates.go)."""
        return self.state == "error" and "not valid after" in self.error

    @property
    def irreparable(self) -> bool:
        """Whether the certificate has expired or the Raft log is damaged (swarmkit raft/storage/walwrap.go)."""
        damaged = "irreparable WAL error" in self.error or "WAL error cannot be repaired" in self.error
        return self.expired or (self.state == "error" and damaged)


def local_swarm(info: dict[str, Any]) -> LocalSwarm:
    """Parse a ``GET /info`` response.

    An engine that had to restart its swarm component (for example, a joining manager that contacted a node that was
    just demoted) reports "error" until dockerd restarts, because State() in noderunner.go checks a timer that is never
    cleared. Such an engine counts as active if it reports a node id and no error text: it has no id while it waits to
    restart, and it keeps the error text until it is ready.
    """
    swarm = info.get("Swarm") or {}
    state = swarm.get("LocalNodeState") or "inactive"
    if state == "error" and swarm.get("NodeID") and not swarm.get("Error"):
        state = "active"
    return LocalSwarm(
        state=state,
        node_id=swarm.get("NodeID") or "",
        node_address=swarm.get("NodeAddr") or "",
        control=bool(swarm.get("ControlAvailable")),
        cluster_id=(swarm.get("Cluster") or {}).get("ID") or "",
        error=swarm.get("Error") or "",
        managers=tuple(host_of(m.get("Addr", "")) for m in swarm.get("RemoteManagers") or ()),
        hostname=info.get("Name") or "",
        engine_id=info.get("ID") or "",
        root=info.get("DockerRootDir") or "/var/lib/docker",
        cpus=info.get("NCPU") or 0,
        memory_bytes=info.get("MemTotal") or 0,
        version=info.get("ServerVersion") or "",
        limits_memory=info.get("MemoryLimit") is not False,
    )


def host_of(address: str) -> str:
    """Return the host part of ``host:port`` or ``[v6]:port``."""
    return address.rpartition(":")[0].strip("[]") if ":" in address else address


def with_port(address: str, port: int) -> str:
    """Return ``host:port``, with brackets around an IPv6 address."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
