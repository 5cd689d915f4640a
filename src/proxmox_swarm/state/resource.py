"""One resource of a state, a preview step or an engine event."""

from __future__ import annotations

from collections.abc import Container
from typing import Any

from proxmox_swarm.state.urn import COMPONENT, DYNAMIC, PROVIDER, PROXMOX, Kind, Urn, short_type

Json = dict[str, Any]
#: The key that marks an encrypted value.
SIGNATURE = "4dabf18193072939515e22adb298388d"


class Resource:
    """A view of Pulumi's record of a resource. Edits change that record in place, so unknown keys are preserved.

    The state that a program reads has only the URN, the type and the outputs of each resource.
    """

    def __init__(self, record: Json) -> None:
        self.record = record

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.urn})"  # The values may be secret.

    def __eq__(self, other: object) -> bool:
        """Return whether both view the same record. A replaced resource has the same URN as its successor."""
        return isinstance(other, Resource) and self.record is other.record

    def __hash__(self) -> int:
        return id(self.record)

    @property
    def urn(self) -> Urn:
        """The URN."""
        return Urn(self.record["urn"])

    @property
    def name(self) -> str:
        """The Pulumi name."""
        return self.urn.name

    @property
    def type(self) -> str:
        """The type, which compares equal to a :class:`Kind`."""
        return self.record.get("type") or self.urn.type

    @property
    def short_type(self) -> str:
        """The last part of the type, such as ``Member``."""
        return short_type(self.type)

    @property
    def id(self) -> str:
        """The ID that the provider assigned, or "" for a component."""
        return str(self.record.get("id") or self.outputs.get("id") or "")

    @property
    def parent(self) -> Urn:
        """The parent's URN, which is empty for the root."""
        return Urn(self.record.get("parent") or "")

    @property
    def inputs(self) -> Json:
        """The values that the program declared."""
        return self.record.get("inputs") or {}

    @property
    def outputs(self) -> Json:
        """The values that the provider returned. Those of a dynamic or Proxmox VE resource repeat its inputs."""
        return self.record.get("outputs") or {}

    @property
    def sides(self) -> list[Json]:
        """The inputs and the outputs, if not empty, for an edit that applies to both."""
        return [values for values in (self.inputs, self.outputs) if values]

    @property
    def _declared(self) -> Json:
        """The inputs, or their copy in the outputs if the record has none."""
        return self.inputs or (self.outputs if self.is_dynamic or self.is_proxmox else {})

    @property
    def is_dynamic(self) -> bool:
        """Whether one of this project's providers manages the resource."""
        return self.type.startswith(DYNAMIC)

    @property
    def is_proxmox(self) -> bool:
        """Whether the Proxmox VE provider manages the resource."""
        return self.type.startswith(PROXMOX)

    @property
    def is_component(self) -> bool:
        """Whether this is one of this project's components."""
        return self.type.startswith(COMPONENT)

    @property
    def is_provider(self) -> bool:
        """Whether this is the configuration of a provider."""
        return self.type.startswith(PROVIDER)

    @property
    def is_builtin(self) -> bool:
        """Whether the type is Pulumi's own: the root, a provider or a stack reference."""
        return self.type.startswith("pulumi:")

    @property
    def in_cluster(self) -> bool:
        """Whether the resource is part of ``SwarmCluster``, rather than a workload or a user's own resource."""
        return self.urn.within(Kind.SWARM_CLUSTER)

    @property
    def custom(self) -> bool:
        """Whether a provider manages the resource, unlike a component."""
        return bool(self.record.get("custom"))

    @property
    def protected(self) -> bool:
        """Whether Pulumi refuses to delete the resource."""
        return bool(self.record.get("protect"))

    @protected.setter
    def protected(self, value: bool) -> None:
        self.record["protect"] = value

    @property
    def retained(self) -> bool:
        """Whether a deletion only removes the resource from the state."""
        return bool(self.record.get("retainOnDelete"))

    @retained.setter
    def retained(self, value: bool) -> None:
        self.record["retainOnDelete"] = value

    @property
    def pending_deletion(self) -> bool:
        """Whether the resource was replaced, and still has to be deleted."""
        return bool(self.record.get("delete"))

    @property
    def pending_replacement(self) -> bool:
        """Whether the resource was deleted, and its successor still has to be created."""
        return bool(self.record.get("pendingReplacement"))

    @property
    def init_errors(self) -> list[str]:
        """The errors of a resource that exists, but did not become ready."""
        return self.record.get("initErrors") or []

    @property
    def trigger(self) -> str:
        """The value whose change replaces the resource, or "" if it has none."""
        return str(self.record.get("replacementTrigger") or "")

    @trigger.setter
    def trigger(self, value: str) -> None:
        self.record["replacementTrigger"] = value

    @property
    def dependencies(self) -> list[Urn]:
        """The resources that this one depends on."""
        return [Urn(urn) for urn in self.record.get("dependencies") or ()]

    @property
    def node(self) -> str | None:
        """The node that the resource belongs to: its ``node`` input, or the name of its VM component."""
        if node := self._declared.get("node"):
            return str(node)
        parent = self.parent
        is_node = parent.type == Kind.VIRTUAL_MACHINE and parent.child_of(
            Kind.SWARM_CLUSTER
        )  # Others are a user's own.
        return parent.name if is_node else None

    @property
    def host(self) -> str | None:
        """The Proxmox VE host, or None if this is not a Proxmox VE resource."""
        return self._declared.get("nodeName")

    @property
    def on_existing_host(self) -> bool:
        """Whether this ``HostState`` or ``Member`` belongs to an existing host rather than a VM."""
        return bool(self._declared.get("shared"))

    def drop_references(self, urns: Container[str]) -> bool:
        """Remove the dependencies on these URNs. Returns whether there were any."""
        by_property = {key: found or [] for key, found in (self.record.get("propertyDependencies") or {}).items()}
        kept = [urn for urn in self.dependencies if urn not in urns]
        kept_by_property = {key: [urn for urn in found if urn not in urns] for key, found in by_property.items()}
        changed = (kept, kept_by_property) != (self.dependencies, by_property)
        if changed:
            self.record.update(dependencies=kept, propertyDependencies=kept_by_property)
        return changed

    def restore(self, earlier: Resource) -> None:
        """Take over the ID and values of a resource that this one replaced, and cancel any pending deletion."""
        self.record.update({key: earlier.record[key] for key in ("id", "inputs", "outputs")})
        self.record.pop("delete", None)


def changes_protection(old: Resource | None, new: Resource | None) -> bool:
    """Return whether a step sets or clears ``protect``. If nothing else changes, Pulumi reports the step as ``same``."""
    return old is not None and new is not None and old.protected != new.protected
