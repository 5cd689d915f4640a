"""``HostClaim``: the stack's use of an existing host, from the check before the first change to the cleanup."""

from __future__ import annotations

from typing import Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import OperationError, Unreachable
from proxmox_swarm.providers.base import logins
from proxmox_swarm.providers.base.inputs import Address, OnNode, log_in, say, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import plain


class State(OnNode[str]):
    """The inputs of ``HostClaim``. ``swarms`` lists the swarms that the host may already be in, by ID.

    ``daemon`` contains the declared keys of daemon.json.
    """

    stack: str
    swarms: list[str]
    daemon: dict[str, Any]
    timeout: int


class HostClaimProvider(Provider[State]):
    """The provider of ``HostClaim``. The host's other resources depend on it, so it is created first and deleted last."""

    __module__ = state_name(__name__)
    watched = ("host_key", "may_be_offline", "stack")

    def on_check(self, _olds: State, news: State) -> CheckResult:
        """Remember the host's login for this run's deletes."""
        logins.declare(news)
        return CheckResult({**news}, [])

    def on_create(self, props: State) -> CreateResult:
        """Refuse a host that cannot join. Otherwise record the host's original configuration."""
        _claim(props)
        return CreateResult(props["node"], {**props})

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Check a host with a changed host key like a new host, because it may have been reinstalled.

        After a rename of the stack, record the new name, so that a stack that takes the old name cannot use the host.
        """
        from proxmox_swarm.host import claim

        if olds["host_key"] != news["host_key"]:
            _claim(news)
        elif olds["stack"] != news["stack"]:
            claim.record(log_in(news), news["stack"])
        return UpdateResult({**news})

    def on_delete(self, _id: str, props: State) -> None:
        """Undo the stack's changes on the host. An unreachable host does not block its own removal."""
        from proxmox_swarm.host import claim

        try:
            ssh = log_in(props)
        except OperationError as error:
            cause = "the host is unreachable" if isinstance(error, Unreachable) else error.cause.partition("\n")[0]
            say(
                props["node"],
                f"warning: not cleaned up ({cause}). The host keeps the swarm's containers and the managed settings. Run "
                f"`docker swarm leave` on the host, and see {manual.page('hosts#remove-an-unreachable-host')}",
            )
            return
        for leftover in claim.release(ssh, timeout=props["timeout"]):
            say(props["node"], f"warning: not removed from the host: {leftover}")


def _claim(props: State) -> None:
    from proxmox_swarm.host import claim
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.swarm.membership import admission

    with connection.wait_for_ssh(target(props), props["timeout"]) as ssh:
        admission.admit(ssh, plain(props.get("daemon")) or {}, list(props.get("swarms") or ()), props["stack"])
        claim.record(ssh, props["stack"])


class HostClaim(Resource, module="swarm", name="HostClaim"):
    """An existing host that the stack uses. Deleting the resource undoes the stack's changes, and deletes no data."""

    def __init__(
        self,
        name: str,
        at: Address,
        *,
        stack: str,
        swarms: list[str],
        daemon: dict[str, Any],
        timeout: int,
        opts: pulumi.ResourceOptions,
    ) -> None:
        props = {**at, "stack": stack, "swarms": swarms, "daemon": daemon, "timeout": timeout}
        super().__init__(HostClaimProvider(), name, props, opts)
