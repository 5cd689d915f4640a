"""The refusals for existing hosts, before any resource is registered.

A host is contacted only if it is new, has a new key, or gets other keys in daemon.json. One that cannot be reached is
skipped, because a preview may have no SSH key; its ``HostClaim`` checks it again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Container, Iterator

import pulumi

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.components.internal.recorded import Outputs, Recorded
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import HostNode, Settings

CONNECT_TIMEOUT = 3.0


def own_swarms(settings: Settings, swarm_id: str) -> list[str]:
    """The swarms that a new host may be in already: the stack's own, or else the one that it is to adopt."""
    return [found] if (found := swarm_id or settings.cluster.adopt) else []


async def problems(settings: Settings, recorded: Recorded, excluded: Container[str] = ()) -> list[str]:
    """Warn about what a join cannot apply yet, and return the reasons to refuse the run."""
    if found := list(_changed_identities(settings, recorded)):
        return found
    claims, states = recorded.of("HostClaim"), recorded.of("HostState")
    checks = []
    for name, node in settings.hosts.items():
        if name in excluded:
            continue
        claim = claims.get(name)
        if claim is None or claim["host_key"] != node.host_key:
            checks.append(asyncio.to_thread(_check, settings, node, own_swarms(settings, recorded.swarm_id)))
            if claim is not None:
                checks.append(asyncio.to_thread(_check_former, claim))
            if claim is not None and [manager.name for manager in settings.managers] == [name]:
                pulumi.log.warn(
                    f"{name}, the only manager, has a new hostKey. If it was reinstalled, the swarm's state is gone: `up` "
                    f"sets it up, then fails. Restore a backup next: see {manual.page('disaster-recovery#all-managers-lost')}"
                )
        elif plain(states.get(name, {}).get("declared", {}).get("daemon") or {}) != plain(settings.docker.daemon):
            checks.append(asyncio.to_thread(_check, settings, node, None))
    results = await asyncio.gather(*checks)
    for words in (words for _, warnings in results for words in warnings):
        pulumi.log.warn(words)
    return [words for refusals, _ in results for words in refusals]


def _changed_identities(settings: Settings, recorded: Recorded) -> Iterator[str]:
    """Pulumi deletes last, so the removal of a host's old node would undo its new one."""
    names = {claim["host_key"]: name for name, claim in recorded.of("HostClaim").items()}
    two_runs = "with one `up`, and add it with the next"
    for name, node in settings.hosts.items():
        if (former := names.get(node.host_key, name)) != name:
            yield (
                f"{name} has the host key of node {former}, and a host cannot be renamed in place. Restore the name, or "
                f"remove {former} {two_runs} as {name}"
            )
        if name in recorded.of("Claim"):
            yield f"{name} is a VM, and cannot become an existing host. Use another name, or remove {name} {two_runs}"
    for name in sorted(settings.vms.keys() & set(names.values())):
        yield f"{name} is an existing host, and cannot become a VM. Use another name, or remove {name} {two_runs}"


def _check(settings: Settings, node: HostNode, swarms: list[str] | None) -> tuple[list[str], list[str]]:
    """The refusals and the warnings for one host. ``swarms`` is None for one that was admitted before."""
    from proxmox_swarm.host.claim import HostRefused
    from proxmox_swarm.host.ssh.connection import connect
    from proxmox_swarm.swarm.membership import admission

    host = Target(node.name, node.address, node.user, node.host_key, node.port, node.may_be_offline)
    try:
        ssh, daemon = connect(host, CONNECT_TIMEOUT), settings.docker.daemon
        if swarms is None:
            return [], admission.check_daemon(ssh, daemon)
        return [], admission.admit(ssh, daemon, swarms, settings.marker)
    except HostRefused as error:
        return [str(error).rstrip(".")], []
    except HostError:
        return [], []


def _check_former(claim: Outputs) -> tuple[list[str], list[str]]:
    """A new key means a reinstalled host. If the old key still answers, it is another computer, which must leave first."""
    from proxmox_swarm.host.ssh.connection import connect

    try:
        connect(Target.of(claim), CONNECT_TIMEOUT)
    except HostError:
        return [], []
    return [
        f"{claim['node']} has a new hostKey, but {claim['address']} still answers with the old one, and would stay in the "
        f"swarm. Restore the key, and give the new host another name; see {manual.page('hosts#reinstall-or-rename-a-host')}"
    ], []
