"""Preflight checks of existing hosts. They run before any resource is registered.

A host is contacted only if it is new, has a new host key, or its daemon.json settings change. An unreachable host is
skipped, because a preview may have no SSH key. The host's ``HostClaim`` checks it again.
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.machines.existing_host import own_swarms
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import HostNode, Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.parallel import map_parallel

CONNECT_TIMEOUT = 3.0


def examine(settings: Settings, recorded: State, excluded: Container[str] = ()) -> list[Finding]:
    """Return the reasons to refuse the run, and warnings about settings that a join cannot apply yet."""
    if (found := list(changed_identities(settings, recorded))) or current_run.is_unit_test():
        return found

    def check(node: HostNode) -> list[Finding]:
        try:
            of_engine = examine_engine(settings, node, recorded)
        except HostError:
            of_engine = []
        return [*of_engine, *examine_key(settings, node, recorded)]

    nodes = [node for node in settings.hosts.values() if node.name not in excluded]
    return [finding for of_host in map_parallel(check, nodes) for finding in of_host]


def changed_identities(settings: Settings, recorded: State) -> Iterator[Finding]:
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


def login_of(node: HostNode) -> Target:
    """Return the login that the settings declare for a host."""
    return Target(node.name, node.address, node.user, node.host_key, node.port, node.may_be_offline)


def examine_engine(settings: Settings, node: HostNode, recorded: State | None) -> list[Finding]:
    """Check a host that is new, or whose daemon.json changes. ``recorded`` is None if it is unknown. Raises HostError."""
    state, daemon = recorded or State(), settings.docker.daemon
    claim, booted = state.host_claims.get(node.name), state.hosts.get(node.name)
    admitted = claim is not None and claim.login.host_key == node.host_key
    if admitted and plain(booted.declared_daemon if booted else {}) == plain(daemon):
        return []
    from proxmox_swarm.host.ssh.connection import connect
    from proxmox_swarm.swarm.membership import admission

    ssh = connect(login_of(node), CONNECT_TIMEOUT)
    if admitted:
        return admission.examine_member(ssh, daemon)
    swarms = None if recorded is None else own_swarms(settings, recorded.swarm_id)
    return admission.examine(ssh, daemon, swarms, settings.host_marker)


def examine_key(settings: Settings, node: HostNode, recorded: State) -> Iterator[Finding]:
    """Check a changed host key. If the old key still responds, the new key belongs to a second computer."""
    claim = recorded.host_claims.get(node.name)
    if claim is None or (former := claim.login).host_key == node.host_key:
        return
    if [manager.name for manager in settings.managers] == [node.name]:
        yield Finding.note(
            f"{node.name}, the only manager, has a new hostKey. If the host was reinstalled, the swarm's state is "
            "lost: `up` sets the host up, then fails. After that, restore a backup: see "
            f"{manual.page('disaster-recovery#all-managers-lost')}"
        )
    from proxmox_swarm.host.ssh.connection import connect

    try:
        connect(former, CONNECT_TIMEOUT)
    except HostError:
        return
    yield Finding.refusal(
        f"{former.node} has a new hostKey, but {former.address} still responds with the old key, and that host would "
        "stay in the swarm. Restore the old hostKey, and give the new host another name; see "
        f"{manual.page('hosts#reinstall-or-rename-a-host')}"
    )
