"""Pulumi's SDK sends Python's call stack with each resource, and the engine keeps it: a fifth of the state.

The whole state is written twice for each step. The frames are ours and asyncio's, none of a user's settings
(pulumi/runtime/resource.py, 3.259).
"""

from __future__ import annotations

from pulumi.runtime import resource
from pulumi.runtime.proto import source_pb2


def omit() -> None:
    """Send an empty one, as the SDK does where it finds no caller."""
    resource._get_stack_trace = source_pb2.StackTrace
