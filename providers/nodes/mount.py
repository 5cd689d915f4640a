"""``Mount``: a network file system on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, Unpack

from pulumi import Output, ResourceOptions
from pulumi.dynamic import Resource

from proxmox_swarm.providers.base.inputs import Address, OnNode, say
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.host.features import mount
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """The fields of :class:`proxmox_swarm.host.features.mount.Mount`."""

    source: str
    path: str
    type: str
    options: str
    client: NotRequired[str | None]
    key: NotRequired[str | None]
    later: NotRequired[bool | None]
    install_timeout: int


class State(OnNode[str], Inputs):
    """The inputs and outputs of ``Mount``."""


class MountProvider(HostFeatureProvider[State]):
    """The provider that manages a systemd automount."""

    __module__ = state_name(__name__)
    feature, title = "mount", "mount {path}"
    watched = ("source", "type", "options", "client", "key")
    strict = True

    def instance(self, props: State) -> str:
        """Return the mount path, because a node has one resource per path."""
        return props["path"]

    def apply_on(self, ssh: Connection, props: State, _previous: State | None) -> None:
        """Set up the mount. A server that is offline is reported, and is not an error."""
        from proxmox_swarm.host.features import mount

        if offline := mount.apply(ssh, _mount(props), install_timeout=props["install_timeout"]):
            effect = f"containers that use {props['path']} wait for it ({offline})"
            say("swarm", f"{props['node']} cannot reach {props['source']}: {effect}")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Check the units, without contacting the server."""
        from proxmox_swarm.host.features import mount

        return mount.check(ssh, _mount(props))

    def remove_from(self, ssh: Connection, props: State) -> None:
        """Unmount the file system. This fails while the file system is in use."""
        from proxmox_swarm.host.features import mount

        mount.remove(ssh, props["path"])


def _mount(props: State) -> mount.Mount:
    from proxmox_swarm.host.features import mount

    fields = (props["source"], props["path"], props["type"], props["options"], props.get("client"), props.get("key"))
    return mount.Mount(*fields, later=bool(props.get("later")))


class Mount(Resource, module="swarm", name="Mount"):
    """One mount on one node."""

    def __init__(self, name: str, at: Address, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        props: dict[str, Any] = {**at, **inputs, "in_force": True}
        if key := inputs.get("key"):
            props["key"] = Output.secret(key)
            opts = ResourceOptions.merge(opts, ResourceOptions(additional_secret_outputs=["key"]))
        super().__init__(MountProvider(), name, props, opts)
