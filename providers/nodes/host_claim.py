"""``HostClaim``: the stack's use of an existing host, from the check before the first change to the cleanup."""

from __future__ import annotations

from typing import Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import OperationError, Unreachable
from proxmox_swarm.providers.support import logins
from proxmox_swarm.providers.support.base import Address, OnNode, Provider, log_in, say, target
from proxmox_swarm.providers.workarounds.wire_values import plain


class State(OnNode[str]):
    """``swarms`` are the ids of the swarms that the host may be in already. ``daemon`` are the declared keys."""

    stack: str
    swarms: list[str]
    daemon: dict[str, Any]
    timeout: int


class HostClaimProvider(Provider[State]):
    """Everything else on the host depends on this resource, so it is created first and deleted last."""

    watched = ("host_key", "may_be_offline")

    def check(self, _olds: State, news: State) -> CheckResult:
        """Remember the host's login for this run's deletes."""
        logins.declare(news)
        return CheckResult({**news}, [])

    def create(self, props: State) -> CreateResult:
        """Refuse a host that cannot join. Otherwise record how it is."""
        _claim(props)
        return CreateResult(props["node"], {**props})

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """A host with another key may have been reinstalled, so it is checked like a new one."""
        if olds["host_key"] != news["host_key"]:
            _claim(news)
        return UpdateResult({**news})

    def delete(self, _id: str, props: State) -> None:
        """Undo our changes. A host that cannot be reached does not block its removal."""
        from proxmox_swarm.host import claim

        try:
            ssh = log_in(props)
        except OperationError as error:
            why = "it does not answer" if isinstance(error, Unreachable) else error.cause.partition("\n")[0]
            say(
                props["node"],
                f"warning: not cleaned up ({why}). It keeps the swarm's containers and our settings. Run `docker swarm "
                f"leave` there, and see {manual.page('hosts#a-host-that-does-not-answer')}",
            )
            return
        for what in claim.release(ssh, timeout=props["timeout"]):
            say(props["node"], f"warning: left on the host: {what}")


def _claim(props: State) -> None:
    from proxmox_swarm.host import claim
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.swarm.membership import admission

    with connection.wait_for_ssh(target(props), props["timeout"]) as ssh:
        admission.admit(ssh, plain(props.get("daemon")) or {}, list(props.get("swarms") or ()), props["stack"])
        claim.record(ssh, props["stack"])


class HostClaim(Resource, module="swarm", name="HostClaim"):
    """An existing host that the stack uses. Deleting it undoes the stack's changes there, and deletes no data."""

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
