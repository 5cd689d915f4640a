"""``RemoteFeature``: a host feature that consists of one program in ``host/remote/features``. See docs/contributing.md."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.support.base import Address, OnNode, Props
from proxmox_swarm.providers.support.host_feature import HostFeatureProvider

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
TIMEOUT = 300.0


class State(OnNode[str]):
    """``config`` holds the arguments of ``program``."""

    program: str
    config: Props


class RemoteFeatureProvider(HostFeatureProvider[State]):
    """Runs each operation as the program's action of the same name."""

    feature, title = "remote", "{program}"
    watched = ("config",)

    def instance(self, props: State) -> str:
        """A node can have several programs."""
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

    what = f"running {action} of {props['program']}"
    return run_feature(ssh, props["program"], action, props["config"], what=what, timeout=TIMEOUT)


class RemoteFeature(Resource):
    """Subclass it to give the resource a type. ``config`` is stored in the state, so it must not hold secrets."""

    def __init__(self, name: str, at: Address, program: str, config: Props, opts: pulumi.ResourceOptions) -> None:
        props = {**at, "program": program, "config": config, "in_force": True}
        super().__init__(RemoteFeatureProvider(), name, props, opts)
