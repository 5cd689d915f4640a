"""A rebuild reports a VM's start order only if it was set manually."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from proxmox_swarm.providers.nodes import power_cycle
from proxmox_swarm.providers.nodes.claim import ClaimProvider
from proxmox_swarm.proxmox import removal
from proxmox_swarm.proxmox.api.client import Guest
from tests.unit.components.graph import build, prod

NODE = "docker-app-1"


@pytest.mark.parametrize(
    ("declared", "reported"),
    [({"startup": {"order": 3}}, False), ({}, True), (None, False)],
    ids=["declared", "by hand", "node removed"],
)
def test_only_a_manually_set_start_order_is_reported(declared, reported, monkeypatch, capsys):
    guest = Guest(4100, NODE, "pve01", "qemu", "running", ())
    client = SimpleNamespace(guests=lambda: (guest,), config=lambda _: {"startup": "order=3"})
    client.read, client.snapshots, client.status = lambda _: [], lambda _: [], lambda _: {}
    monkeypatch.setattr(removal, "Client", lambda *_, **__: client)
    if declared is not None:
        graph = build(prod(nodes=lambda raw: {**raw, NODE: {**raw[NODE], **declared}}), established=True)
        ClaimProvider().check({}, dict(graph[f"Claim {NODE}"].inputs))
    power_cycle.require_removable({"node": NODE, "proxmox": {"vm_id": 4100, "endpoints": [], "insecure": False}})
    assert ("--startup order=3" in capsys.readouterr().err) == reported
