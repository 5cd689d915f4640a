"""Check a Docker stack's values: its variables, its volumes' options, and the passwords of its databases.

The stacks of the settings pass these checks before anything is declared. A ``Stack`` in a program has outputs among its
values, so its services wait for the checks instead.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Mapping
from typing import Any, TypeVar

import pulumi

from proxmox_swarm.common.fields import UNKNOWN
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base import recorded
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.docker_stacks.own_stack import known_spec
from proxmox_swarm.compose import checks, first_start
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.volume_options import unmountable
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

T = TypeVar("T")
_COMPARED = ("image", "env", "secrets", "configs")


def deployed_services(state: State) -> list[ServiceSpec]:
    """Return the recorded services, with the fields that these checks compare."""
    return [recorded_spec(service.outputs, *_COMPARED) for service in state.services.values()]


def refuse_invalid(stack: StackSpec, services: Mapping[str, Mapping[str, Any]]) -> None:
    """Check what needs no state for a ``Stack`` in a program. Raises pulumi.RunError."""
    found = [*stack.variables.findings.values()]
    if not any(finding.blocks for finding in found):
        found += [
            Finding.refusal(f"{name}: {why}") for name, s in services.items() for why in unmountable(known_spec(s))
        ]
    enforce(found, refuse=RunOptions.of(os.environ).rules_refuse)


def after_warnings(value: pulumi.Output[T], stack: StackSpec, fields: Mapping[str, Any]) -> pulumi.Output[T]:
    """Return an input for a service of a ``Stack`` in a program, which resolves once the service's warnings are logged."""
    is_first = fields["name"] == next(iter(stack.services), None)
    waits: list[Awaitable[None]] = []
    if not (current_run.is_unit_test() or RunOptions.of(os.environ).deploy_scope):  # `deploy` leaves such a stack alone
        waits += [_warn_of_entries(stack)] if is_first and stack.variables.selections else []
        waits += [_warn_of_passwords(stack, fields)] if first_start.is_database(known_spec(fields)) else []
    return pulumi.Output.all(value, *waits).apply(lambda found: found[0]) if waits else value


async def _warn_of_entries(stack: StackSpec) -> None:
    # The program's other stacks are known only from the state, which has none before the first `up`.
    if deployed := deployed_services(await recorded.read()):
        enforce(checks.unmatched_entries([stack], deployed))


async def _warn_of_passwords(stack: StackSpec, fields: Mapping[str, Any]) -> None:
    deployed = deployed_services(await recorded.read())
    enforce(first_start.examine(known_spec(await _resolved(fields)), deployed, stack.configs))


async def _resolved(value: Any) -> Any:
    """Return a value with the results of its outputs. Unlike ``apply``, this also works if a preview lacks some."""
    if isinstance(value, pulumi.Output):
        return await value.future() if await value.is_known() else UNKNOWN
    if isinstance(value, Mapping):
        return {key: await _resolved(entry) for key, entry in value.items()}
    return [await _resolved(entry) for entry in value] if isinstance(value, list | tuple) else value
