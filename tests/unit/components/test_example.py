"""The resources of examples/app, which uses only the outputs of the cluster's stack."""

from __future__ import annotations

import runpy

import pulumi
import pytest

from tests.unit.components.graph import PROJECT, ROOT, Graph, run

NODE = {"node": "docker-app-1", "address": "192.168.4.30", "user": "ansible", "host_key": "ssh-ed25519 AAAA"}
OUTPUTS = {"access": {"managers": [NODE], "nodes": [NODE]}, "clusterId": "c1", "ingressAddresses": ["192.168.4.30"]}
OUTPUTS["nodes"] = [{"name": "docker-app-1", "engineId": "e1"}]
APP = ROOT / "examples" / "app"


def preview(monkeypatch: pytest.MonkeyPatch, **config: str) -> Graph:
    monkeypatch.chdir(APP)
    config |= {"cluster": "organization/swarm/prod", "greeting": "hello"}
    pulumi.runtime.set_all_config({f"{PROJECT}:{key}": value for key, value in config.items()})
    try:
        return run(lambda: runpy.run_path(str(APP / "__main__.py")), OUTPUTS, preview=True)
    finally:
        pulumi.runtime.set_all_config({})


def test_a_preview_gets_the_node_connections_from_the_stack_reference(monkeypatch: pytest.MonkeyPatch) -> None:
    app = preview(monkeypatch)
    assert {r.name for r in app.of("Service")} == {"app_web", "app_watch", "app_check", "app_prepare"}
    for service in app.of("Service"):
        assert (service.inputs["managers"], service.inputs["cluster_id"]) == ([NODE], "c1")
    assert app.outputs["urls"] == ["http://192.168.4.30:8088/"]
    assert [urn for urn in app["Service app_check"].request.dependencies if urn.endswith("Network::app-front")]


def test_the_command_plugin_is_needed_only_when_a_node_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    assert preview(monkeypatch, motdNode="").of("Command") == []
    command = preview(monkeypatch, motdNode="docker-app-1")["Command motd"].inputs
    assert (command["connection"]["value"]["host"], command["triggers"]) == (NODE["address"], ["e1"])
    assert "export PORT=8088\n" in command["stdin"]
