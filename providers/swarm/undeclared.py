"""``Undeclared``: members of the swarm that this stack does not manage. Reported; removed where the settings say so."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import InSwarm, Props, Provider, S, inputs_of, say, swarm_of

REMOVE = "remove"


class Inputs(InSwarm[S], Generic[S]):
    """``addresses`` (with the key fingerprints of existing hosts) and ``members`` (node ids) identify the declared nodes."""

    addresses: list[str]
    members: list[S]
    policy: str
    deadlines: dict[str, int]


class State(Inputs[str]):
    """``removing`` has the ids of the ``nodes`` that the policy removes."""

    nodes: list[dict[str, str]]
    removing: list[str]


class UndeclaredProvider(Provider[State]):
    """Removes only what an earlier look has found and a preview could name: ``nodes`` of the recorded outputs."""

    watched = ("policy", "removing", "addresses")
    defaults: ClassVar[Props] = {"nodes": []}

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """A change where something is there to be removed, or where the policy is another one."""
        found = super().diff(_id, olds, news)
        if found.changes and news.get("policy") == REMOVE:
            for node in _removable(olds["nodes"]):
                demote = "demote, " if node["role"] == "manager" else ""
                say(
                    node["hostname"],
                    f"{node['address']}, id {node['id']}, not managed by this stack: drain, {demote}remove",
                )
        return found

    def create(self, props: State) -> CreateResult:
        """Look; nothing is removed that no preview has named."""
        return CreateResult("undeclared", {**props, "nodes": _look(props) or []})

    def read(self, id_: str, props: State) -> ReadResult:
        """Look again; what was recorded stays where no manager answers."""
        nodes = _look(props)
        if nodes is None:
            nodes = props["nodes"]
        removing = [node["id"] for node in _removable(nodes)] if props["policy"] == REMOVE else []
        outputs = {**props, "nodes": nodes, "removing": removing}
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "removing"))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Remove what was recorded, if the policy is to remove, and look again."""
        from proxmox_swarm.swarm.membership import undeclared

        if news["policy"] == REMOVE:
            removed = undeclared.remove(
                swarm_of(news),
                [node["id"] for node in _removable(olds["nodes"])],
                news["addresses"],
                news["members"],
                drain_timeout=news["deadlines"]["drain"],
                role_timeout=news["deadlines"]["role"],
            )
            for name in removed:
                say("removed", name)
        # Members that leave by this very plan are still there.
        leaving = [address for address in olds["addresses"] if address not in news["addresses"]]
        return UpdateResult({**news, "nodes": _look(news, leaving) or []})


def _removable(nodes: list[dict[str, str]]) -> list[dict[str, str]]:
    return [node for node in nodes if "enrolled" not in node]


def _look(props: State, more: Sequence[str] = ()) -> list[dict[str, str]] | None:
    from proxmox_swarm.swarm.membership import undeclared

    addresses = [*props["addresses"], *more]
    return undeclared.find(swarm_of(props), addresses, props["members"])


class Undeclared(Resource, module="swarm", name="Undeclared"):
    """Nodes in the swarm that no setting declares. Output ``nodes``: id, hostname, address and role of each."""

    nodes: pulumi.Output[list[dict[str, str]]]

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(UndeclaredProvider(), name, {**inputs, "removing": [], "nodes": None}, opts)
