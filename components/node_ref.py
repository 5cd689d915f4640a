"""``NodeRef``: one node of a swarm, for resources that a user's program puts on it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi

from proxmox_swarm.host.target import SSH_PORT


class UnknownNode(pulumi.RunError):
    """The swarm has no node of this name."""

    def __init__(self, name: str, known: Iterable[str]) -> None:
        super().__init__(f"the swarm has no node {name!r}. Use one of: {', '.join(known)}")


class OutdatedOutputs(pulumi.RunError):
    """The cluster's stack was last deployed by a version that did not export engine ids."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"the outputs of the cluster's stack have no engineId for {name}. Run `up` on that stack, then try again"
        )


@dataclass(frozen=True)
class NodeRef:
    """How to reach a node. Get one from ``SwarmCluster.node`` or ``SwarmRef.node``."""

    name: str
    address: pulumi.Input[str]
    user: pulumi.Input[str]
    #: the SSH host public key, as ``ssh-ed25519 AAAA…``
    host_key: pulumi.Input[str]
    #: Changes with every rebuild. The VM id and the host key do not, nor does the node id of a swarm's only manager.
    engine_id: pulumi.Input[str]
    #: what must be done before the node is used; empty for another project's node, whose outputs exist only after that
    ready: Sequence[pulumi.Resource] = ()
    #: the SSH port
    port: pulumi.Input[int] = SSH_PORT

    @staticmethod
    def of(outputs: pulumi.StackReference, name: str) -> NodeRef:
        """A node of another project's stack. The run fails with UnknownNode or OutdatedOutputs."""
        access = outputs.require_output("access").apply(lambda found: _entry(found["nodes"], "node", name))
        return NodeRef(
            name=name,
            address=access["address"],
            user=access["user"],
            host_key=access["host_key"],
            engine_id=outputs.require_output("nodes").apply(lambda nodes: _engine_id(nodes, name)),
            port=access.apply(lambda entry: int(entry.get("ssh_port") or SSH_PORT)),
        )


def _entry(entries: Sequence[Mapping[str, Any]], key: str, name: str) -> Mapping[str, Any]:
    by_name = {entry[key]: entry for entry in entries}
    if name not in by_name:
        raise UnknownNode(name, by_name)
    return by_name[name]


def _engine_id(nodes: Sequence[Mapping[str, Any]], name: str) -> str:
    if not (engine_id := _entry(nodes, "name", name).get("engineId")):
        raise OutdatedOutputs(name)
    return str(engine_id)
