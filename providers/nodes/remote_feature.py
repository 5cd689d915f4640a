"""``RemoteFeature``: a host feature that consists of one program in ``host/remote/features``.

See docs/contributing/README.md.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.base.inputs import Address, OnNode, Props
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
TIMEOUT = 300.0


class State(OnNode[str]):
    """The inputs of ``RemoteFeature``. ``config`` contains the arguments of ``program``."""

    program: str
    config: Props


class RemoteFeatureProvider(HostFeatureProvider[State]):
    """The provider that runs the program's ``apply``, ``check`` and ``remove`` actions on a node."""

    __module__ = state_name(__name__)
    feature, title = "remote", "{program}"
    watched = ("config",)

    def instance(self, props: State) -> str:
        """Return the program's name, because a node can have several programs."""
        return props["program"]

    def apply_on(self, ssh: Connection, props: State, _previous: State | None) -> None:
        """Run ``apply``."""
        _run(ssh, "apply", props)

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Run ``check``."""
        return list(_run(ssh, "check", props))

    def remove_from(self, ssh: Connection, props: State) -> None:
        """Run ``remove``."""
        _run(ssh, "remove", props)


def _run(ssh: Connection, action: str, props: State) -> Any:
    from proxmox_swarm.host.script import run_feature

    description = f"running {action} of {props['program']}"
    return run_feature(ssh, props["program"], action, props["config"], what=description, timeout=TIMEOUT)


class RemoteFeature(Resource):
    """The base class of such features; a subclass sets the type. ``config`` is stored in the state: put no secret in it."""

    def __init__(self, name: str, at: Address, program: str, config: Props, opts: pulumi.ResourceOptions) -> None:
        props = {**at, "program": program, "config": config, "in_force": True}
        super().__init__(RemoteFeatureProvider(), name, props, opts)
