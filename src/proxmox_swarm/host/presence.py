"""Check whether a host that may be offline is online. The host key decides, as another machine may have its address."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from proxmox_swarm.common.errors import HostError, HostKeyMismatch, OperationError, Unreachable
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

#: Login timeout in seconds, once the host accepts the connection. The SSH pool's connection timeout is much shorter.
TIMEOUT = 15.0
#: The prefix of the log line that lists the offline workers which a run skips.
SKIPPED = "offline, skipped: "


def offline_error(target: Target, *, confirm: bool = False) -> HostError | None:
    """Return the error that shows the host is offline, or None if the host is online.

    A rejected login counts as online: it must fail the run, not skip the host. With ``confirm``, a connection that is
    already open is tested too.
    """
    try:
        ssh = connect(target, TIMEOUT)
        if confirm:
            repeatable(ssh.run)(["true"], timeout=TIMEOUT)
    except (Unreachable, HostKeyMismatch) as error:
        return error
    except OperationError:
        return None
    return None


def offline(targets: Iterable[Target]) -> dict[str, HostError]:
    """Probe the targets that may be offline, in parallel. Return the error of each offline one, by node name."""
    probed = [target for target in targets if target.may_be_offline]
    if not probed:
        return {}
    with ThreadPoolExecutor(len(probed)) as threads:
        return {
            target.node: reason
            for target, reason in zip(probed, threads.map(offline_error, probed), strict=True)
            if reason
        }


def is_other_machine(reason: HostError) -> bool:
    """Return whether the error means that a machine with a different host key responded."""
    return isinstance(reason, HostKeyMismatch) or "host key" in reason.cause
