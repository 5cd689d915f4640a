"""The checks of ``doctor`` on existing hosts, which also work before the first ``up``."""

from __future__ import annotations

from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.planning.checks import host_admission
from proxmox_swarm.host import prerequisites
from proxmox_swarm.settings.model import HostNode, Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.parallel import map_parallel


def examine(settings: Settings, state: State | None) -> dict[str, list[Finding]]:
    """Return the findings by host: its login, and then the checks of `up`. ``state`` is None if it cannot be read."""
    found = map_parallel(lambda node: _examine(settings, node, state), list(settings.hosts.values()))
    return dict(zip(settings.hosts, found, strict=True))


def _examine(settings: Settings, node: HostNode, state: State | None) -> list[Finding]:
    subject = f"login, sudo, systemd and Python on {node.name}"
    try:
        prerequisites.check(host_admission.login_of(node))
        return [
            Finding(subject),
            *host_admission.examine_engine(settings, node, state),
            *host_admission.examine_key(settings, node, state or State()),
        ]
    except HostError as error:
        if node.may_be_offline and isinstance(error, Unreachable):
            return [Finding(subject, "the host is offline, which mayBeOffline allows", warning=True)]
        return [Finding(subject, f"{error.action}: {error.cause}", error.hint)]
