"""The inputs that locate a node or a swarm, and the functions that providers use to reach them and to report.

A resource declares its inputs once, as a ``TypedDict`` that is generic in ``S``. The resource's constructor takes it with
``S = Input[str]``. The provider gets it with ``S = str``, extended by the outputs. See docs/contributing/README.md.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, NotRequired, TypedDict, TypeVar

from pulumi import Input

from proxmox_swarm.common.effects import Effect, Impact, record
from proxmox_swarm.host.locate import Leads, locate, locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import logins, provider_run
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
    from proxmox_swarm.swarm.engine.managers import Swarm

CONNECT_TIMEOUT = 15.0
Props = Mapping[str, Any]
#: The SSH login of a node, as a resource input: ``node``, ``address``, ``user`` and ``host_key``.
Address = Mapping[str, Input[str]]
#: The SSH logins of several nodes. Another project gets the whole list as one output.
Addresses = Input[Sequence[Address]]
#: A string that may be another resource's output. In ``check`` and ``diff`` it may be unknown: test with ``is_unknown``.
S = TypeVar("S")


class OnNode(TypedDict, Generic[S]):
    """The inputs that locate a node."""

    node: S
    address: S
    user: S
    host_key: S
    may_be_offline: NotRequired[S | None]
    ssh_port: NotRequired[S | None]


class InSwarm(TypedDict, Generic[S]):
    """The inputs that locate a swarm."""

    managers: Sequence[Mapping[str, S]]
    cluster_id: S


class Workload(TypedDict, Generic[S]):
    """The inputs that locate a workload's swarm. Another project gets the whole list of managers as one output."""

    managers: Addresses
    cluster_id: S


def target(props: Props) -> Target:
    """Return a node's SSH target from resource properties. Unlike ``Target.of``, this also resolves a DNS name."""
    declared = Target.of(props)
    return locate(declared, _leads(props)) if declared.by_name else declared


def targets(entries: Iterable[Props]) -> list[Target]:
    """Return the SSH targets of several nodes from resource properties, and resolve their DNS names."""
    declared = [Target.of(entry) for entry in entries]
    return locate_all(declared, _leads({})) if any(entry.by_name for entry in declared) else declared


def leaving_managers(props: Props) -> list[Target]:
    """Return the recorded and former managers whose name and address match no declared manager."""
    declared = provider_run.current.declared.managers
    if declared is None:
        return []
    return [
        manager
        for manager in targets(logins.of_managers(props))
        if manager.node not in declared and manager.declared.address not in declared.values()
    ]


def _leads(props: Props) -> Leads | None:
    from proxmox_swarm.swarm.engine.leads import leads_from

    run = provider_run.current
    if (managers := props.get("managers")) and not is_unknown(managers):
        run.known_managers = [*map(Target.of, managers)]
    return leads_from(run.known_managers) if run.known_managers else None


def log_in(props: Props) -> Connection:
    """Log in to the node that a resource is on. Raises HostError."""
    from proxmox_swarm.host.ssh import connection

    return connection.connect(target(props), CONNECT_TIMEOUT)


def swarm_of(props: Props) -> Swarm:
    """Return the swarm that a resource's ``managers`` and ``cluster_id`` identify."""
    from proxmox_swarm.swarm.engine.managers import Swarm

    return Swarm(targets(logins.of_managers(props)), props["cluster_id"])


def inputs_of(outputs: Props, declaration: type, *more: str) -> dict[str, Any]:
    """Return the inputs for the result of a refresh: the outputs that ``declaration`` or ``more`` lists as inputs."""
    return {key: outputs[key] for key in (*declaration.__annotations__, *more) if key in outputs}


def say(node: str, text: str) -> None:
    """Print one progress line with the node's name as prefix, because Pulumi adds no resource name to provider output."""
    print(f"{node}: {text}", file=sys.stderr, flush=True)


def announce(effect: Effect) -> None:
    """Record an effect for the plan, and print it. A preview calls ``check``, and ``diff`` unless the resource is new."""
    record(effect)
    sys.stderr.write(f"{'warning: ' if effect.impact is Impact.DATA else ''}{effect}\n")
    sys.stderr.flush()
