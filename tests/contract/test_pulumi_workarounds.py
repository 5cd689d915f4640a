"""The behavior of Pulumi that each workaround exists for. If a test fails, remove or adapt the workaround that it names."""

from __future__ import annotations

import inspect
import re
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

from proxmox_swarm.common import fields
from proxmox_swarm.providers import workarounds
from proxmox_swarm.providers.workarounds import event_log, private_names, silent_exit, thread_limit
from tests.contract.broken_provider import BrokenProvider
from tests.contract.test_dynamic_process import Plugin, plugin, struct
from tests.contract.test_plain_pulumi import PROD, project, sh
from tests.unit.components import graph

__all__ = ["plugin", "project"]


SDK = {file.name: file.read_text() for file in Path(pulumi.dynamic.__path__[0]).glob("*.py")}


def test_every_workaround_has_a_test() -> None:
    modules = [file.stem for file in Path(workarounds.__path__[0]).glob("[a-z]*.py")]
    assert modules
    assert [module for module in modules if not any(name.startswith(f"test_{module}_") for name in globals())] == []


def test_thread_limit_the_process_has_four_threads() -> None:
    assert f"ThreadPoolExecutor(max_workers={thread_limit.SDK_THREADS})" in SDK["__main__.py"]


def test_debug_log_every_message_is_a_call() -> None:
    assert "_log(engine, engine_pb2.DEBUG" in (Path(pulumi.__path__[0]) / "log.py").read_text()


def test_init_failed_the_sdk_cannot_send_it() -> None:
    assert not [name for name, text in SDK.items() if "InitFailed" in text]


def test_changed_keys_the_sdk_cannot_send_them() -> None:
    assert "proto.DiffResponse(**fields)" in SDK["__main__.py"]
    assert not [name for name, text in SDK.items() if '"diffs"' in text or "detailedDiff" in text]


def test_unknown_outputs_a_preview_does_not_ask_the_provider() -> None:
    assert not [name for name, text in SDK.items() if "supportsPreview" in text or "supports_preview" in text]


def test_declared_now_delete_receives_only_the_last_outputs() -> None:
    assert len(inspect.signature(ResourceProvider.delete).parameters) == len(["self", "id", "last outputs"])


def test_wire_values_integers_arrive_as_floats() -> None:
    assert isinstance(rpc.deserialize_properties(struct({"number": 22}))["number"], float)


def test_wire_values_plans_use_the_same_placeholder() -> None:
    assert fields.UNKNOWN == rpc.UNKNOWN


def test_all_config_every_method_needs_a_key() -> None:
    methods = dict(inspect.getmembers(pulumi.Config, inspect.isfunction))
    methods.pop("__annotate_func__", None)  # Python 3.14 adds it
    assert [name for name, method in methods.items() if "key" not in inspect.signature(method).parameters] == [
        "__init__"
    ]


def test_failed_resource_the_error_is_not_exported() -> None:
    assert "ResourceRegistrationFailed" not in {*pulumi.__all__, *pulumi.runtime.__all__}


def test_private_names_a_name_is_found_or_none() -> None:
    assert private_names.find("pulumi.runtime.rpc:UNKNOWN") == rpc.UNKNOWN
    assert private_names.find("pulumi.runtime.rpc:Removed") is private_names.find("pulumi.removed:UNKNOWN") is None


def test_plain_errors_a_provider_s_error_has_no_traceback_and_no_cause(plugin: Plugin) -> None:
    """test_version_ranges.py runs this with the newest SDK, which needs the workaround."""
    with pytest.raises(grpc.RpcError) as raised:
        plugin.delete(BrokenProvider(), "web", {"size": 1})
    assert raised.value.details().removeprefix("Exception calling application: ") == "web is in use"


def test_current_run_the_sdk_exports_neither_its_monitor_nor_a_test_for_mocks() -> None:
    exported = {*pulumi.__all__, *pulumi.runtime.__all__}
    assert not [name for name in exported if re.search(r"^get_monitor|^(is|has)_.*(mock|test)", name)]


def test_reserved_outputs_an_export_replaces_an_earlier_one() -> None:
    assert graph.run(lambda: [pulumi.export("a", value) for value in ("first", "last")]).outputs == {"a": "last"}


def test_sibling_a_dependency_on_a_component_omits_its_own_dependencies() -> None:
    def program() -> None:
        after = pulumi.ResourceOptions(depends_on=[pulumi.CustomResource("a:b:Service", "web")])
        cluster = pulumi.ComponentResource("a:b:Cluster", "prod", None, after)
        pulumi.CustomResource("a:b:Record", "dns", None, pulumi.ResourceOptions(depends_on=[cluster]))

    assert graph.run(program).direct("Record dns") == set()


def test_transform_options_the_sdk_passes_the_trigger_unconverted() -> None:
    """tests/contract/test_library.py runs a transform on a VM."""
    source = (Path(pulumi.runtime.__path__[0]) / "_callbacks.py").read_text()
    assert "replacement_trigger = await serialize_property(" in source
    assert "replacement_trigger=replacement_trigger," in source and "struct_pb2.Value(" not in source


def test_own_state_the_sdk_does_not_read_it() -> None:
    assert not [file for file in Path(pulumi.__path__[0]).rglob("*.py") if "pulumi:readStack" in file.read_text()]


OWN_STATE = """
import pulumi
from proxmox_swarm.providers.workarounds import own_state

print("found", bool(own_state.resources_sync()), own_state.outputs_sync())
pulumi.export("a", "b")
"""


@pytest.mark.end_to_end
def test_own_state_is_readable_before_and_after_the_first_up(project: Path) -> None:
    (project / "__main__.py").write_text(OWN_STATE)
    printed = sh(PROD, "pulumi preview", "pulumi up --yes --skip-preview >/dev/null", "pulumi preview")
    assert re.findall(r"^ +found (.*)", printed, re.MULTILINE) == ["False {}", "True {'a': 'b'}"]


@pytest.mark.end_to_end
def test_silent_exit_the_language_host_does_not_handle_ctrl_c(project: Path) -> None:
    script = sh(PROD, 'cat "$(command -v pulumi-language-python-exec)"')
    assert f"USER_ACTIONABLE_MESSAGE_CODE = {silent_exit.STATUS}\n" in script
    assert "KeyboardInterrupt" not in script and "SIGINT" not in script


@pytest.mark.end_to_end
def test_event_log_the_option_is_hidden(project: Path) -> None:
    option, file = event_log.options(project / "events")
    assert f"unknown flag: {option}" in sh(PROD, f"pulumi preview {option} {file} 2>&1 || true")


@pytest.mark.end_to_end
def test_file_backend_no_command_lists_locks(project: Path) -> None:
    assert not re.search(r"\blocks?\b", sh(PROD, "pulumi --help", "pulumi stack --help", "pulumi state --help"))


def init_failure(call: Callable[[], object]) -> dict[str, Any]:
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


def test_init_failed_sends_the_partial_state_in_the_error(plugin: Plugin) -> None:
    """The error is decoded as in the engine (provider_plugin.go, parseError)."""
    provider = BrokenProvider()
    created = init_failure(lambda: plugin.create(provider, {"size": 1}))
    assert (created["id"], created["properties"]["size"], created["properties"]["found"]) == ("web", 1, 1)
    assert "__provider" in created["properties"]
    changed = init_failure(lambda: plugin.update(provider, "web", {"size": 1}, {"size": 2}))
    assert (changed["id"], changed["properties"]["size"]) == ("web", 2)
    found = init_failure(lambda: plugin.read(provider, "web", {"size": 2}))
    assert (found["id"], found["properties"]["size"], found["inputs"]) == ("web", 2, {"size": 2})
