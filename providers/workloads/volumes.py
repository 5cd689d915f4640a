"""``Volumes``: the named volumes of one stack. It exists as long as the stack is declared."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import Addresses, Props, Provider, say, swarm_of, targets
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import is_unknown
from proxmox_swarm.swarm.engine.managers import Swarm

if TYPE_CHECKING:
    from proxmox_swarm.swarm.services import deploy, own_volumes
else:
    deploy = Lazy("proxmox_swarm.swarm.services.deploy")
    own_volumes = Lazy("proxmox_swarm.swarm.services.own_volumes")


class VolumesProvider(Provider):
    """Creates nothing: the nodes create volumes. Records every volume that the stack has declared, and deletes them last."""

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Tell the deletions of this run which volumes are still declared."""
        if not news.get("removed_services"):
            names = [name for key in ("owned", "kept") if not is_unknown(news.get(key)) for name in news.get(key) or ()]
            declared_now.declare_volumes(news["prefix"], names)
        return CheckResult(news, [])

    def watching(self, _olds: Props, news: Props) -> Iterable[str]:
        """The way to the nodes matters only for a deletion."""
        return (
            "owned",
            "prefix",
            "remove",
            "removed_services",
            *(("managers", "cluster_id", "nodes") * news["remove"]),
        )

    def _differs(self, key: str, olds: Props, news: Props) -> bool:
        if key == "owned" and not is_unknown(news.get(key)):
            return not {*(news.get(key) or ())} <= {*(olds.get(key) or ())}
        return super()._differs(key, olds, news)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Record the volumes; or remove them, if their stack was removed before it had this resource."""
        if services := props.get("removed_services"):
            for service in services:
                deploy.remove(swarm_of(props), service)
            _remove(props, props.get("kept") or ())
        return CreateResult(props["stack"], props)

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """A volume that no service mounts any more still belongs to the stack."""
        earlier = {} if _olds.get("removed_services") else _olds.get("owned") or {}
        return UpdateResult({**_news, "owned": {**earlier, **(_news.get("owned") or {})}})

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Delete the volumes if that was declared, unless the stack was only renamed."""
        if _props["remove"] and not declared_now.has_volume_prefix(_props["prefix"]):
            _remove(_props, declared_now.volumes())


def _remove(props: Props, kept: Iterable[str]) -> None:
    managers, nodes = targets(props["managers"]), targets(props["nodes"])
    for node in own_volumes.remove(Swarm(managers, props["cluster_id"]), props.get("owned") or {}, kept, nodes):
        say(props["stack"], f"{node} did not answer: its volumes are still there")


class Volumes(Resource, module="swarm", name="Volumes"):
    """The volumes of a stack. Its services must depend on it, so that they are deleted first."""

    def __init__(
        self,
        stack: str,
        *,
        managers: Addresses,
        cluster_id: pulumi.Input[str],
        nodes: Addresses,
        prefix: str,
        owned: pulumi.Input[Mapping[str, str]],
        kept: pulumi.Input[Sequence[str]],
        remove: bool,
        removed_services: Sequence[str] = (),
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        """``owned``: see ``volume_names.owned_by``. ``kept``: further volumes that no deletion of this run may take.

        ``remove``: whether the volumes go with the stack. ``removed_services`` is for a stack that is being removed, and
        whose state is older than this resource: these services and the volumes are removed when it is created.
        """
        inputs = {"stack": stack, "managers": managers, "cluster_id": cluster_id, "nodes": nodes, "prefix": prefix}
        volumes = {"owned": owned, "kept": kept, "remove": remove, "removed_services": list(removed_services) or None}
        super().__init__(VolumesProvider(), stack, {**inputs, **volumes}, opts)
