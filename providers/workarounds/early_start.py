"""Pulumi starts the provider process at the first resource, and does nothing else until that process has imported its SDK.

:func:`provider_process` starts that process while the program is still importing its own modules.
"""

from __future__ import annotations

from pulumi.runtime import settings
from pulumi.runtime.proto import resource_pb2, resource_pb2_grpc

#: For an invoke, the engine loads the package's default provider, which the dynamic resources then use
#: (pkg/resource/deploy/source_eval.go, 3.259). That provider has no functions, and only the caller gets the error.
FUNCTION = "pulumi-python:dynamic:start"


def provider_process() -> None:
    """Request the provider process without waiting for it. Outside a Pulumi run, this does nothing."""
    monitor = settings.SETTINGS.monitor
    if isinstance(monitor, resource_pb2_grpc.ResourceMonitorStub):
        call = monitor.Invoke.future(resource_pb2.ResourceInvokeRequest(tok=FUNCTION))
        call.add_done_callback(lambda _: call)  # gRPC cancels a pending call when nothing refers to it.
