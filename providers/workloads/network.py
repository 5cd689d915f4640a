"""``Network``: an overlay network of the swarm."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support import predecessors
from proxmox_swarm.providers.support.base import Props, Provider, S, Workload, say, swarm_of
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.swarm.objects.network_spec import FIELDS, IPAM, network_fields
from proxmox_swarm.swarm.services.labels import STACK


class Inputs(Workload[S], Generic[S]):
    """The inputs besides ``network_spec.FIELDS``."""

    network_name: str
    predecessors: NotRequired[Mapping[str, Any] | None]


class State(Inputs[str]):
    """Earlier releases did not record ``ipam_driver``."""

    ingress: bool
    ipam_driver: str
    network_id: str


class NetworkProvider(Provider[State]):
    """The engine changes no network: it is replaced, and the services on it with it."""

    watched = ("network_name", *FIELDS, "cluster_id")
    replacing = ("network_name", *FIELDS)

    def check(self, _olds: State, news: State) -> CheckResult:
        """Refuse to take over a subnet in a run with ``--target``."""
        declared_now.run.networks.add(news["network_name"])
        return CheckResult({**news}, predecessors.objections(news["network_name"], news.get("predecessors") or {}))

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and record for the diff of its services that it stays."""
        found = super().diff(_id, olds, news)
        if found.changes:  # a refresh has compared before, with the recorded inputs
            declared_now.run.kept_networks.pop(news["network_name"], None)
        else:
            declared_now.run.kept_networks[news["network_name"]] = olds.get("network_id", "")
        return found

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "ipam_driver":
            # One made before this was recorded has the engine's own, whatever its file says, and stays.
            return key in olds and olds.get(key) != (news.get("ipam_driver") or IPAM)
        if key == "labels":  # which of the stacks that share it declares it is no change
            olds, news = self.load(_of_no_stack(olds)), self.load(_of_no_stack(news))
        return super()._differs(key, olds, news)

    def create(self, props: State) -> CreateResult:
        """Create it, or adopt one that is as declared."""
        return CreateResult(props["network_name"], _made(props))

    def read(self, id_: str, props: State) -> ReadResult:
        """The network as it is; what was recorded where no manager answers."""
        from proxmox_swarm.swarm.objects import networks

        found = networks.observe(swarm_of(props), props["network_name"], _fields(props))
        if found is None:
            return ReadResult(id_, dict(props))
        network_id, fields = found
        beside = {key: value for key, value in props.items() if key not in FIELDS}
        inputs = {**{key: value for key, value in beside.items() if key != "network_id"}, **fields}
        outputs = {**inputs, "network_id": network_id}
        if "ipam_driver" in props:
            outputs["ipam_driver"] = fields.get("ipam_driver", IPAM)
        return ReadResult(id_ if network_id else None, outputs, inputs=inputs)

    def update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Have the same in another swarm."""
        return UpdateResult(_made(news))

    def delete(self, _id: str, props: State) -> None:
        """Remove it once it is unused. The ingress network stays: without one the swarm publishes no port.

        So does one that a Compose file now declares as external.
        """
        from proxmox_swarm.swarm.objects import networks

        if props["ingress"]:
            say(props["network_name"], "the ingress network stays as it is")
        elif props["network_name"] in declared_now.run.external_networks:
            say(props["network_name"], "this network stays as it is: a stack uses it as external")
        else:
            # Pulumi deletes a service on two replaced networks before the first, but does not wait for that at the second.
            replaced = props["network_name"] in declared_now.run.networks
            networks.remove(swarm_of(props), props["network_id"], wait_for_services=replaced)


def _fields(props: Props) -> dict[str, Any]:
    return network_fields({key: plain(props.get(key)) for key in FIELDS})


def _made(props: State) -> dict[str, Any]:
    from proxmox_swarm.swarm.objects import networks
    from proxmox_swarm.swarm.services import handover

    swarm, name = swarm_of(props), props["network_name"]
    if olds := plain(props.get(predecessors.KEY)):
        handover.to_network(swarm, name, olds, predecessors.report)
    network_id = networks.make(swarm, name, _fields(props))
    return {**predecessors.without(props), "ipam_driver": props.get("ipam_driver") or IPAM, "network_id": network_id}


def _of_no_stack(props: Props) -> Props:
    labels = props.get("labels")
    return {"labels": {k: v for k, v in labels.items() if k != STACK} if isinstance(labels, Mapping) else labels}


class Network(Resource, module="swarm", name="Network"):
    """A network; ``body`` has what of ``network_spec.FIELDS`` is declared. Output ``network_id``."""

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
