"""``ClusterSettings``: the swarm-wide settings, and the check that a whole plan keeps the managers' quorum.

Undeclared fields are not changed. Members depend on this resource, so a refused plan has not changed any member.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Unpack

import pulumi
from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.providers.base import provider_run, takeover
from proxmox_swarm.providers.base.inputs import InSwarm, Props, S, announce, swarm_of
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

if TYPE_CHECKING:
    from proxmox_swarm.swarm.engine.managers import Swarm

#: The options that only ``swarm init`` or a node's join can set, each with its settings key under ``cluster``.
INIT_ONLY = {
    "address_pool": "addressPool",
    "subnet_size": "subnetSize",
    "data_path_port": "dataPathPort",
    "data_path": "dataPath",
}


class Inputs(InSwarm[S], Generic[S]):
    """The inputs. ``fields`` are applied. ``init`` is only recorded, so that a change is refused: see ``INIT_ONLY``."""

    fields: dict[str, Any]
    init: dict[str, Any]
    guards: dict[str, bool]


class State(Inputs[str]):
    """The inputs and outputs. ``away`` lists the managers that the last refresh found unreachable."""

    away: list[str]


class ClusterSettingsProvider(Provider[State]):
    """The provider that reads the swarm's whole spec, changes the declared fields, and writes the spec back."""

    __module__ = state_name(__name__)
    watched = ("fields", "managers")
    defaults: ClassVar[Props] = {"guards": {}, "init": {}, "away": ()}

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Refuse in the preview what no ``up`` could do: see :func:`_init_only_changes` and :func:`plan_guard.objections`.

        The failures name no property, because Pulumi would print the property's whole value before the reason.
        """
        from proxmox_swarm.swarm.quorum import plan_guard

        if managers := _addresses(news):
            provider_run.current.declared.managers = managers
            provider_run.current.offline_managers = set(olds["away"])
        if not olds and (fields := plain(news.get("fields"))):
            takeover.look_up(news, partial(_announce_takeover, fields))
        reasons = [
            *_init_only_changes(plain(olds["init"]), plain(news.get("init"))),
            *plan_guard.objections(_addresses(olds), managers, fewer=news["guards"].get("fewer_managers", False)),
        ]
        return CheckResult({**news}, [CheckFailure("", reason) for reason in reasons])

    def on_create(self, props: State) -> CreateResult:
        """Apply the declared fields."""
        return CreateResult("settings", _apply(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the actual values of the declared fields, or keep the recorded values if no manager responds.

        Unreachable managers are recorded as ``away``, so that a preview can describe the quorum.
        """
        from proxmox_swarm.swarm.cluster import cluster_settings
        from proxmox_swarm.swarm.status import node_list

        swarm = swarm_of(props)
        actual = cluster_settings.observe(swarm, plain(props["fields"]))
        outputs = {key: value for key, value in props.items() if key != "away"}
        if actual is not None:
            outputs["fields"] = actual
            if unreachable := node_list.unreachable_managers(swarm):
                outputs["away"] = unreachable
        return ReadResult(id_, outputs, inputs=outputs)

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Apply the declared fields."""
        return UpdateResult(_apply(news))


def _announce_takeover(declared: Props, swarm: Swarm) -> None:
    from proxmox_swarm.swarm.cluster import cluster_settings

    actual = cluster_settings.observe(swarm, declared)
    if actual is not None and (fields := tuple(changed(actual, declared, "fields"))):
        announce(Effect("swarm settings", "", Impact.CHANGE, "taken over and changed in place", Topic.TAKEOVER, fields))


def _init_only_changes(old: dict[str, Any], new: Any) -> Iterator[str]:
    """Yield a reason for each changed option that only ``swarm init`` or a join can set. Skip unknown values."""
    if not isinstance(new, dict):  # not known yet
        return
    for key, name in INIT_ONLY.items():
        if key in old and key in new and not is_unknown(new.get(key)) and old[key] != new.get(key):
            reason = (
                "it is fixed when a node joins" if key == "data_path" else "it is fixed when the swarm is initialised"
            )
            yield (
                f"cluster.{name} is {old[key] or 'not set'} and cannot become {new.get(key) or 'not set'}: {reason}. "
                "Restore the old value, or build a new cluster and move the stacks to it."
            )


def _addresses(props: State) -> dict[str, str]:
    """Return the managers' addresses by name. They come from the settings, so a preview always knows them."""
    managers = props.get("managers")
    return {manager["node"]: manager["address"] for manager in managers} if isinstance(managers, list) else {}


def _apply(props: State) -> dict[str, Any]:
    from proxmox_swarm.swarm.cluster import cluster_settings

    fields = cluster_settings.apply(swarm_of(props), plain(props["fields"]))
    return {**props, "fields": fields}


class ClusterSettings(Resource, module="swarm", name="ClusterSettings"):
    """The swarm-wide settings. The fields have the names of the ``cluster`` settings model."""

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(ClusterSettingsProvider(), name, {**inputs}, opts)
