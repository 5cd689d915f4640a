"""``State``: the resources that Pulumi has recorded for a stack."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import Target, known_hosts_name
from proxmox_swarm.state.machines import (
    OnNode,
    RecordedClaim,
    RecordedFirstBoot,
    RecordedHost,
    RecordedSnippet,
    RecordedVm,
)
from proxmox_swarm.state.outputs import StackOutputs
from proxmox_swarm.state.resource import Json, Resource
from proxmox_swarm.state.swarm import RecordedCluster, RecordedMember, RecordedNetwork, RecordedService, RecordedVolumes
from proxmox_swarm.state.urn import COMPONENT, DYNAMIC, Kind
from proxmox_swarm.state.version import require_supported

if TYPE_CHECKING:
    from proxmox_swarm.settings.record import Record

R = TypeVar("R", bound=Resource)
_VIEWS: Mapping[str, type[Resource]] = {
    Kind.VM: RecordedVm,
    Kind.SNIPPET: RecordedSnippet,
    Kind.CLAIM: RecordedClaim,
    Kind.FIRST_BOOT: RecordedFirstBoot,
    Kind.HOST_STATE: RecordedHost,
    Kind.CLUSTER: RecordedCluster,
    Kind.MEMBER: RecordedMember,
    Kind.SERVICE: RecordedService,
    Kind.NETWORK: RecordedNetwork,
    Kind.VOLUMES: RecordedVolumes,
}


class UnreadableState(CommandError):
    """Pulumi returned something that is not a state. Treating it as empty would turn off every guard."""

    def __init__(self, cause: str) -> None:
        super().__init__(
            f"cannot read the Pulumi state: {cause}. Check that `pulumi stack export` prints the state, "
            "and that the Pulumi CLI is the version that proxmox-swarm installs"
        )


def resource_of(record: Json) -> Resource:
    """Return the most specific view of a record from a state, a preview step or an engine event."""
    return _VIEWS.get(Resource(record).type, Resource)(record)


@dataclass(frozen=True)
class State:
    """A view of a Pulumi deployment. Edits change ``deployment`` in place, so unknown keys are preserved.

    Lists include replaced resources that await deletion. Dictionaries by name have only the current resources.
    """

    deployment: Json = field(default_factory=dict, repr=False)

    @classmethod
    def from_export(cls, text: str | bytes) -> State:
        """Return the state in the output of ``pulumi stack export``. Raises UnreadableState."""
        try:
            exported = json.loads(text)
        except ValueError:
            raise UnreadableState("the export is not valid JSON") from None
        if not isinstance(exported, dict) or "deployment" not in exported:
            raise UnreadableState("the export has no `deployment`")
        return cls.from_deployment(exported["deployment"])

    @classmethod
    def from_deployment(cls, deployment: object) -> State:
        """Return the state of an export's or checkpoint's deployment. A new stack has None. Raises UnreadableState."""
        if deployment is None:
            return cls()
        if not isinstance(deployment, dict):
            raise UnreadableState("the deployment is not an object")
        records = deployment.get("resources") or []
        if not isinstance(records, list) or not all(isinstance(record, dict) and "urn" in record for record in records):
            raise UnreadableState("`resources` is not a list of resources")
        return cls(deployment)._supported()

    @classmethod
    def from_invoke(cls, result: Mapping[str, Any] | None) -> State:
        """Return the state in the result of a program's ``readStackResourceOutputs``. Raises UnreadableState.

        The result has no inputs, parents, options or pending deletions. A preview with ``--refresh`` does not save what
        it finds, so it gets the state before that refresh.
        """
        found = (result or {}).get("outputs")
        if not isinstance(found, dict) or not all(isinstance(e, dict) and "outputs" in e for e in found.values()):
            raise UnreadableState("the engine did not return the outputs of the stack's resources")
        return cls({"resources": [{**entry, "urn": urn} for urn, entry in found.items()]})._supported()

    def _supported(self) -> State:
        """Return this state. Raises NewerState if this version could misread it."""
        for resource in self.resources:
            if resource.type.startswith((COMPONENT, DYNAMIC)):
                require_supported(resource.outputs)
        return self

    @property
    def resources(self) -> list[Resource]:
        """All resources, each after those that it depends on."""
        return [resource_of(record) for record in self.deployment.get("resources") or ()]

    @property
    def pending(self) -> list[Resource]:
        """The resources that Pulumi was working on when the last run was killed."""
        return [resource_of(operation["resource"]) for operation in self._operations]

    @property
    def pending_creations(self) -> list[Resource]:
        """The resources that Pulumi was creating when the last run was killed."""
        return [resource_of(operation["resource"]) for operation in self._operations if operation["type"] == "creating"]

    @property
    def _operations(self) -> list[Json]:
        return self.deployment.get("pending_operations") or []

    def has_records_of(self, other: State) -> bool:
        """Return whether both states have the same resources and pending operations."""
        mine, theirs = ([resource.record for resource in state.resources] for state in (self, other))
        return mine == theirs and self._operations == other._operations

    def all(self, view: type[R]) -> list[R]:
        """Return the resources that have a view such as ``RecordedVm``."""
        return [resource for resource in self.resources if isinstance(resource, view)]

    def named(self, kind: str, within: Kind | None = None) -> dict[str, Resource]:
        """Return the current resources of a type, by name. ``within`` is the type of a required ancestor."""
        return self._named(kind, Resource, within)

    def _named(self, kind: str, view: type[R], within: Kind | None = Kind.SWARM_CLUSTER) -> dict[str, R]:
        found = (r for r in map(view, self.deployment.get("resources") or ()) if r.type == kind)
        return {r.name: r for r in found if not r.pending_deletion and (within is None or r.urn.within(within))}

    @property
    def outputs(self) -> StackOutputs:
        """The stack's outputs."""
        return StackOutputs(next((r.outputs for r in self.resources if r.type == Kind.ROOT), {}))

    @property
    def cluster(self) -> RecordedCluster | None:
        """The swarm, if it exists."""
        return next(iter(self._named(Kind.CLUSTER, RecordedCluster).values()), None)

    @property
    def swarm_id(self) -> str:
        """The ID of the swarm, or "" before it exists. Unlike the outputs, this does not need a completed `up`."""
        return cluster.swarm_id if (cluster := self.cluster) else ""

    @property
    def ca_generation(self) -> int | None:
        """The generation of the swarm's root CA, or None before the swarm exists."""
        return next((int(r.outputs["generation"]) for r in self._named(Kind.CA_ROTATION, Resource).values()), None)

    @property
    def members(self) -> dict[str, RecordedMember]:
        """The membership of each node that has joined."""
        return self._named(Kind.MEMBER, RecordedMember)

    @property
    def member_targets(self) -> dict[str, Target]:
        """The SSH target of each node that has joined."""
        return {name: target for name, member in self.members.items() if (target := member.target)}

    @property
    def manager_targets(self) -> list[Target]:
        """The SSH target of each manager."""
        return [target for member in self.members.values() if member.is_manager and (target := member.target)]

    @property
    def hostnames(self) -> dict[str, str]:
        """The host name of each node that keeps the one it had before it joined or was imported."""
        return {name: member.imported_as for name, member in self.members.items() if member.imported_as}

    @property
    def hosts(self) -> dict[str, RecordedHost]:
        """The operating system and Docker Engine of each node that has booted."""
        return self._named(Kind.HOST_STATE, RecordedHost)

    @property
    def booted(self) -> list[Target]:
        """The SSH target of each machine that has booted."""
        return [target for host in self.all(RecordedHost) if (target := host.target)]

    @property
    def known_hosts(self) -> list[str]:
        """The host keys of the booted machines, as lines of a known-hosts file."""
        return [f"{known_hosts_name(target.address, target.port)} {target.host_key}" for target in self.booted]

    @property
    def host_claims(self) -> dict[str, OnNode]:
        """The claim on each existing host."""
        return self._named(Kind.HOST_CLAIM, OnNode)

    @property
    def claims(self) -> dict[str, RecordedClaim]:
        """The claim of each node that runs in a VM."""
        return self._named(Kind.CLAIM, RecordedClaim)

    @property
    def claim_ids(self) -> set[str]:
        """The IDs that mark this stack's VMs."""
        return {claim.claim_id for claim in self.all(RecordedClaim) if claim.claim_id}

    @property
    def first_boots(self) -> dict[str, RecordedFirstBoot]:
        """The user-data of each node that runs in a VM."""
        return self._named(Kind.FIRST_BOOT, RecordedFirstBoot)

    @property
    def snippets(self) -> dict[str, RecordedSnippet]:
        """The files that the VMs read when they boot. A first-boot file has the name of its node."""
        return {r.name: r for r in self._of_machines(RecordedSnippet) if not r.pending_deletion}

    @property
    def own_vms(self) -> list[RecordedVm]:
        """The nodes' VMs and holder VMs, without any VM that a user's program added."""
        return self._of_machines(RecordedVm)

    @property
    def vms(self) -> dict[str, RecordedVm]:
        """The nodes' VMs and holder VMs, by name."""
        return {vm.name: vm for vm in self.own_vms if not vm.pending_deletion}

    def _of_machines(self, view: type[R]) -> list[R]:
        return [r for r in self.all(view) if r.in_cluster and r.urn.child_of(Kind.VIRTUAL_MACHINE)]

    @property
    def vm_hosts(self) -> dict[str, str]:
        """The Proxmox VE host of each node's VM. Known only in an exported state."""
        return {vm.name: str(vm.host) for vm in self.all(RecordedVm) if vm.is_node and not vm.pending_deletion}

    @property
    def hosts_of_nodes(self) -> dict[str, list[str]]:
        """The Proxmox VE hosts that each node needs: its VM's host, and the hosts that store its first-boot files."""
        claims = self.claims  # A program's state has no parents, so there the names identify a node's resources.
        vms = {name: vm for name, vm in self.vms.items() if vm.is_node or name in claims}
        hosts = {name: [str(vm.host)] for name, vm in vms.items()}
        for name, snippet in self.snippets.items():
            if (node := snippet.node or name) in hosts:
                hosts[node].append(str(snippet.host))
        for name, vm in vms.items():
            if vm.build:
                hosts[name].append(vm.build.host)
        return hosts

    @property
    def proxmox_hosts(self) -> set[str]:
        """The Proxmox VE hosts that have a recorded or pending resource."""
        return {resource.host for resource in (*self.resources, *self.pending_creations) if resource.host}

    @property
    def unfinished_vms(self) -> dict[str, int]:
        """The ID of each VM whose creation is still pending, by name. A VM and its resource have the same name."""
        # During a replacement the old VM is deleted first, but stays in the state with a flag until its successor exists.
        created = {r.urn for r in self.resources if not (r.pending_replacement or r.pending_deletion)}
        return {r.name: r.vm_id for r in self.pending_creations if isinstance(r, RecordedVm) and r.urn not in created}

    @property
    def services(self) -> dict[str, RecordedService]:
        """The services of all Docker stacks, including those that a user's program declares."""
        return self._named(Kind.SERVICE, RecordedService, None)

    @property
    def volumes(self) -> dict[str, RecordedVolumes]:
        """The volumes of each Docker stack of the settings."""
        return self._named(Kind.VOLUMES, RecordedVolumes, Kind.WORKLOADS)

    @property
    def workloads(self) -> Json:
        """The outputs of the ``Workloads`` component, which has the Docker stacks of the settings."""
        return next((component.outputs for component in self.named(Kind.WORKLOADS).values()), {})

    @property
    def protected_by_option(self) -> bool:
        """Whether the program gave the cluster the resource option ``protect``. Known only in an exported state."""
        return any(cluster.protected for cluster in self.named(Kind.SWARM_CLUSTER).values())

    @property
    def settings(self) -> Record | None:
        """The settings of the last `up`, or None if it failed early or was made by a version that recorded none."""
        from proxmox_swarm.settings.record import OUTPUT, Record  # The provider process does not need the settings.

        found = (cluster.outputs.get(OUTPUT) for cluster in self.named(Kind.SWARM_CLUSTER).values())
        return next((Record.read(text) for text in found if isinstance(text, str)), None)

    def copy(self) -> State:
        """Return a state that can be edited independently."""
        return copy.deepcopy(self)

    def remove(self, condition: Callable[[Resource], bool]) -> list[Resource]:
        """Remove the matching resources, and return them. References to them stay: see ``Resource.drop_references``."""
        removed = list(filter(condition, self.resources))
        if removed:
            self.deployment["resources"] = [r.record for r in self.resources if r not in removed]
        return removed

    def remove_pending(self, condition: Callable[[Resource], bool]) -> None:
        """Remove the pending operations on the matching resources."""
        self._operations[:] = [o for o in self._operations if not condition(resource_of(o["resource"]))]

    def replace_urns(self, urns: Mapping[str, str]) -> None:
        """Replace each old URN by its new one, in the resources and in every reference to them."""
        for resource in self.resources:
            resource.record.update(_with_urns(resource.record, urns))


def _with_urns(value: Any, urns: Mapping[str, str]) -> Any:
    if isinstance(value, dict):
        return {key: _with_urns(inner, urns) for key, inner in value.items()}
    if isinstance(value, list):
        return [_with_urns(inner, urns) for inner in value]
    return urns.get(value, value) if isinstance(value, str) else value
