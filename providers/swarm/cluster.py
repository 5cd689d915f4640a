"""``Cluster``: the swarm itself. It is adopted if a declared manager is in a swarm, and initialized otherwise."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.providers.base import logins, provider_run, takeover
from proxmox_swarm.providers.base.inputs import Address, InSwarm, announce, say, swarm_of, targets
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes import lost_mount
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.swarm.cluster import bootstrap


class Init(TypedDict):
    """The options of ``swarm init``. ``data_path`` has each node's data path address."""

    address_pool: list[str]
    subnet_size: int
    data_path_port: int
    data_path: NotRequired[dict[str, str]]


class State(InSwarm[str]):
    """The inputs and outputs. ``init_host`` is the existing host that the swarm was initialised on.

    ``former`` has the managers before a run that changes them. The swarm's other resources are checked after this one.
    """

    former: NotRequired[list[dict[str, str]] | None]
    init: Init
    join_timeout: int
    verdict: str
    init_host: NotRequired[str]


class ClusterProvider(Provider[State]):
    """The provider that adopts or initializes the swarm. Ordinary changes to the settings do not affect it."""

    __module__ = state_name(__name__)
    watched = ("managers", "verdict")

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Record the former managers for the run, and announce the takeover of a swarm that is not in the state."""
        provider_run.current.declared.former_managers = news.get("former") or ()
        if not olds and (swarm := takeover.find_swarm(news)):
            text = f"taken over: the managers are already in swarm {swarm.id[:4]}"
            announce(Effect("swarm", "", Impact.CHANGE, text, Topic.TAKEOVER))
        return CheckResult({**news}, [])

    def on_create(self, props: State) -> CreateResult:
        """Probe every declared manager. Adopt the swarm that they agree on, or initialize a swarm on the first manager."""
        from proxmox_swarm.swarm.cluster import bootstrap

        facts = bootstrap.find_or_init(targets(props["managers"]), _init_options(props), deadline=props["join_timeout"])
        say(facts.init_node, f"swarm {facts.cluster_id[:4]} {'initialised' if facts.created else 'adopted'}")
        outputs = _outputs(props, facts.cluster_id, "ok")
        if facts.created:
            provider_run.current.swarms[facts.cluster_id] = None
        if facts.created and any(
            manager["node"] == facts.init_node and manager.get(logins.PORT) for manager in props["managers"]
        ):
            outputs["init_host"] = facts.init_node
        return CreateResult(facts.cluster_id, outputs)

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Query the managers for their swarm. Unreachable managers change the verdict, and never mark the swarm as deleted.

        Locked managers leave the verdict ``ok``, because ``Autolock`` unlocks them after this resource.
        """
        from proxmox_swarm.swarm.cluster import bootstrap

        managers = [*props["managers"], *(props.get("former") or ())]  # The last run may have been interrupted.
        view = bootstrap.read_cluster(swarm_of({"managers": managers, "cluster_id": id_}))
        return ReadResult(id_, _outputs(props, id_, "ok" if view.verdict == "locked" else view.verdict))

    def on_update(self, id_: str, olds: State, news: State) -> UpdateResult:
        """Record the declared managers. A declared or former manager must respond, or be locked until ``Autolock`` runs."""
        from proxmox_swarm.swarm.cluster import bootstrap

        swarm = swarm_of({**news, "cluster_id": id_})
        view = bootstrap.read_cluster(swarm)
        if view.verdict == "unreachable" and lost_mount.rescue(swarm.managers):
            view = bootstrap.read_cluster(swarm)
        if view.verdict != "locked":
            view.require()
        kept = {"init_host": olds["init_host"]} if olds.get("init_host") else {}
        return UpdateResult(_outputs(news, id_, "ok") | kept)

    def on_delete(self, id_: str, props: State) -> None:
        """Make ``init_host`` leave the swarm. It has no ``Departure`` if the first `up` failed soon after the init."""
        for host in targets(manager for manager in props["managers"] if manager["node"] == props.get("init_host")):
            from proxmox_swarm.swarm.membership import removal

            swarm = swarm_of({**props, "cluster_id": id_})
            if (node_id := removal.membership(swarm, host)) is not None:
                removal.abandon(swarm, host, node_id)


def _init_options(props: State) -> bootstrap.InitOptions:
    from proxmox_swarm.swarm.cluster import bootstrap

    values = props["init"]
    return bootstrap.InitOptions(
        address_pool=tuple(values["address_pool"]),
        subnet_size=values["subnet_size"],
        data_path_port=values["data_path_port"],
        data_path=values.get("data_path") or {},
    )


def _outputs(props: State, cluster_id: str, verdict: str) -> dict[str, Any]:
    return {**props, "cluster_id": cluster_id, "verdict": verdict}


class Cluster(Resource, module="swarm", name="Cluster"):
    """A swarm. Outputs: ``cluster_id`` and ``verdict``. Values that rotate, such as the CA, have their own resources."""

    cluster_id: pulumi.Output[str]
    verdict: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        *,
        managers: Sequence[Address],
        join_timeout: int,
        former: Sequence[Address] = (),
        opts: pulumi.ResourceOptions | None = None,
        **init: Unpack[Init],
    ) -> None:
        inputs = {"managers": managers, "former": list(former) or None, "init": init, "join_timeout": join_timeout}
        super().__init__(ClusterProvider(), name, {**inputs, "verdict": "ok", "cluster_id": None}, opts)
        # Both have the same value, but in a preview that updates the cluster only the resource ID stays known.
        self.cluster_id = self.id
