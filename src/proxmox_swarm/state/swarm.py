"""Views of the recorded swarm, its members and its services."""

from __future__ import annotations

from typing import NamedTuple

from proxmox_swarm.state.machines import OnNode
from proxmox_swarm.state.resource import Json, Resource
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
        return cls(
            values.get("role") or "worker", values.get("availability") or "active", dict(values.get("labels") or {})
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
    def node_id(self) -> str:
        """The node's ID in the swarm, or "" if none is recorded."""
        return str(self.outputs.get("node_id") or "")

    @property
    def adopted(self) -> bool:
        """Whether the node was a member before it was declared."""
        return bool(self.outputs.get("adopted"))

    @property
    def imported_as(self) -> str:
        """The host name that the node keeps from before it joined or was imported, or "" if it has the node's name."""
        return str(self.outputs.get("imported_as") or "")

    @property
    def description(self) -> Json:
        """The host name and size that Docker Engine reported. Empty if the settings declare the size."""
        return self.outputs.get("description") or {}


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
