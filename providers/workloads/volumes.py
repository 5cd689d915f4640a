"""``Volumes``: the named volumes of one stack. It exists as long as the stack is declared."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Generic, Unpack, cast

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import Addresses, Props, Provider, S, Workload, say, swarm_of, targets
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Inputs(Workload[S], Generic[S]):
    """``remove`` says whether the volumes are deleted with the stack."""

    nodes: Addresses
    prefix: str
    remove: bool


class State(Inputs[str]):
    """See :class:`Volumes`."""

    stack: str
    owned: Mapping[str, str]
    kept: Sequence[str]
    removed_services: Sequence[str]


class VolumesProvider(Provider[State]):
    """Creates nothing: the nodes create volumes. Records every volume that the stack has declared, and deletes them last."""

    defaults: ClassVar[Props] = {"owned": {}, "kept": (), "removed_services": ()}

    def check(self, _olds: State, news: State) -> CheckResult:
        """Tell the deletions of this run which volumes are still declared."""
        if not news["removed_services"]:
            names = [name for group in (news["owned"], news["kept"]) if not is_unknown(group) for name in group]
            declared_now.run.volumes.setdefault(news["prefix"], set()).update(names)
        return CheckResult({**news}, [])

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """The way to the nodes matters only for a deletion."""
        return (
            "owned",
            "prefix",
            "remove",
            "removed_services",
            *(("managers", "cluster_id", "nodes") * news["remove"]),
        )

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "owned" and not is_unknown(news["owned"]):
            return not {*news["owned"]} <= {*olds["owned"]}
        return super()._differs(key, olds, news)

    def create(self, props: State) -> CreateResult:
        """Record the volumes; or remove them, if their stack was removed before it had this resource."""
        from proxmox_swarm.swarm.services import deploy

        if services := props["removed_services"]:
            for service in services:
                deploy.remove(swarm_of(props), service)
            _remove(props, props["kept"])
        return CreateResult(props["stack"], {**props})

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """A volume that no service mounts any more still belongs to the stack."""
        earlier = {} if olds["removed_services"] else olds["owned"]
        return UpdateResult({**news, "owned": {**earlier, **news["owned"]}})

    def delete(self, _id: str, props: State) -> None:
        """Delete the volumes if that was declared, unless the stack was only renamed."""
        if props["remove"] and props["prefix"] not in declared_now.run.volumes:
            _remove(props, set().union(*declared_now.run.volumes.copy().values()))


def _remove(props: State, kept: Iterable[str]) -> None:
    from proxmox_swarm.swarm.services import own_volumes

    nodes = targets(cast(Sequence[Props], props["nodes"]))
    for node in own_volumes.remove(swarm_of(props), props["owned"], kept, nodes):
        say(props["stack"], f"{node} did not answer: its volumes are still there")


class Volumes(Resource, module="swarm", name="Volumes"):
    """The volumes of a stack. Its services must depend on it, so that they are deleted first."""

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
        """``owned``: see ``volume_names.owned_by``. ``kept``: further volumes that no deletion of this run may take.

        ``removed_services`` is for a stack that is being removed, and whose state is older than this resource: these
        services and the volumes are removed when it is created.
        """
        volumes = {"owned": owned, "kept": kept, "removed_services": list(removed_services) or None}
        super().__init__(VolumesProvider(), stack, {"stack": stack, **inputs, **volumes}, opts)
