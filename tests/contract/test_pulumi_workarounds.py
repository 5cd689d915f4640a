"""What Pulumi does that providers/workarounds answers. A test that fails here says which of them can go, or needs a look."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import pulumi
import pulumi.dynamic
import pytest
from google.protobuf.json_format import MessageToDict
from pulumi.dynamic import ResourceProvider
from pulumi.runtime import rpc
from pulumi.runtime.proto import provider_pb2, status_pb2

from proxmox_swarm.providers.workarounds import thread_limit
from tests.contract.broken_provider import BrokenProvider
from tests.contract.test_dynamic_process import Plugin, plugin, struct

__all__ = ["plugin"]


SDK = {file.name: file.read_text() for file in Path(pulumi.dynamic.__path__[0]).glob("*.py")}


def test_thread_limit_the_process_has_four_threads() -> None:
    assert f"ThreadPoolExecutor(max_workers={thread_limit.SDK_THREADS})" in SDK["__main__.py"]


def test_debug_log_every_message_is_a_call() -> None:
    assert "_log(engine, engine_pb2.DEBUG" in (Path(pulumi.__path__[0]) / "log.py").read_text()


def test_stack_traces_are_taken_whatever_is_set() -> None:
    assert (
        "\n    stack_trace = _get_stack_trace()" in (Path(pulumi.__path__[0]) / "runtime" / "resource.py").read_text()
    )


def test_init_failed_the_sdk_cannot_send_it() -> None:
    assert not [name for name, text in SDK.items() if "InitFailed" in text]


def test_changed_keys_the_sdk_cannot_send_them() -> None:
    assert "proto.DiffResponse(**fields)" in SDK["__main__.py"]
    assert not [name for name, text in SDK.items() if '"diffs"' in text or "detailedDiff" in text]


def test_unknown_outputs_a_preview_does_not_ask_the_provider() -> None:
    assert not [name for name, text in SDK.items() if "supportsPreview" in text or "supports_preview" in text]


def test_declared_now_a_delete_gets_last_outputs_alone() -> None:
    assert len(inspect.signature(ResourceProvider.delete).parameters) == len(["self", "id", "last outputs"])


def test_wire_values_whole_numbers_arrive_as_floats() -> None:
    assert isinstance(rpc.deserialize_properties(struct({"number": 22}))["number"], float)


def told(call: Callable[[], object]) -> dict[str, Any]:
    """The detail of the error that a call ends with."""
    with pytest.raises(grpc.RpcError) as raised:
        call()
    error: Any = raised.value
    assert (error.code(), error.details()) == (grpc.StatusCode.UNKNOWN, "service web: 0 of 1 running")
    status = status_pb2.Status.FromString(dict(error.trailing_metadata())["grpc-status-details-bin"])
    (detail,) = status.details
    failed = provider_pb2.ErrorResourceInitFailed()
    assert detail.Unpack(failed)
    assert list(failed.reasons) == ["service web: 0 of 1 running"]
    return {key: value for key, value in MessageToDict(failed).items() if key != "reasons"}


def test_init_failed_hands_over_what_there_is(plugin: Plugin) -> None:
    """As the engine reads it (its provider_plugin.go, parseError)."""
    provider = BrokenProvider()
    made = told(lambda: plugin.create(provider, {"size": 1}))
    assert (made["id"], made["properties"]["size"], made["properties"]["found"]) == ("web", 1, 1)
    assert "__provider" in made["properties"]
    changed = told(lambda: plugin.update(provider, "web", {"size": 1}, {"size": 2}))
    assert (changed["id"], changed["properties"]["size"]) == ("web", 2)
    found = told(lambda: plugin.read(provider, "web", {"size": 2}))
    assert (found["id"], found["properties"]["size"], found["inputs"]) == ("web", 2, {"size": 2})
