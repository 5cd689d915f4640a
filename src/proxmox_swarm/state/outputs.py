"""The stack's outputs, which describe the cluster at the end of the last completed `up`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.host.target import Target
from proxmox_swarm.state.resource import SIGNATURE, Json
from proxmox_swarm.state.swarm import Membership


@dataclass(frozen=True)
class OutputNode:
    """An entry of the output ``nodes``. The fields of a VM are None for an existing host, and in some older states."""

    name: str
    node_id: str
    address: str
    membership: Membership
    #: What was wrong with the node, or "".
    detail: str
    host: str | None
    vm_id: int | None
    datastore: str | None
    devices: dict[str, list[str]] | None

    @classmethod
    def of(cls, entry: Json) -> OutputNode:
        """Return the node of an entry."""
        return cls(
            name=entry["name"],
            node_id=entry.get("id") or "",
            address=entry.get("address") or "",
            membership=Membership.of(entry),
            detail=entry.get("detail") or "",
            host=entry.get("host"),
            vm_id=int(entry["vmId"]) if entry.get("vmId") else None,
            datastore=entry.get("datastore"),
            devices=entry.get("devices"),
        )


@dataclass(frozen=True)
class UndeclaredNode:
    """A member of the swarm that the stack does not manage."""

    hostname: str
    address: str
    node_id: str
    enrolled: bool


@dataclass(frozen=True)
class StackOutputs:
    """The outputs that ``components.planning.outputs`` exports. ``values`` is empty until an `up` completes."""

    values: Json = field(repr=False)

    @property
    def cluster_id(self) -> str:
        """The swarm's ID, or "" until an `up` completes."""
        return str(self.values.get("clusterId") or "")

    @property
    def nodes(self) -> dict[str, OutputNode]:
        """The managed nodes, by name."""
        return {node.name: node for node in map(OutputNode.of, self.values.get("nodes") or ())}

    @property
    def undeclared(self) -> list[UndeclaredNode]:
        """The unmanaged nodes."""
        entries = self.values.get("undeclared") or ()
        return [UndeclaredNode(e["hostname"], e["address"], e["id"], "enrolled" in e) for e in entries]

    @property
    def known_hosts(self) -> list[str]:
        """The nodes' host keys, as lines of a known-hosts file."""
        return list(self.values.get("sshKnownHosts") or ())

    @property
    def host_keys(self) -> dict[str, str]:
        """The public SSH host key of each declared node."""
        return self.values.get("sshHostKeys") or {}

    @property
    def stacks(self) -> dict[str, list[str]]:
        """The names of each declared Docker stack's services. A stack that is down has none."""
        return {**{name: [] for name in self.values.get("stacksDown") or ()}, **(self.values.get("stacks") or {})}

    @property
    def docker_context(self) -> str:
        """The command that creates a Docker context for the swarm."""
        return str(self.values["dockerContext"])

    def target(self, node: OutputNode) -> Target:
        """Return a node's SSH target. Only an existing host has a user and port of its own."""
        for login in (self.values.get("access") or {}).get("nodes") or ():
            if login["node"] == node.name and login.get("ssh_port"):
                return Target.of(login)
        return Target(node.name, node.address, self.values["sshUser"], self.host_keys.get(node.name, ""))

    def masked(self) -> Json:
        """Return the values with secrets masked, as ``pulumi stack output`` prints them."""
        return {name: _masked(value) for name, value in self.values.items()}


def _masked(value: Any) -> Any:
    if isinstance(value, dict):
        return "[secret]" if SIGNATURE in value else {name: _masked(inner) for name, inner in value.items()}
    return [_masked(inner) for inner in value] if isinstance(value, list) else value
