"""Pulumi's Python SDK cannot report that a resource exists but does not work. :func:`report` can.

After a plain error Pulumi records nothing: a created resource is forgotten, and a changed resource counts as unchanged.
After the protocol's ``ErrorResourceInitFailed``, Pulumi records the resource and the next ``up`` continues with it. The SDK
(3.259) cannot send that error, so this module sends it through the gRPC context of the current call.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any, NamedTuple

import grpc
from google.protobuf.any_pb2 import Any as Packed

from proxmox_swarm.providers.base.inputs import Props, say
from proxmox_swarm.providers.workarounds import private_names

_METHODS = ("Create", "Update", "Read")
#: The gRPC metadata key for a status with details.
_DETAILS = "grpc-status-details-bin"


class _Failed(NamedTuple):
    """The status object that ``abort_with_status`` takes."""

    code: grpc.StatusCode
    details: str
    trailing_metadata: tuple[tuple[str, bytes], ...]


def report(id_: str, outputs: Props, reason: str, *, inputs: Props | None = None) -> None:
    """Abort the current Pulumi call: record the resource with these outputs, and report it as failed for ``reason``.

    Pass ``inputs`` in a read. If the SDK lacks what this needs, the function warns and returns.
    """
    context = _context()
    error_type = private_names.find("pulumi.runtime.proto.provider_pb2:ErrorResourceInitFailed")
    status_type = private_names.find("pulumi.runtime.proto.status_pb2:Status")
    serialize = private_names.find("pulumi.runtime.rpc:serialize_properties")
    if context is None or None in (error_type, status_type, serialize):
        say(
            id_,
            "warning: could not record its failure with this version of Pulumi's Python SDK, so the next `up` may not "
            "repair or remove it. Upgrade proxmox-swarm, or install an older version of the package `pulumi`",
        )
        return
    recorded_inputs = None if inputs is None else _struct(serialize, inputs)
    failed = error_type(id=id_, properties=_struct(serialize, outputs), reasons=[reason], inputs=recorded_inputs)
    packed = Packed()
    packed.Pack(failed)
    status = status_type(code=grpc.StatusCode.UNKNOWN.value[0], message=reason, details=[packed])
    try:
        context.abort_with_status(_Failed(grpc.StatusCode.UNKNOWN, reason, ((_DETAILS, status.SerializeToString()),)))
    except Exception as aborted:
        aborted.args = (reason,)  # gRPC's exception is empty, and SDK 3.272 aborts the call again with its text
        raise


def _context() -> grpc.ServicerContext | None:
    """Return the context of the innermost resource provider call (pulumi/dynamic/__main__.py), or None outside a call."""
    frame = sys._getframe(1)
    while frame is not None:
        found = frame.f_locals.get("context") if frame.f_code.co_name in _METHODS else None
        if isinstance(found, grpc.ServicerContext):
            return found
        frame = frame.f_back  # type: ignore[assignment]
    return None


def _struct(serialize: Any, values: Props) -> Any:
    loop = asyncio.new_event_loop()
    try:
        return loop.run_until_complete(serialize(dict(values), {}))
    finally:
        loop.close()
