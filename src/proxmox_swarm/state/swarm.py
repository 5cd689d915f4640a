"""Views of the recorded swarm, its members and its workloads."""

from __future__ import annotations

from typing import NamedTuple

from proxmox_swarm.state.machines import OnNode
from proxmox_swarm.state.resource import SIGNATURE, Json, Resource
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.nodes import NAME_LABEL
from proxmox_swarm.swarm.membership.member import Availability, Role, Verdict


class RecordedCluster(Resource):
    """The swarm."""

    @property
    def swarm_id(self) -> str:
        """The swarm's ID, or "" if none is recorded."""
        return str(self.outputs.get("cluster_id") or "")

    @property
    def verdict(self) -> str:
        """The result of the last refresh, such as ``unreachable``."""
        return str(self.outputs.get("verdict") or "ok")


class Membership(NamedTuple):
    """The fields of a member that can drift."""

    role: Role
    availability: Availability
    labels: dict[str, str]

    @classmethod
    def of(cls, values: Json) -> Membership:
        """Return the fields among a member's values."""
        labels = values.get("labels")  # Pulumi stores a string for an output that is unknown.
        return cls(
            values.get("role") or "worker",
            values.get("availability") or "active",
            dict(labels) if isinstance(labels, dict) else {},
        )


class RecordedMember(OnNode):
    """A node's membership in the swarm."""

    @property
    def actual(self) -> Membership:
        """The role, availability and labels that the last `up` or refresh found."""
        return Membership.of(self.inputs | self.outputs)

    @property
    def declared(self) -> Membership:
        """The role, availability and labels that the last `up` applied."""
        return Membership.of(self.inputs | self.outputs | (self.outputs.get("declared") or {}))

    @property
    def is_manager(self) -> bool:
        """Whether the node was last found to be a manager."""
        return self.actual.role == "manager"

    @property
    def verdict(self) -> Verdict:
        """The result of the last `up` or refresh."""
        return self.outputs.get("verdict") or "ok"

    @property
    def swarm_id(self) -> str:
        """The ID of the swarm that the node has joined."""
        return str(self._declared["cluster_id"])

    @property
    def node_id(self) -> str:
        """The node's ID in the swarm, or "" if none is recorded."""
        return str(self.outputs.get("node_id") or "")

    @property
    def leaderless(self) -> bool:
        """Whether the node's engine responded, but its swarm had no leader."""
        return bool(self.outputs.get("leaderless"))

    @property
    def adopted(self) -> bool:
        """Whether the node was a member before it was declared."""
        return bool(self.outputs.get("adopted"))

    @property
    def imported_as(self) -> str:
        """The host name that the node keeps from before it joined or was imported, or "" if it has the node's name."""
        return str(self.outputs.get("imported_as") or "")

    @property
    def hardware(self) -> Json | None:
        """The machine's settings that take effect at a power cycle, if any are recorded."""
        return self.outputs.get("hardware")

    @property
    def description(self) -> Json:
        """The host name and size that Docker Engine reported. Empty if the settings declare the size."""
        return self.outputs.get("description") or {}

    def as_listed(self) -> Node:
        """Return the node as a manager would list it, as far as the state knows it."""
        role, availability, labels = self.actual
        node = Node.planned(self.node_id, self.imported_as or self.name, address=self._declared.get("address") or "")
        return node.changed(role=role, availability=availability, labels={**labels, NAME_LABEL: self.name})


class RecordedService(Resource):
    """A service of a Docker stack."""

    @property
    def stack(self) -> str:
        """The name of the Docker stack. Known only in an exported state."""
        return self.parent.name

    @property
    def written(self) -> Json:
        """The provider's record of its last deployment."""
        return self.outputs.get("written") or {}

    @property
    def kept_running(self) -> bool:
        """Whether the tasks kept running after the last deployment, rather than running to completion."""
        return bool((self.written.get("deployed") or {}).get("running"))

    @property
    def uses_mesh(self) -> bool:
        """Whether the service publishes a port through the routing mesh."""
        ports = self._declared.get("ports") or {}
        entries = [entry for same in ports.values() for entry in (same if isinstance(same, list) else [same])]
        return any(isinstance(entry, dict) and entry.get("publish_mode") != "host" for entry in entries)

    @property
    def has_virtual_ip(self) -> bool:
        """Whether the service's name resolves to a virtual IP, and not to its tasks."""
        return self._declared.get("endpoint_mode") != "dnsrr"

    @property
    def runs_tasks(self) -> bool:
        """Whether the service keeps any task running, unlike a job or a service without replicas."""
        values = self.inputs | self.outputs
        return values.get("replicas") != 0 and not str(values.get("mode")).endswith("-job")

    @property
    def constraints(self) -> list[str]:
        """The declared placement constraints, without those that are encrypted."""
        found = (self.inputs | self.outputs).get("constraints")
        return [text for text in found if isinstance(text, str)] if isinstance(found, list) else []

    @property
    def homes(self) -> dict[str, str]:
        """The node that has each of the service's local volumes and paths, without those that are encrypted."""
        found = (self.inputs | self.outputs).get("homes") or {}
        return {key: node for key, node in found.items() if isinstance(node, str) and SIGNATURE not in found}

    @property
    def network_ids(self) -> list[str]:
        """The IDs of the networks that the service is attached to."""
        return list(self.outputs.get("network_ids") or ())

    @property
    def removes_volumes(self) -> bool:
        """Whether removing the service removes its volumes. Only a state without ``Volumes`` resources records this."""
        return self.outputs.get("volumes") == "remove"


class RecordedVolumes(Resource):
    """The volumes of a Docker stack."""

    @property
    def prefix(self) -> str:
        """The prefix of the volumes' names."""
        return str(self.outputs["prefix"])

    @property
    def remove(self) -> bool:
        """Whether the volumes are deleted with the stack."""
        return bool(self.outputs["remove"])

    @property
    def owned(self) -> dict[str, str]:
        """The owner of each volume that the stack has created."""
        return dict(self.outputs.get("owned") or {})

    @property
    def removed_services(self) -> list[str]:
        """The services that the stack no longer declares."""
        return list(self.outputs.get("removed_services") or ())


class RecordedNetwork(Resource):
    """A network of the swarm."""

    @property
    def network_id(self) -> str:
        """The network's ID in the swarm."""
        return str(self.outputs["network_id"])

    @property
    def is_ingress(self) -> bool:
        """Whether this is the network of the routing mesh."""
        return bool(self.outputs.get("ingress"))
