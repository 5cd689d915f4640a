"""Command output, hints and refusals for a node that is not a VM."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console

from proxmox_swarm.cli.output import status_json
from proxmox_swarm.cli.output.next_step import next_step
from proxmox_swarm.cli.output.nodes_table import nodes_table
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.nodes import start
from proxmox_swarm.operations.recovery import forget_host
from proxmox_swarm.runner.scope.exclusions import Exclusions, require_excludable, with_requested
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.engine.node_view import Node
from tests import golden
from tests.unit.cli.output.test_next_step import OFF, healthy, node, without_quorum
from tests.unit.settings.test_existing_hosts import host, only_hosts
from tests.unit.state.records import record, state_of

SETTINGS = only_hosts(nodes={"ida": host("192.168.1.11"), "new": host("192.168.1.12")})


def as_host(one):
    return replace(one, declared=replace(one.declared, host="", vm_id=None))


def on_hosts(status):
    return replace(status, nodes=tuple(map(as_host, status.nodes)))


def pi():
    one = as_host(node("ida"))
    description = {"Hostname": "raspberrypi", "Platform": {"Architecture": "aarch64"}}
    return replace(one, entry=Node({**one.entry.raw, "Description": description}))


def test_status_shows_the_hostname_and_architecture_of_a_host():
    table = nodes_table([node("vm"), pi()])
    assert [row[table.columns.index("HOST")] for row in table.rows] == ["pve01", "raspberrypi (aarch64)"]
    found = status_json._node(pi())
    assert [found[key] for key in ("host", "vmId", "hostname", "architecture")] == [
        None,
        None,
        "raspberrypi",
        "aarch64",
    ]


@pytest.mark.parametrize("status", [replace(healthy(), nodes=(node("w1", **OFF),)), without_quorum("m1", "m2")])
def test_the_next_step_for_an_unreachable_host_is_status_and_not_up(status):
    step = next_step(on_hosts(status), "robots")
    assert step.startswith("proxmox-swarm status")
    golden.check(step)


def test_start_refuses_a_host_without_asking_proxmox(monkeypatch):
    monkeypatch.setattr(start, "last_settings", lambda *_: replace(SETTINGS, from_file=True))
    monkeypatch.setattr(start.machines, "start", lambda *_: pytest.fail("asked Proxmox VE"))
    with golden.raises(CommandError, "ida"):
        start.start("robots", Path(), ["ida"], print)


@pytest.mark.parametrize("name", ["ida", "pve01"])
def test_forget_host_says_how_to_remove_a_host(monkeypatch, name):
    monkeypatch.setattr(forget_host, "last_settings", lambda *_: replace(SETTINGS, from_file=True))
    monkeypatch.setattr(forget_host.killed_run, "release_lock", lambda _: None)
    with golden.raises(CommandError, name, "Pulumi.robots.yaml"):
        forget_host.forget_host(SimpleNamespace(project=Path(), name="robots", state=State), name, print, bool)


def test_a_host_can_be_excluded_once_it_has_joined():
    inputs = {"node": "ida", "role": "worker"}
    state = state_of(*(record(kind, "ida", inputs) for kind in (Kind.HOST_STATE, Kind.MEMBER)))
    excluded = with_requested(SETTINGS, state, Exclusions(), ["ida"])
    require_excludable(SETTINGS, state, excluded)
    assert all(map(excluded.covers, state.resources))
    with pytest.raises(CommandError, match="new"):
        with_requested(SETTINGS, state, Exclusions(), ["new"])


@pytest.mark.parametrize("width", [80, 100, 120, 200])
def test_a_label_is_never_split_across_lines(width):
    labels = {"CPU_ARCHITECTURE": "x86_64", "proxmox-swarm.may-be-offline": "true"}
    out = Console(width=width, record=True, file=io.StringIO())
    out.print(nodes_table([replace(pi(), entry=pi().entry.changed(labels=labels))], hosts=True))
    assert {f"{key}={value}" for key, value in labels.items()} <= set(out.export_text().split())


def test_status_shows_the_architecture_of_an_enrolled_host():
    table = nodes_table([replace(pi(), declared=None, verdict="enrolled")])
    assert "aarch64" in table.rows[0][table.columns.index("HOST")]
