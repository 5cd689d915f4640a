"""``Mount``: a network file system on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Props, Provider, say
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import as_found, log_in
from proxmox_swarm.providers.workarounds import declared_now

if TYPE_CHECKING:
    from proxmox_swarm.host.features import mount
else:
    mount = Lazy("proxmox_swarm.host.features.mount")


class MountProvider(Provider):
    """``in_force`` is false where a refresh found something else on the node."""

    watched = ("source", "type", "options", "client", "key", "machine", "recreated", "in_force")
    replacing = ("machine",)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Remember that this node is to have it still."""
        declared_now.declare_version("mount", news["node"], news["path"], 0)
        return CheckResult(news, [])

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Before the node joins, or while it works."""
        return CreateResult(f"{props['node']}:{props['path']}", _put(props))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where the node does not answer."""
        return as_found(
            id_, props, f"mount {props['path']}", lambda ssh: {"in_force": mount.in_force(ssh, _mount(props))}
        )

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_put(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Unmount it. It fails where something uses it, but for a machine that is being replaced."""
        try:
            with log_in(_props) as ssh:
                mount.remove(ssh, _props["path"])
        except OperationError as error:
            if _props["path"] not in declared_now.versions("mount", _props["node"]):
                raise
            say(_props["node"], f"{_props['path']} not unmounted: {str(error).splitlines()[0]}")


def _put(props: Props) -> dict[str, Any]:
    with log_in(props) as ssh:
        away = mount.put(ssh, _mount(props), install_timeout=float(props["install_timeout"]))
    if away:
        waits = f"containers with {props['path']} wait for it ({away})"
        say("swarm", f"{props['source']} does not answer {props['node']}: {waits}")
    return {**props, "in_force": True}


def _mount(props: Props) -> mount.Mount:
    return mount.Mount(
        props["source"],
        props["path"],
        props["type"],
        props["options"],
        props.get("client"),
        props.get("key"),
        later=bool(props.get("later")),
    )


class Mount(Resource, module="swarm", name="Mount"):
    """The fields of :class:`proxmox_swarm.host.features.mount.Mount`, on one node; ``user`` is the node's own."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        source: str,
        path: str,
        type: str,
        options: str,
        client: str | None,
        key: str | None,
        install_timeout: int,
        later: bool = False,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            MountProvider(),
            name,
            {
                **at,
                "machine": machine,
                "source": source,
                "path": path,
                "type": type,
                "options": options,
                "client": client,
                "key": pulumi.Output.secret(key) if key else None,
                "install_timeout": install_timeout,
                "later": later or None,
                "in_force": True,
            },
            pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["key"]))
            if key
            else opts,
        )
