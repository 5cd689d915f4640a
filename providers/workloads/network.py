"""``Network``: an overlay network of the swarm."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.providers.base import provider_run, takeover
from proxmox_swarm.providers.base.inputs import Addresses, Props, S, Workload, announce, say, swarm_of
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.providers.workloads import predecessors
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.objects.network_spec import FIELDS, IPAM, network_fields
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

if TYPE_CHECKING:
    from proxmox_swarm.swarm.engine.managers import Swarm


class Inputs(Workload[S], Generic[S]):
    """The inputs besides ``network_spec.FIELDS``."""

    network_name: str
    #: For the network's services: Pulumi compares and deletes those of a replaced network before it checks them.
    nodes: NotRequired[Addresses]
    predecessors: NotRequired[Mapping[str, Any] | None]


class State(Inputs[str]):
    """The inputs and outputs of ``Network``. Earlier releases did not record ``ipam_driver``."""

    ingress: bool
    ipam_driver: str
    network_id: str


class NetworkProvider(Provider[State]):
    """The provider of ``Network``. Docker cannot update a network, so a change replaces it and the services on it."""

    __module__ = state_name(__name__)
    watched = ("network_name", *FIELDS, "cluster_id")
    replacing = ("network_name", *FIELDS)
    kept_logins = ("managers",)

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Announce the takeover of a live network. Refuse to take over a subnet in a run with ``--target``."""
        if takeover.is_new("network", news["network_name"], olds) and not is_unknown([news.get(key) for key in FIELDS]):
            takeover.look_up(news, partial(_announce_takeover, news))
        provider_run.current.declared.networks.add(news["network_name"])
        return CheckResult({**news}, predecessors.objections(news["network_name"], news.get("predecessors") or {}))

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and record an unchanged network for the diffs of its services."""
        provider_run.current.compared.add(("network", olds["network_name"]))
        found = super().on_diff(_id, olds, news)
        if found.changes:  # A refresh may already have recorded it as unchanged, based on the old inputs.
            provider_run.current.kept_networks.pop(news["network_name"], None)
        else:
            provider_run.current.kept_networks[news["network_name"]] = olds.get("network_id", "")
        return found

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "ipam_driver":
            # A network from before this output existed uses the default driver, whatever its file declares. Keep it.
            return key in olds and olds.get(key) != (news.get("ipam_driver") or IPAM)
        if key == "labels":  # It is no change if a shared network is now declared by a different stack.
            olds, news = self.load(_without_stack_label(olds)), self.load(_without_stack_label(news))
        return super()._differs(key, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Create the network, or adopt an existing network that matches the declaration."""
        return CreateResult(props["network_name"], _create(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the actual network, or keep the recorded outputs if no manager responds."""
        from proxmox_swarm.swarm.objects import networks

        found = networks.observe(swarm_of(props).for_refresh(), props["network_name"], _fields(props))
        if found is None:
            return ReadResult(id_, dict(props))
        network_id, fields = found
        other = {key: value for key, value in props.items() if key not in FIELDS}
        inputs = {**{key: value for key, value in other.items() if key != "network_id"}, **fields}
        outputs = {**inputs, "network_id": network_id}
        if "ipam_driver" in props:
            outputs["ipam_driver"] = fields.get("ipam_driver", IPAM)
        return ReadResult(id_ if network_id else None, outputs, inputs=inputs)

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Create the same network after the swarm has changed."""
        return UpdateResult(_create(news))

    def on_delete(self, _id: str, props: State) -> None:
        """Remove the network once it is unused.

        Keep the ingress network, which the swarm needs to publish ports, and a network that is now declared as external.
        """
        from proxmox_swarm.swarm.objects import networks

        if props["ingress"]:
            say(props["network_name"], "the ingress network is not removed")
        elif props["network_name"] in provider_run.current.declared.external_networks:
            say(props["network_name"], "this network is not removed, because a stack uses it as external")
        else:
            # If a service is on two replaced networks, Pulumi waits for its deletion only before deleting the first network.
            replaced = props["network_name"] in provider_run.current.declared.networks
            networks.remove(swarm_of(props), props["network_id"], wait_for_services=replaced)


def _fields(props: Props) -> dict[str, Any]:
    return network_fields({key: plain(props.get(key)) for key in FIELDS})


def _announce_takeover(props: State, swarm: Swarm) -> None:
    from proxmox_swarm.swarm.objects import network_spec

    name, declared = props["network_name"], _fields(props)
    for live in swarm.manager(swarm.deadline(takeover.TIMEOUT)).engine.networks():
        if not live.is_swarm_scoped or not (live.name == name or (declared["ingress"] and live.is_ingress)):
            continue
        actual = network_spec.as_declared(declared, network_spec.read(live))
        fields = tuple(changed({**actual, "name": live.name}, {**declared, "name": name}))
        if not fields:
            impact, text = Impact.CHANGE, "taken over unchanged"
        elif declared["ingress"] or NAME_LABEL in live.labels:
            impact, text = Impact.DOWN, "taken over and recreated; `up` fails if the network is in use"
        else:
            impact, text = Impact.CHANGE, "exists with other options; `up` fails unless the declaration matches them"
        announce(Effect("network", name, impact, text, Topic.TAKEOVER, fields))


def _create(props: State) -> dict[str, Any]:
    from proxmox_swarm.swarm.objects import networks
    from proxmox_swarm.swarm.services import handover

    swarm, name = swarm_of(props), props["network_name"]
    if olds := plain(props.get(predecessors.KEY)):
        handover.prepare_network(swarm, name, olds, predecessors.report)
    network_id = networks.make(swarm, name, _fields(props))
    return {
        **predecessors.without_predecessors(props),
        "ipam_driver": props.get("ipam_driver") or IPAM,
        "network_id": network_id,
    }


def _without_stack_label(props: Props) -> Props:
    labels = props.get("labels")
    return {"labels": {k: v for k, v in labels.items() if k != STACK} if isinstance(labels, Mapping) else labels}


class Network(Resource, module="swarm", name="Network"):
    """A network. ``body`` contains the declared options from ``network_spec.FIELDS``. Output: ``network_id``."""

    network_id: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        *,
        body: dict[str, Any],
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(NetworkProvider(), name, {**inputs, **network_fields(body), "network_id": None}, opts)
