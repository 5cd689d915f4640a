"""The view of a swarm node, as the managers list it."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.engine.local import host_of
from proxmox_swarm.swarm.engine.view import Json, SwarmObject

#: The node label that contains the SSH host key fingerprint of an existing host.
KEY_LABEL = "proxmox-swarm.host-key"


class Node(SwarmObject):
    """A node object (``GET /nodes``). Its ``labels`` are those that placement constraints see as ``node.labels``."""

    @staticmethod
    def planned(node_id: str, hostname: str, *, address: str = "", nano_cpus: int = 0, memory_bytes: int = 0) -> Node:
        """Return a ready node, to evaluate placement without a swarm. Set its spec with :meth:`changed`."""
        description = {"Hostname": hostname, "Resources": {"NanoCPUs": nano_cpus, "MemoryBytes": memory_bytes}}
        return Node({"ID": node_id, "Description": description, "Status": {"State": "ready", "Addr": address}})

    @property
    def hostname(self) -> str:
        """The host name that the node's engine reported, or "" before its first report."""
        return self._reported("Hostname")

    @property
    def address(self) -> str:
        """The host of a manager's Raft address, otherwise the source of the last heartbeat."""
        return host_of(self.raft_address) if self.raft_address else self.heartbeat_address

    @property
    def heartbeat_address(self) -> str:
        """The source of the last heartbeat, which constraints see as ``node.ip``."""
        return self._text("Status", "Addr")

    @property
    def raft_address(self) -> str:
        """A manager's ``host:port``, or "" for a worker."""
        return self._text("ManagerStatus", "Addr")

    @property
    def fingerprint(self) -> str:
        """The fingerprint of an existing host's SSH host key, or "" if the node is not labeled with one."""
        return self.labels.get(KEY_LABEL, "")

    @property
    def state(self) -> str:
        """The node's state: ready, down, unknown or disconnected."""
        return self._text("Status", "State") or "unknown"

    @property
    def state_reason(self) -> str:
        """The managers' explanation of the state, if any."""
        return self._text("Status", "Message")

    @property
    def is_ready(self) -> bool:
        """Whether the managers receive the node's heartbeats."""
        return self.state == "ready"

    @property
    def is_down(self) -> bool:
        """Whether the managers have stopped waiting for a heartbeat. After an election, a node is not ready or down."""
        return self.state == "down"

    @property
    def availability(self) -> str:
        """The node's availability: active, pause or drain."""
        return self._text("Spec", "Availability") or "active"

    @property
    def is_active(self) -> bool:
        """Whether the node is neither paused nor drained."""
        return self.availability == "active"

    @property
    def is_schedulable(self) -> bool:
        """Whether the scheduler assigns new tasks to the node."""
        return self.is_ready and self.is_active

    @property
    def role(self) -> str:
        """The desired role: manager or worker. :attr:`in_raft` follows after a delay."""
        return self._text("Spec", "Role") or "worker"

    @property
    def is_manager(self) -> bool:
        """Whether the desired role is manager."""
        return self.role == "manager"

    @property
    def in_raft(self) -> bool:
        """Whether the node is a Raft member, and so counts toward the quorum size."""
        return self._flag("ManagerStatus")

    @property
    def may_manage(self) -> bool:
        """Whether the node is a manager, or is being promoted or demoted."""
        return self.is_manager or self.in_raft

    @property
    def is_being_demoted(self) -> bool:
        """Whether the node is a worker that has not left Raft yet."""
        return self.in_raft and not self.is_manager

    @property
    def reachability(self) -> str:
        """The leader's view of a Raft member: reachable, unreachable or unknown. It is "" for a worker."""
        return self._text("ManagerStatus", "Reachability")

    @property
    def is_reachable_manager(self) -> bool:
        """Whether the node is a Raft member that the leader can reach."""
        return self.reachability == "reachable"

    @property
    def is_unreachable_manager(self) -> bool:
        """Whether the node is a Raft member that the leader cannot reach."""
        return self.in_raft and not self.is_reachable_manager

    @property
    def is_leader(self) -> bool:
        """Whether the node is the Raft leader."""
        return self._flag("ManagerStatus", "Leader")

    @property
    def engine_version(self) -> str:
        """The version of the node's Docker Engine."""
        return self._reported("Engine", "EngineVersion")

    @property
    def engine_labels(self) -> Mapping[str, str]:
        """The labels in the node's daemon.json, which constraints see as ``engine.labels``."""
        return self._object("Description", "Engine", "Labels")

    @property
    def os(self) -> str:
        """The operating system, such as linux."""
        return self._reported("Platform", "OS")

    @property
    def architecture(self) -> str:
        """The CPU architecture, as `uname -m` prints it."""
        return self._reported("Platform", "Architecture")

    @property
    def nano_cpus(self) -> int:
        """The CPU capacity, in billionths of a core."""
        return self._number("Description", "Resources", "NanoCPUs")

    @property
    def memory_bytes(self) -> int:
        """The memory capacity."""
        return self._number("Description", "Resources", "MemoryBytes")

    @property
    def issuer_key(self) -> str:
        """The public key of the CA that issued the node's certificate."""
        return self._text("Description", "TLSInfo", "CertIssuerPublicKey")

    def changed(self, *, role: str = "", availability: str = "", labels: Mapping[str, str] | None = None) -> Node:
        """Return a copy with these values in its spec. ``labels`` replaces all labels."""
        spec: Json = dict(self.raw_spec)
        if role:
            spec["Role"] = role
        if availability:
            spec["Availability"] = availability
        if labels is not None:
            spec["Labels"] = dict(labels)
        return Node({**self.raw, "Spec": spec})

    def as_unreachable(self) -> Node:
        """Return a manager as the leader will list it after detecting its failure."""
        return Node({**self.raw, "ManagerStatus": {**self._object("ManagerStatus"), "Reachability": "unreachable"}})

    def _reported(self, *path: str) -> str:
        """Return text that the node reported about itself, made safe to print."""
        return printable(self._text("Description", *path), keep="", replacement="?")

    def __str__(self) -> str:
        return f"{self.hostname} ({self.address}, id {self.id})"
