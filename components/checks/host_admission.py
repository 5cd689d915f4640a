"""Preflight checks of existing hosts. They run before any resource is registered.

A host is contacted only if it is new, has a new host key, or its daemon.json settings change. An unreachable host is
skipped, because a preview may have no SSH key. The host's ``HostClaim`` checks it again.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from functools import partial

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.machines.existing_host import own_swarms
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import HostNode, Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.parallel import map_parallel

CONNECT_TIMEOUT = 3.0


def examine(settings: Settings, recorded: State, excluded: Container[str] = ()) -> list[Finding]:
    """Return the reasons to refuse the run, and warnings about settings that a join cannot apply yet."""
    if found := list(_changed_identities(settings, recorded)):
        return found
    claims, states = recorded.host_claims, recorded.hosts
    checks = []
    for name, node in settings.hosts.items():
        if name in excluded:
            continue
        claim = claims.get(name)
        if claim is None or claim.login.host_key != node.host_key:
            checks.append(partial(_check, settings, node, own_swarms(settings, recorded.swarm_id)))
            if claim is not None:
                checks.append(partial(_check_former, claim.login))
            if claim is not None and [manager.name for manager in settings.managers] == [name]:
                found.append(
                    Finding.note(
                        f"{name}, the only manager, has a new hostKey. If the host was reinstalled, the swarm's state is "
                        "lost: `up` sets the host up, then fails. After that, restore a backup: see "
                        f"{manual.page('disaster-recovery#all-managers-lost')}"
                    )
                )
        elif plain(states[name].declared_daemon if name in states else {}) != plain(settings.docker.daemon):
            checks.append(partial(_check, settings, node, None))
    return found + [finding for of_host in map_parallel(lambda check: check(), checks) for finding in of_host]


def _changed_identities(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem for each node that changes its name or its kind of machine.

    Pulumi deletes last, so removing the host's old node would undo the setup of its new node.
    """
    names = {claim.login.host_key: name for name, claim in recorded.host_claims.items()}
    in_two_runs = "with one `up`, and add it with the next"
    for name, node in settings.hosts.items():
        if (former := names.get(node.host_key, name)) != name:
            yield Finding.refusal(
                f"{name} has the host key of node {former}, and a host cannot be renamed in place. Restore the name, or "
                f"remove {former} {in_two_runs} as {name}"
            )
        if name in recorded.claims:
            yield Finding.refusal(
                f"{name} is a VM, and cannot become an existing host. Use another name, or remove {name} {in_two_runs}"
            )
    for name in sorted(settings.vms.keys() & set(names.values())):
        yield Finding.refusal(
            f"{name} is an existing host, and cannot become a VM. Use another name, or remove {name} {in_two_runs}"
        )


def _check(settings: Settings, node: HostNode, swarms: list[str] | None) -> list[Finding]:
    """Return the findings of one host. ``swarms`` is None for a host that was admitted before."""
    from proxmox_swarm.host.claim import HostRefused
    from proxmox_swarm.host.ssh.connection import connect
    from proxmox_swarm.swarm.membership import admission

    host = Target(node.name, node.address, node.user, node.host_key, node.port, node.may_be_offline)
    try:
        ssh, daemon = connect(host, CONNECT_TIMEOUT), settings.docker.daemon
        if swarms is None:
            return list(map(Finding.of, admission.check_daemon(ssh, daemon)))
        return list(map(Finding.of, admission.admit(ssh, daemon, swarms, settings.marker)))
    except HostRefused as error:
        return [Finding.refusal(str(error).rstrip("."))]
    except HostError:
        return []


def _check_former(former: Target) -> list[Finding]:
    """Return a refusal if the old host key still responds: the new key then belongs to a second computer."""
    from proxmox_swarm.host.ssh.connection import connect

    try:
        connect(former, CONNECT_TIMEOUT)
    except HostError:
        return []
    return [
        Finding.refusal(
            f"{former.node} has a new hostKey, but {former.address} still responds with the old key, and that host would "
            "stay in the swarm. Restore the old hostKey, and give the new host another name; see "
            f"{manual.page('hosts#reinstall-or-rename-a-host')}"
        )
    ]
