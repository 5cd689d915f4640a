"""Pulumi's SDK crashes if a transform returns the options of a resource with a ``replacement_trigger``, as every VM has.

It passes the trigger as a Python value to a field that takes a protobuf ``Value`` (pulumi/runtime/_callbacks.py, 3.259).
"""

from __future__ import annotations

import sys
from typing import Any

from google.protobuf import json_format, struct_pb2

from proxmox_swarm.providers.workarounds import private_names

_MESSAGE = "TransformResourceOptions"


def repair() -> None:
    """Make this process convert the trigger. Nothing changes with an SDK that converts it, or that lacks the message."""
    messages = private_names.find("pulumi.runtime._callbacks:resource_pb2")
    if hasattr(messages, _MESSAGE) and not isinstance(messages, _Messages):
        vars(sys.modules["pulumi.runtime._callbacks"])["resource_pb2"] = _Messages(messages)


class _Messages:
    """A substitute for the module of protobuf messages."""

    def __init__(self, module: Any) -> None:
        self._module = module

    def __getattr__(self, name: str) -> Any:
        return self._options if name == _MESSAGE else getattr(self._module, name)

    def _options(self, **fields: Any) -> Any:
        trigger = fields.get("replacement_trigger")
        if not isinstance(trigger, struct_pb2.Value | None):
            fields["replacement_trigger"] = json_format.ParseDict(trigger, struct_pb2.Value())
        return getattr(self._module, _MESSAGE)(**fields)
