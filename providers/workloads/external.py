"""``External``: the objects that a stack uses but does not manage."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Generic, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.plural import form
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Props, S, Workload, inputs_of, say, swarm_of
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.swarm.objects import external_use


class Inputs(Workload[S], Generic[S]):
    """The inputs. ``used`` lists the services that use each object: see :mod:`proxmox_swarm.swarm.objects.external_use`."""

    stack: str
    used: Mapping[str, Mapping[str, Sequence[str]]]


class State(Inputs[str]):
    """The inputs and outputs. ``missing`` lists the objects that a refresh did not find. The next ``up`` checks again."""

    missing: list[str]


class ExternalProvider(Provider[State]):
    """The provider that checks that the external objects exist. It never changes them."""

    __module__ = state_name(__name__)
    watched = ("used", "cluster_id", "missing")
    kept_logins = ("managers",)
    defaults: ClassVar[Props] = {"missing": []}

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "used":  # Compare only the objects, not the services that use them.
            return external_use.names(olds["used"]) != external_use.names(news["used"])
        return super()._differs(key, olds, news)

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Warn once about each object that must already exist. Keep a managed network that becomes external."""
        used = news["used"]
        for network in used.get("networks") or ():
            provider_run.current.declared.external_networks.add(network)
        known = external_use.names(olds.get("used") or {})
        if new := [item for item in external_use.names(used) if item not in known]:
            say(
                "warning",
                f"stack {news['stack']} uses {' and '.join(new)}, which the settings do not declare. `up` fails unless "
                f"the swarm already has {form(new, 'it', 'them')}. {external_use.creation_hint(used, new)}",
            )
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and report the missing objects."""
        used = news["used"]
        if missing := [item for item in olds["missing"] if item in external_use.names(used)]:
            say(
                news["stack"],
                f"no longer in the swarm: {', '.join(missing)}. {external_use.creation_hint(used, missing)}",
            )
        return super().on_diff(_id, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Check that the objects exist, before any part of the Docker stack is changed."""
        return CreateResult(props["stack"], _require_objects(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Find the missing objects, or keep the recorded list if no manager responds."""
        from proxmox_swarm.swarm.objects import external

        missing = external.missing(swarm_of(props), props["used"])
        outputs = {**props, "missing": props["missing"] if missing is None else missing}
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "missing"))

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Check that the currently used objects exist."""
        return UpdateResult(_require_objects(news))

    def on_delete(self, _id: str, _props: State) -> None:
        """Do nothing, because external objects are unmanaged."""


def _require_objects(props: State) -> dict[str, Any]:
    from proxmox_swarm.swarm.objects import external

    external.require(swarm_of(props), props["stack"], props["used"])
    return {**props, "missing": []}


class External(Resource, module="swarm", name="External"):
    """The external networks, secrets and configs of one stack."""

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(ExternalProvider(), name, {**inputs, "missing": []}, opts)
