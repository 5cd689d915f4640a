"""The nodes and services that `up` deployed: the part of a state that commands need to find and judge them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from proxmox_swarm.state.model import State
from proxmox_swarm.state.resource import SIGNATURE
from proxmox_swarm.state.urn import Kind
from proxmox_swarm.swarm.objects.labels import has_external_replicas
from proxmox_swarm.swarm.services.expected import ExpectedService
from proxmox_swarm.swarm.status.report import ExpectedNode


@dataclass(frozen=True)
class Deployed:
    """The nodes and services that `up` deployed. It has no secrets, because it is also saved as a local copy."""

    cluster_id: str
    nodes: tuple[ExpectedNode, ...]
    services: tuple[ExpectedService, ...]
    #: The Docker stacks that `stacks down` removed.
    down: tuple[str, ...] = ()
    #: The Docker stacks that the user's own program declares.
    in_python: tuple[str, ...] = ()
    #: The host key of each node that `up` skipped before it had joined, such as an offline worker.
    skipped: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, state: State) -> Deployed | None:
        """Return what an exported state records, or None if no `up` has completed."""
        outputs = state.outputs
        if not outputs.cluster_id:
            return None
        stacks, joined = state.named(Kind.STACK), outputs.nodes
        # The outputs still list a service that a refresh or a failed replacement has removed from the resources.
        services = {
            name: ExpectedService(name, stack)
            for stack, component in stacks.items()
            for name in _names(component.outputs.get("services") or outputs.stacks.get(stack))
        }
        for name, service in state.services.items():
            expected = expected_service(name, service.stack, service.inputs)
            services[name] = replace(expected, kept_running=service.kept_running)
        return cls(
            outputs.cluster_id,
            tuple(_nodes(state)),
            tuple(services.values()),
            down=tuple(sorted(outputs.stacks.keys() - stacks.keys())),
            in_python=tuple(name for name, component in stacks.items() if not component.urn.within(Kind.WORKLOADS)),
            skipped={name: key for name, key in outputs.host_keys.items() if name not in joined},
        )


def expected_service(name: str, stack: str, fields: Mapping[str, Any]) -> ExpectedService:
    """Return the expected mode and replicas of a service from its fields, which may be encrypted if they have secrets."""
    mode, replicas = fields.get("mode", "replicated"), fields.get("replicas", 1)
    is_readable = isinstance(replicas, int | float) and SIGNATURE not in (fields.get("labels") or {})
    has_replica_count = mode == "replicated" and is_readable and not has_external_replicas(fields)
    return ExpectedService(name, stack, mode, int(replicas) if has_replica_count else None)


def _names(listed: object) -> list[str]:
    return [name for name in listed if isinstance(name, str)] if isinstance(listed, list) else []


def _nodes(state: State) -> Iterator[ExpectedNode]:
    """Yield the nodes of the last completed `up`, with any address or key that a later, failed `up` changed."""
    outputs, hosts, members = state.outputs, state.hosts, state.members
    for name, listed in outputs.nodes.items():
        host, member = hosts.get(name), members.get(name)
        target = host.target if host and host.target else outputs.target(listed)
        membership = member.declared if member else listed.membership
        yield ExpectedNode(
            name=name,
            address=target.address,
            host=listed.host or "",
            vm_id=listed.vm_id,
            role=membership.role,
            availability=membership.availability,
            labels=membership.labels,
            target=target,
            mounts=(host.data_disk.mount,) if host and host.data_disk else (),
            adopted=member is not None and member.adopted,
            node_id=member.node_id if member and member.node_id else listed.node_id,
            imported_as=member.imported_as if member and not member.on_existing_host else "",
            may_be_offline=target.may_be_offline,
        )
