"""``pulumi stack rename`` keeps the marker of the VMs and files, and a new stack with the old name gets another."""

from __future__ import annotations

import re
from dataclasses import replace
from types import SimpleNamespace

import pulumi
import pytest

from proxmox_swarm.common.marker import marker_of
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.machines.proxmox import host_checks
from proxmox_swarm.components.machines.proxmox.marker import with_marker
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.lab.pve.schema.formats import _TAG
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.marker import with_recorded
from tests.unit.components import graph
from tests.unit.components.test_preflight import STATE, WITHOUT_DISK, declared, state
from tests.unit.state.records import record, state_of


def inputs(monkeypatch, project, stack):
    """Return the inputs of each resource for the state of a release, whose Pulumi stack was swarm/lab."""
    monkeypatch.setattr(endpoint, "first_answering", lambda endpoints: endpoints[0])
    monkeypatch.setattr(graph, "PROJECT", project)
    monkeypatch.setattr(graph, "STACK", stack)
    settings = declared({WITHOUT_DISK: {"ha": {}}}, os={"firewall": {"proxmox": True}})
    settings = replace(settings, project=project, stack=stack)
    found = graph.run(lambda: SwarmCluster("cluster", settings), state=STATE)
    return {key: resource.inputs for key, resource in found.resources.items()}


def test_a_rename_changes_only_the_names_in_the_claims(monkeypatch):
    before, after = inputs(monkeypatch, "swarm", "lab"), inputs(monkeypatch, "Other.Project", "qa")
    assert {"Harule", "VmFirewall", "FileLegacy", "File", "VmLegacy"} <= {key.split()[0] for key in before}
    claims = {key for key in before if key.startswith("Claim ")}
    assert before.keys() == after.keys() and {key for key in before if before[key] != after[key]} == claims
    for key in claims:
        assert "tag" not in before[key]
        assert after[key] == {**before[key], "project": "Other.Project", "stack": "qa", "tag": "swarm-lab"}


@pytest.mark.parametrize(
    ("claim", "file", "expected"),
    [
        ({"stack": "lab"}, "swarm-lab", "swarm-lab"),
        ({"stack": "qa", "tag": "swarm-lab"}, "swarm-lab", "swarm-lab"),
        ({"stack": "lab"}, None, "swarm-lab"),
        ({"stack": "lab"}, "swarm-now", "swarm-now"),
    ],
    ids=["before the first up", "renamed again", "an imported VM", "rebuilt by an earlier version"],
)
def test_the_marker_comes_from_the_state(claim, file, expected):
    files = [record(Kind.SNIPPET, "n", id=f"local:snippets/{file}-n-0123.yaml")] if file else []
    recorded = state_of(record(Kind.CLAIM, "n", {"project": "swarm", **claim}), *files)
    assert with_recorded(replace(declared(), stack="now"), recorded).marker == expected


@pytest.mark.parametrize(
    ("tags", "recorded", "imported", "expected"),
    [
        (["other"], False, False, "swarm-lab"),
        (["swarm-lab"], False, False, "swarm-lab-2"),
        (["swarm-lab", "swarm-lab-2"], False, False, "swarm-lab-3"),
        (["swarm-lab"], True, False, "swarm-lab"),
        (["swarm-lab"], False, True, "swarm-lab"),
    ],
)
def test_a_new_stack_avoids_a_tag_that_is_in_use(monkeypatch, tags, recorded, imported, expected):
    settings = declared()
    node = settings.vms[WITHOUT_DISK]
    if imported:
        settings = declared({WITHOUT_DISK: {"hostKey": " ".join(settings.access.keys[0].split()[:2])}})
    guests = [Guest(node.vm_id, node.name, node.host, "qemu", "running", tuple(tags))]
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "root@pam!swarm=x")
    monkeypatch.setattr(host_checks, "Client", lambda *_, **__: SimpleNamespace(guests=lambda: guests))
    monkeypatch.setattr(pulumi.log, "warn", lambda _: None)
    assert with_marker(settings, state() if recorded else State(), RunOptions(), "").marker == expected


@pytest.mark.parametrize("project", ["Home.Lab_1", "_a", ".a", "-a", "p" * 100])
def test_every_name_that_pulumi_accepts_gives_a_valid_tag_and_file_name(project):
    one, other = (marker_of(project, "S" * 99 + last) for last in "12")
    assert one != other and one == one.lower() and re.fullmatch(_TAG, one)
    assert len(f"{one}-{'n' * 63}-{'d' * 16}.b.yaml") <= 255
