"""Pulumi's SDK gives a program no access to its own state. This module calls two undocumented functions of the engine.

A ``StackReference`` has only the stack's outputs. It is also a resource, so a refresh would report every changed output as
its drift. Both functions always return ``outputs``, even for a new stack (pkg/resource/deploy/builtins.go, 3.259), so a
response without that key raises ``pulumi.RunError``. Reading it as an empty state would disable the checks that guard data.
"""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from typing import Any, TypeVar

import pulumi
import pulumi.runtime

from proxmox_swarm.providers.workarounds import current_run

T = TypeVar("T")
_RESOURCES = "pulumi:pulumi:readStackResourceOutputs"
_OUTPUTS = "pulumi:pulumi:readStackOutputs"


async def resources() -> Mapping[str, Any]:
    """Return the ``type`` and ``outputs`` of each resource by URN. Pulumi omits inputs, options and pending deletions."""
    return _result(await pulumi.runtime.invoke_async(_RESOURCES, {"stackName": _stack_name()}))


def resources_sync(after: Awaitable[None] | None = None) -> Mapping[str, Any]:
    """Return the same as :func:`resources`, for code that cannot await.

    The state is read when ``after`` has finished. The SDK keeps its event loop running while it waits for an argument.
    """

    async def name() -> str:
        if after is not None:
            await after
        return _stack_name()

    return _result(pulumi.runtime.invoke(_RESOURCES, {"stackName": name()}).value)


def outputs_sync() -> Mapping[str, Any]:
    """Return the outputs of the current Pulumi stack, as the last ``up`` recorded them."""
    return _result(pulumi.runtime.invoke(_OUTPUTS, {"name": _stack_name()}).value)


def wait_for(awaitable: Awaitable[T]) -> T:
    """Return the result of an awaitable, for code that cannot await. The SDK offers that only for a call's arguments."""
    results: list[T] = []
    errors: list[Exception] = []

    async def name() -> str:
        try:
            results.append(await awaitable)
        except Exception as error:  # noqa: BLE001 - raised below; the SDK would take it for the failure of the call
            errors.append(error)
        return _stack_name()

    pulumi.runtime.invoke(_OUTPUTS, {"name": name()})
    if errors:
        raise errors[0]
    return results[0]


def _stack_name() -> str:
    return f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"


def _result(response: Mapping[str, Any] | None) -> Mapping[str, Any]:
    found = (response or {}).get("outputs")
    if found is None and current_run.is_unit_test():  # A user's mocks do not know these functions.
        pulumi.log.warn("the components need outputs from their mocks: derive yours from proxmox_swarm.testing.Mocks")
        return {}
    if not isinstance(found, Mapping):
        raise pulumi.RunError(
            f"reading the state of stack {pulumi.get_stack()}: Pulumi's response has no outputs. "
            "This version of Pulumi may be too new. Remove it from PATH, and proxmox-swarm installs a supported version."
        )
    return found
