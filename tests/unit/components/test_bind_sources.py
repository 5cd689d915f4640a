"""A preview warns if a bind mount's source is missing on a node. Of deployed mounts, only global ones are checked."""

import subprocess
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pulumi
import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.components.docker_stacks import planned
from proxmox_swarm.components.planning.checks import bind_sources
from proxmox_swarm.host import paths
from tests.unit.components.test_preflight import declared
from tests.unit.components.test_workload_checks import PINNED, SETTINGS, recorded, refused, stack, warnings  # noqa: F401


@pytest.fixture(autouse=True)
def contacted(monkeypatch):
    """The contacted nodes. Each has this machine's files, and docker-app-3 is unreachable."""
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


def stack_with_binds(*sources, **options):
    found = stack(**options)
    mounts = [{"Type": "bind", "Source": str(source), "Target": f"/{n}"} for n, source in enumerate(sources)]
    mounts.append({"Type": "volume", "Source": "data", "Target": "/data"})
    found.services["a_web"]["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts
    return found


def test_the_warning_names_the_missing_path_and_the_reachable_nodes(tmp_path, warnings):  # noqa: F811
    missing = tmp_path / "no $(such) 'path"
    assert refused(stack_with_binds(tmp_path, missing)) == []
    (warning,) = warnings
    assert "a_web" in warning and str(missing) in warning
    assert {node for node in SETTINGS.nodes if node not in warning} == {"docker-app-3"}


def test_only_nodes_that_may_run_the_service_are_contacted(tmp_path, contacted, warnings):  # noqa: F811
    refused(stack_with_binds(tmp_path, Placement=PINNED))
    assert (contacted, warnings) == (["docker-app-1"], [])


def test_no_node_is_contacted_for_a_deployed_or_uncheckable_mount(contacted):
    refused(
        stack_with_binds("/old", "/var/run/docker.sock", "/a/{{.Task.Slot}}", env="2"),
        before=[stack_with_binds("/old")],
    )
    refused(replace(stack_with_binds("/srv/private"), hidden=frozenset({"private"})))
    assert contacted == []


@pytest.mark.parametrize("disabled", [(pulumi.runtime, "is_dry_run"), (bind_sources, "has_credentials")])
def test_only_a_preview_with_credentials_checks_bind_sources(contacted, monkeypatch, disabled):
    monkeypatch.setattr(*disabled, lambda *_: False)
    refused(stack_with_binds("/new"))
    assert contacted == []


def test_a_node_excluded_by_a_label_rule_is_not_contacted(tmp_path, contacted, monkeypatch):
    ruled = [
        replace(node, ruled={"HAS_DB_DATA": str(node.name == "docker-app-2").lower()})
        for node in planned.declared_nodes(SETTINGS)
    ]
    monkeypatch.setattr(planned, "declared_nodes", lambda *_: ruled)
    monkeypatch.setattr(type(ruled[0]), "with_findings", lambda node, *_: node)
    refused(stack_with_binds(tmp_path, Placement={"Constraints": ["node.labels.HAS_DB_DATA == true"]}))
    assert contacted == ["docker-app-2"]


HOST = {"address": "192.168.4.101", "user": "pi", "hostKey": f"ssh-ed25519 {'AAAAC3NzaC1lZDI1NTE5AAAAI' + 'G' * 43}"}
NEW_VM = {"pool": "infra", "host": "pve01", "id": 4210, "ip": 49, "data": 10}


def with_node(entry, *sources, replicas=None):
    """Return the warnings that name a new node, for a deployed service that binds these paths."""
    deployed, settings = stack_with_binds(*sources, replicas=replicas), declared(nodes={"joining": entry})
    plan = replace(planned.plan(settings), specs={"a": deployed})
    found = bind_sources.examine(settings, plan, recorded([deployed]), None)
    return [str(one) for one in found if "joining" in str(one)]


def test_a_deployed_global_service_is_checked_on_members_and_on_a_host_that_joins(tmp_path):
    (warning,) = with_node(HOST, tmp_path, tmp_path / "missing")
    assert str(tmp_path / "missing") in warning and "docker-app-1" in warning


def test_no_node_is_contacted_for_the_paths_that_every_node_has(contacted):
    assert (with_node(HOST, "/", "/var/run/docker.sock", "/proc"), contacted) == ([], [])


@pytest.mark.parametrize("has_docker", [True, False])
def test_a_host_lacks_the_default_folder_of_docker_only_if_it_already_has_an_engine(monkeypatch, has_docker):
    present = {"/run/docker.sock"} if has_docker else set()
    monkeypatch.setattr(paths, "missing_paths", lambda _node, asked, _timeout: [p for p in asked if p not in present])
    assert len(with_node(HOST, "/var/lib/docker/volumes")) == has_docker


def test_a_new_vm_lacks_the_paths_that_no_image_has():
    found = with_node(
        NEW_VM, "/srv/app", "/var/lib/data/app", "/var/lib/data", "/etc/localtime", "/var/lib/docker/volumes"
    )
    assert [warning.split()[1] for warning in found] == ["/srv/app", "/var/lib/data/app"]
    assert with_node({**NEW_VM, "hooks": {"beforeJoin": "mkdir /srv/app"}}, "/srv/app") == []
