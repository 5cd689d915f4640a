"""A preview warns of a bind mount that a node does not have, and asks no node about one that works already."""

import subprocess
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pulumi
import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.components.checks import bind_sources
from proxmox_swarm.components.internal.workloads import planned
from proxmox_swarm.host import paths
from tests.unit.components.test_workload_checks import PINNED, SETTINGS, refused, stack, warnings  # noqa: F401


@pytest.fixture(autouse=True)
def asked(monkeypatch):
    """The nodes that were asked. Each has this machine's files, and docker-app-3 does not answer."""
    nodes = []

    def connect(target, _timeout):
        nodes.append(target.node)
        if target.node == "docker-app-3":
            raise Unreachable("connecting")
        return nullcontext(SimpleNamespace(check=lambda argv, **_: subprocess.check_output(argv)))

    monkeypatch.setattr(paths, "connect", connect)
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)
    monkeypatch.setattr(bind_sources, "has_credentials", lambda _: True)
    return nodes


def mounting(*sources, **options):
    found = stack(**options)
    mounts = [{"Type": "bind", "Source": str(source), "Target": f"/{n}"} for n, source in enumerate(sources)]
    mounts.append({"Type": "volume", "Source": "data", "Target": "/data"})
    found.services["a_web"]["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts
    return found


def test_the_missing_path_and_the_nodes_that_answered_are_named(tmp_path, warnings):  # noqa: F811
    missing = tmp_path / "no $(such) 'path"
    assert refused(mounting(tmp_path, missing)) == []
    (warning,) = warnings
    assert "a_web" in warning and str(missing) in warning
    assert {node for node in SETTINGS.nodes if node not in warning} == {"docker-app-3"}


def test_only_nodes_that_may_run_the_service_are_asked(tmp_path, asked, warnings):  # noqa: F811
    refused(mounting(tmp_path, Placement=PINNED))
    assert (asked, warnings) == (["docker-app-1"], [])


def test_no_node_is_asked_about_a_deployed_mount_or_one_that_cannot_be_checked(asked):
    refused(mounting("/old", "/var/run/docker.sock", "/a/{{.Task.Slot}}", env="2"), before=[mounting("/old")])
    refused(replace(mounting("/srv/private"), hidden=frozenset({"private"})))
    assert asked == []


@pytest.mark.parametrize("off", [(pulumi.runtime, "is_dry_run"), (bind_sources, "has_credentials")])
def test_only_a_preview_with_credentials_asks(asked, monkeypatch, off):
    monkeypatch.setattr(*off, lambda *_: False)
    refused(mounting("/new"))
    assert asked == []


def test_a_node_that_a_rules_label_excludes_is_not_asked(tmp_path, asked, monkeypatch):
    ruled = [
        replace(node, ruled={"HAS_DB_DATA": str(node.name == "docker-app-2").lower()})
        for node in planned.declared_nodes(SETTINGS)
    ]
    monkeypatch.setattr(planned, "declared_nodes", lambda *_: ruled)
    monkeypatch.setattr(type(ruled[0]), "with_findings", lambda node, *_: node)
    refused(mounting(tmp_path, Placement={"Constraints": ["node.labels.HAS_DB_DATA == true"]}))
    assert asked == ["docker-app-2"]
