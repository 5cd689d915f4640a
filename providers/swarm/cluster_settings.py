"""``ClusterSettings``: what the swarm as a whole is set to, and the guard of its managers against a whole plan.

Fields that are not declared are left as they are. Members come after it, so that what it refuses has touched none of them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, ClassVar, Generic, Unpack

import pulumi
from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import InSwarm, Props, Provider, S, swarm_of
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

#: What only ``swarm init`` can set, and for each node its join, by the keys that people write below ``cluster``.
INIT_ONLY = {
    "address_pool": "addressPool",
    "subnet_size": "subnetSize",
    "data_path_port": "dataPathPort",
    "data_path": "dataPath",
}


class Inputs(InSwarm[S], Generic[S]):
    """``fields`` are applied. ``init`` is recorded, to refuse a change of it: see ``INIT_ONLY``."""

    fields: dict[str, Any]
    init: dict[str, Any]
    guards: dict[str, bool]


class State(Inputs[str]):
    """``away`` has the managers that the last refresh found unreachable."""

    away: list[str]


class ClusterSettingsProvider(Provider[State]):
    """Applies the declared fields by reading the whole spec, changing them, and writing it whole."""

    watched = ("fields", "managers")
    defaults: ClassVar[Props] = {"guards": {}, "init": {}, "away": ()}

    def check(self, olds: State, news: State) -> CheckResult:
        """Refuse, in preview, what no ``up`` could do: see :func:`_fixed` and :func:`plan_guard.objections`.

        Failures name no property: Pulumi would print the whole of its value before the reason.
        """
        from proxmox_swarm.swarm.quorum import plan_guard

        if managers := _addresses(news):
            declared_now.run.managers, declared_now.run.offline_managers = managers, set(olds["away"])
        reasons = [
            *_fixed(plain(olds["init"]), plain(news.get("init"))),
            *plan_guard.objections(_addresses(olds), managers, fewer=news["guards"].get("fewer_managers", False)),
        ]
        return CheckResult({**news}, [CheckFailure("", reason) for reason in reasons])

    def create(self, props: State) -> CreateResult:
        """Apply the declared fields."""
        return CreateResult("settings", _apply(props))

    def read(self, id_: str, props: State) -> ReadResult:
        """Read the declared fields as the swarm has them; the recorded ones where no manager answers.

        The managers that are out of reach are recorded as ``away``, for what a preview says of the quorum.
        """
        from proxmox_swarm.swarm.cluster import cluster_settings
        from proxmox_swarm.swarm.status import inventory

        swarm = swarm_of(props)
        actual = cluster_settings.observe(swarm, plain(props["fields"]))
        outputs = {key: value for key, value in props.items() if key != "away"}
        if actual is not None:
            outputs["fields"] = actual
            if away := inventory.out_of_reach(swarm):
                outputs["away"] = away
        return ReadResult(id_, outputs, inputs=outputs)

    def update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Apply the declared fields."""
        return UpdateResult(_apply(news))


def _fixed(old: dict[str, Any], new: Any) -> Iterator[str]:
    """What only ``swarm init`` can set and would have to change. What is not known yet is no reason."""
    if not isinstance(new, dict):  # not known yet
        return
    for key, name in INIT_ONLY.items():
        if key in old and key in new and not is_unknown(new.get(key)) and old[key] != new.get(key):
            got = "it is fixed when a node joins" if key == "data_path" else "it is fixed when the swarm is initialised"
            yield (
                f"cluster.{name} is {old[key] or 'not set'} and cannot become {new.get(key) or 'not set'}: {got}. "
                "Restore the old value, or build a new cluster and move the stacks to it."
            )


def _addresses(props: State) -> dict[str, str]:
    """The managers' addresses by name; they come from settings and are always known."""
    managers = props.get("managers")
    return {manager["node"]: manager["address"] for manager in managers} if isinstance(managers, list) else {}


def _apply(props: State) -> dict[str, Any]:
    from proxmox_swarm.swarm.cluster import cluster_settings

    fields = cluster_settings.apply(swarm_of(props), plain(props["fields"]))
    return {**props, "fields": fields}


class ClusterSettings(Resource, module="swarm", name="ClusterSettings"):
    """Swarm-wide settings, by the names of settings/model.py."""

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(ClusterSettingsProvider(), name, {**inputs}, opts)
