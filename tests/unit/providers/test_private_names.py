"""If Pulumi's SDK drops a private name, the workaround that uses it loses its convenience and raises nothing new."""

from __future__ import annotations

import importlib
import re
import runpy
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import grpc
import pulumi
import pytest

from proxmox_swarm.providers import workarounds
from proxmox_swarm.providers.workarounds import sibling
from tests.unit.components.graph import run_main
from tests.unit.providers.test_pulumi_internals import internals

FILES = {file.stem: file for file in Path(workarounds.__path__[0]).glob("*.py")}


def all_config(module, remove, capsys):
    def program():
        with pytest.MonkeyPatch.context() as patch:
            # An SDK without the name would keep the values elsewhere.
            patch.setattr(pulumi.Config, "get", lambda config, key: declared.get(config.full_key(key)))
            remove(patch)
            found.update(module().values())

    found, declared = {}, {"swarm:nodes": '{"a": {}}', "swarm:nodez": "{}"}
    run_main(declared, program=program)
    assert found == {"swarm:nodes": '{"a": {}}'}


def changed_keys(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        before = pulumi.runtime.proto.DiffResponse
        remove(patch)
        loaded = module()
        loaded.report()
        assert getattr(pulumi.runtime.proto, "DiffResponse", before) is before
        assert loaded.Replaces(["a"], changed=["a", "b"]) == ["a"]


def failed_resource(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        remove(patch)
        assert not module().is_cause_of(RuntimeError())


def init_failed(module, remove, capsys):
    def Create(context):  # noqa: N802 - the gRPC method name
        module().report("web", {}, "0 of 1 running")

    with pytest.MonkeyPatch.context() as patch:
        remove(patch)
        Create(context := Mock(spec=grpc.ServicerContext))
    assert not context.abort_with_status.called
    assert capsys.readouterr().err.startswith("web: warning: ")


def plain_errors(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "__main__", main := SimpleNamespace(DynamicResourceProviderServicer=object))
        remove(patch)
        module().report()
    assert not hasattr(main, "traceback")


def current_run(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        remove(patch)
        assert module().monitor() is None and not module().is_unit_test()


def reserved_outputs(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        remove(patch)
        assert module().reserve({"nodes": []}) is None


def transform_options(module, remove, capsys):
    with pytest.MonkeyPatch.context() as patch:
        remove(patch)
        module().repair()
        assert not hasattr(sys.modules["pulumi.runtime._callbacks"], "resource_pb2")


CASES = [
    (current_run, "pulumi.runtime.settings:get_monitor"),
    (reserved_outputs, "pulumi.runtime.settings:get_root_resource"),
    (transform_options, "pulumi.runtime._callbacks:resource_pb2"),
    (all_config, "pulumi.runtime.config:CONFIG"),
    (changed_keys, "pulumi.runtime.proto:DiffResponse"),
    (failed_resource, "pulumi.runtime.stack:ResourceRegistrationFailed"),
    (init_failed, "pulumi.runtime.proto.provider_pb2:ErrorResourceInitFailed"),
    (init_failed, "pulumi.runtime.proto.status_pb2:Status"),
    (init_failed, "pulumi.runtime.rpc:serialize_properties"),
    (plain_errors, "__main__:traceback"),
    (plain_errors, "__main__:DynamicResourceProviderServicer"),
]


@pytest.mark.parametrize("removed", ["name", "module"])
@pytest.mark.parametrize(("check", "path"), CASES)
def test_a_workaround_survives_without_its_private_name(check, path, removed, capsys):
    owner, name = path.split(":")

    def remove(patch):
        if removed == "name":
            patch.delattr(importlib.import_module(owner), name, raising=False)
        else:
            patch.setitem(sys.modules, owner, None)

    check(lambda: SimpleNamespace(**runpy.run_path(str(FILES[check.__name__]))), remove, capsys)


def test_depends_on_a_cluster_is_explained_if_the_sdk_has_no_set_of_children(monkeypatch):
    monkeypatch.setattr(pulumi.log, "warn", warn := Mock())
    sibling.include(SimpleNamespace(), SimpleNamespace())
    assert "cluster.workloads" in warn.call_args.args[0]


def test_every_private_name_has_a_case():
    used = {(name, path) for name, file in FILES.items() for path in re.findall(r'"([\w.]+:\w+)"', file.read_text())}
    assert used == {(check.__name__, path) for check, path in CASES}


def test_no_workaround_imports_a_private_name():
    found = {use for file in FILES.values() for use in internals(file.read_text()) if use.startswith("pulumi.")}
    assert found == {"pulumi.log.debug"}  # a public function, which is replaced
