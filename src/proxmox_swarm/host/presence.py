"""Whether a host that may be offline is there now. The host key decides, because another machine may have its address."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from proxmox_swarm.common.errors import HostError, HostKeyMismatch, OperationError, Unreachable
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

#: For the login to a host that has answered. The SSH pool gives up much sooner on one that does not.
TIMEOUT = 15.0
#: Starts the line that names the workers which a run leaves alone.
SKIPPED = "offline, skipped: "


def absence(target: Target, *, confirm: bool = False) -> HostError | None:
    """Why the host is offline; None if it answers. A refused login is an answer: it must fail a run, not skip the host.

    ``confirm`` also tests a connection that is open already.
    """
    try:
        ssh = connect(target, TIMEOUT)
        if confirm:
            ssh.run(["true"], timeout=TIMEOUT)
    except (Unreachable, HostKeyMismatch) as error:
        return error
    except OperationError:
        return None
    return None


def offline(targets: Iterable[Target]) -> dict[str, HostError]:
    """Probe the targets that may be offline, all at once. Returns those that are, with the reason, by node."""
    asked = [target for target in targets if target.may_be_offline]
    if not asked:
        return {}
    with ThreadPoolExecutor(len(asked)) as threads:
        return {target.node: why for target, why in zip(asked, threads.map(absence, asked), strict=True) if why}


def is_other_machine(why: HostError) -> bool:
    """Whether a machine with another host key answered."""
    return isinstance(why, HostKeyMismatch) or "host key" in why.cause
