"""Refuse a mistyped address, user or port of an existing host. Resources record a changed login without testing it."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.planning.checks.host_admission import CONNECT_TIMEOUT
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.parallel import map_parallel


def examine(settings: Settings, recorded: State, excluded: Container[str] = ()) -> list[Finding]:
    """Return the reasons to refuse the run. Only hosts with an unchanged host key and a changed login are contacted."""
    changed = []
    for name, claim in recorded.host_claims.items():
        node, former = settings.hosts.get(name), claim.login
        if node is not None and name not in excluded and node.host_key == former.host_key:
            declared = replace(former, address=node.address, user=node.user, port=node.port)
            if declared != former:
                changed.append((declared, former))
    return [found for found in map_parallel(lambda logins: _check(*logins), changed) if found]


def _check(declared: Target, former: Target) -> Finding | None:
    """Return a problem if only the former login works. If both fail, the host may be off or the run may lack a key."""
    if (error := _login_error(declared)) is None or _login_error(former) is not None:
        return None
    cause = error.cause.partition("\n")[0]
    return Finding.refusal(
        f"{declared.node}: the login as {_login(declared)} fails ({cause}), but the login from the last `up`, "
        f"{_login(former)}, works. Correct the node's address, user and port, or set up the new login on the host first"
    )


def _login_error(host: Target) -> HostError | None:
    from proxmox_swarm.host.ssh.connection import connect

    try:
        connect(host, CONNECT_TIMEOUT)
    except HostError as error:
        return error
    return None


def _login(host: Target) -> str:
    return f"{host.user}@{host.address}:{host.port}"
