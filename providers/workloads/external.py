"""``External``: what a stack uses and somebody else has put into the swarm. It is looked for, and never touched."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import Addresses, Props, Provider, say, swarm_of
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.swarm.objects import external_use

if TYPE_CHECKING:
    from proxmox_swarm.swarm.objects import external
else:
    external = Lazy("proxmox_swarm.swarm.objects.external")

INPUTS = ("managers", "cluster_id", "stack", "used", "missing")


class ExternalProvider(Provider):
    """``missing`` is what a refresh did not find any more: a preview says it, and the next ``up`` looks again."""

    watched = ("used", "cluster_id", "missing")

    def _differs(self, key: str, olds: Props, news: Props) -> bool:
        if key == "used":  # whoever uses it
            return external_use.names(olds["used"]) != external_use.names(news["used"])
        return super()._differs(key, olds, news)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Say, the first time, what is taken for there; and that a network which was ours until now stays."""
        used = news["used"]
        for network in used.get("networks") or ():
            declared_now.declare_version("networks", network, network, 0)
        if not _olds:
            listed = external_use.names(used)
            say(news["stack"], f"has to be in the swarm: {', '.join(listed)}. {external_use.ways(used, listed)}")
        return CheckResult(news, [])

    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """As every provider's, and in words what is gone."""
        used = _news["used"]
        if gone := [what for what in _olds.get("missing") or () if what in external_use.names(used)]:
            say(_news["stack"], f"not in the swarm any more: {', '.join(gone)}. {external_use.ways(used, gone)}")
        return super().diff(_id, _olds, _news)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Look, before anything of the stack is changed."""
        return CreateResult(props["stack"], _found(props))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Look again; what was recorded stays where no manager answers."""
        gone = external.missing(swarm_of(props), props["used"])
        outputs = {**props, "missing": (props.get("missing") or []) if gone is None else gone}
        return ReadResult(id_, outputs, inputs={key: outputs[key] for key in INPUTS})

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """Look for what is used now."""
        return UpdateResult(_found(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """It is not ours."""


def _found(props: Props) -> dict[str, Any]:
    external.require(swarm_of(props), props["stack"], props["used"])
    return {**props, "missing": []}


class External(Resource, module="swarm", name="External"):
    """``used`` has, by kind and name, the services that use it: see :mod:`proxmox_swarm.swarm.objects.external_use`."""

    def __init__(
        self,
        name: str,
        *,
        managers: Addresses,
        cluster_id: pulumi.Input[str],
        stack: str,
        used: Mapping[str, Mapping[str, Sequence[str]]],
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            ExternalProvider(),
            name,
            {"managers": managers, "cluster_id": cluster_id, "stack": stack, "used": used, "missing": []},
            opts,
        )
