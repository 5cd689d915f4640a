"""``Undeclared``: report the swarm's unmanaged nodes, and remove them if ``cluster.undeclared`` is ``remove``."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.base.inputs import InSwarm, Props, S, inputs_of, say, swarm_of
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name

REMOVE = "remove"


class Inputs(InSwarm[S], Generic[S]):
    """The inputs. ``addresses`` (with existing hosts' key fingerprints) and ``members`` (node IDs) list managed nodes."""

    addresses: list[str]
    members: list[S]
    policy: str
    deadlines: dict[str, int]


class State(Inputs[str]):
    """The inputs and outputs. ``removing`` has the IDs of the ``nodes`` that the policy removes."""

    nodes: list[dict[str, str]]
    removing: list[str]


class UndeclaredProvider(Provider[State]):
    """The provider of ``Undeclared``. It removes only nodes in the recorded ``nodes`` output, which a preview can show."""

    __module__ = state_name(__name__)
    watched = ("policy", "removing", "addresses")
    defaults: ClassVar[Props] = {"nodes": []}

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare the inputs, and report each node that will be removed."""
        found = super().on_diff(_id, olds, news)
        if found.changes and news.get("policy") == REMOVE:
            for node in _removable(olds["nodes"]):
                demote = "demote, " if node["role"] == "manager" else ""
                say(
                    node["hostname"],
                    f"{node['address']}, id {node['id']}, not managed by this stack: drain, {demote}remove",
                )
        return found

    def on_create(self, props: State) -> CreateResult:
        """Record the unmanaged nodes. Remove none, because no preview has shown them yet."""
        return CreateResult("undeclared", {**props, "nodes": _find_undeclared(props) or []})

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Find the unmanaged nodes again, or keep the recorded list if no manager responds."""
        nodes = _find_undeclared(props)
        if nodes is None:
            nodes = props["nodes"]
        removing = [node["id"] for node in _removable(nodes)] if props["policy"] == REMOVE else []
        outputs = {**props, "nodes": nodes, "removing": removing}
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "removing"))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Remove the recorded nodes if the policy is ``remove``, then find the unmanaged nodes again."""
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
        # Members that this same plan removes are still in the swarm, and must not count as unmanaged.
        leaving = [address for address in olds["addresses"] if address not in news["addresses"]]
        return UpdateResult({**news, "nodes": _find_undeclared(news, leaving) or []})


def _removable(nodes: list[dict[str, str]]) -> list[dict[str, str]]:
    return [node for node in nodes if "enrolled" not in node]


def _find_undeclared(props: State, more: Sequence[str] = ()) -> list[dict[str, str]] | None:
    from proxmox_swarm.swarm.membership import undeclared

    addresses = [*props["addresses"], *more]
    return undeclared.find(swarm_of(props), addresses, props["members"])


class Undeclared(Resource, module="swarm", name="Undeclared"):
    """The nodes in the swarm that the settings do not declare. Output ``nodes``: each ID, host name, address and role."""

    nodes: pulumi.Output[list[dict[str, str]]]

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(UndeclaredProvider(), name, {**inputs, "removing": [], "nodes": None}, opts)
