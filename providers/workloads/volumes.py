"""``Volumes``: the named volumes of one Docker stack. The resource exists as long as the stack is declared."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, ClassVar, Generic, Unpack, cast

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import (
    CONNECT_TIMEOUT,
    Addresses,
    Props,
    S,
    Workload,
    announce,
    say,
    swarm_of,
    targets,
)
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Inputs(Workload[S], Generic[S]):
    """The inputs of ``Volumes``. ``remove`` is true if the volumes are deleted with the stack."""

    nodes: Addresses
    prefix: str
    remove: bool


class State(Inputs[str]):
    """The inputs and outputs. :class:`Volumes` describes the fields."""

    stack: str
    owned: Mapping[str, str]
    kept: Sequence[str]
    removed_services: Sequence[str]


class VolumesProvider(Provider[State]):
    """The provider that records every volume that a stack has declared, and deletes them last. Nodes create the volumes."""

    __module__ = state_name(__name__)
    defaults: ClassVar[Props] = {"owned": {}, "kept": (), "removed_services": ()}
    kept_logins = ("managers", "nodes")

    def on_check(self, _olds: State, news: State) -> CheckResult:
        """Record which volumes are still declared, for the deletes of this run."""
        if not news["removed_services"]:
            names = [name for group in (news["owned"], news["kept"]) if not is_unknown(group) for name in group]
            provider_run.current.declared.volumes.setdefault(news["prefix"], set()).update(names)
        return CheckResult({**news}, [])

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """Return the watched inputs. The logins and the swarm ID matter only if the volumes are to be deleted."""
        return (
            "owned",
            "prefix",
            "remove",
            "removed_services",
            *(("managers", "cluster_id", "nodes") * news["remove"]),
        )

    def to_record(self, outputs: Props) -> dict[str, Any]:
        """Record the nodes only if the deletion needs them."""
        return {key: value for key, value in super().to_record(outputs).items() if key != "nodes" or outputs["remove"]}

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "owned" and not is_unknown(news["owned"]):
            return not {*news["owned"]} <= {*olds["owned"]}
        return super()._differs(key, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Record the volumes. If the stack is removed before it had this resource, delete its services and volumes."""
        from proxmox_swarm.swarm.services import deploy

        if services := props["removed_services"]:
            for service in services:
                deploy.remove(swarm_of(props), service)
            _remove(props, props["kept"])
        return CreateResult(props["stack"], {**props})

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Add the new volumes to the record. A volume that is no longer mounted still belongs to the stack."""
        earlier = {} if olds["removed_services"] else olds["owned"]
        return UpdateResult({**news, "owned": {**earlier, **news["owned"]}})

    def on_delete(self, _id: str, props: State) -> None:
        """Delete the volumes if ``remove`` is set, and forget the stack's digests, unless the stack was only renamed."""
        from proxmox_swarm.swarm.services import digests

        if props["prefix"] in provider_run.current.declared.volumes:
            return
        if props["remove"]:
            announce(
                Effect("stack", props["stack"], Impact.DATA, "removed with the volumes that no other service uses")
            )
            _remove(props, set().union(*provider_run.current.declared.volumes.copy().values()))
        with suppress(OperationError):  # The recorded managers may be outdated, and a leftover record loses nothing.
            swarm = swarm_of(props)
            deadline = swarm.deadline(CONNECT_TIMEOUT)
            digests.forget(swarm.manager(deadline).engine, props["stack"], deadline)


def _remove(props: State, kept: Iterable[str]) -> None:
    from proxmox_swarm.swarm.services import own_volumes

    nodes = targets(cast(Sequence[Props], props["nodes"]))
    for node in own_volumes.remove(swarm_of(props), props["owned"], kept, nodes):
        say(props["stack"], f"{node} is unreachable, so the stack's volumes on that node were not deleted")


class Volumes(Resource, module="swarm", name="Volumes"):
    """The volumes of a Docker stack. The stack's services must depend on this resource, so that they are deleted first."""

    def __init__(
        self,
        stack: str,
        *,
        owned: pulumi.Input[Mapping[str, str]],
        kept: pulumi.Input[Sequence[str]],
        removed_services: Sequence[str] = (),
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        """Declare the record. For ``owned``, see ``volume_names.owned_by``. This run never deletes the ``kept`` volumes.

        ``removed_services`` is for a stack that is being removed and whose state is older than this resource. Creating the
        resource then removes these services and the volumes.
        """
        volumes = {"owned": owned, "kept": kept, "removed_services": list(removed_services) or None}
        super().__init__(VolumesProvider(), stack, {"stack": stack, **inputs, **volumes}, opts)
