"""GlusterFS resources: any reachable server is used, bricks never move, and a power cycle waits for healing."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.features import glusterfs
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.nodes import gluster_server, gluster_volume, power_cycle
from proxmox_swarm.proxmox import power
from tests import golden
from tests.unit.providers.props import manager, member

SERVER, VOLUME = gluster_server.GlusterServerProvider(), gluster_volume.GlusterVolumeProvider()
SERVER_PROPS: dict[str, Any] = {
    **manager(2), "machine": "4101", "folder": "/data", "servers": {"app-2": "10.0.4.31"},
    "bricks": {"shared": "/data/shared/brick"}, "install_timeout": 300.0, "in_force": True,
}  # fmt: skip
VOLUME_PROPS: dict[str, Any] = {
    "servers": [manager(1), manager(2), manager(3)], "volume": "shared", "in_force": True,
    "bricks": ["10.0.4.30:/b", "10.0.4.31:/b", "10.0.4.32:/b"], "clients": ["10.0.4.30"], "folders": ["wiki"],
}  # fmt: skip


class Nodes:
    """Fake SSH connections. The nodes in ``down`` are unreachable, and ``connected`` is the node of the last login."""

    def __init__(self) -> None:
        self.down: set[str] = set()
        self.connected, self.served, self.is_applied = "", 3, True

    def connect(self, target: Target, _: float) -> Nodes:
        if target.node in self.down:
            raise Unreachable("connecting by SSH", target=target.node, cause="no route to host")
        self.connected = target.node
        return self

    def __enter__(self) -> Nodes:
        return self

    def __exit__(self, *_: object) -> None:
        return None


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    fake = Nodes()
    monkeypatch.setattr(connection, "connect", fake.connect)
    stubs: dict[str, Callable[..., Any]] = {
        "apply_volume": lambda *_: fake.served,
        "check_volume": lambda *_: [] if fake.is_applied else ["shared"],
        "remove_volume": lambda *_: None,
        "apply": lambda *_, install_timeout: ["shared"],
    }
    for name, stub in stubs.items():
        monkeypatch.setattr(glusterfs, name, stub)
    return fake


def test_a_volume_is_managed_through_any_reachable_server(nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
    nodes.down, nodes.served = {"app-1"}, 2
    VOLUME.create(VOLUME_PROPS)
    assert nodes.connected == "app-2"
    golden.check(capsys.readouterr().err, "shared", "2 of 3")
    nodes.is_applied = False
    assert VOLUME.diff("a", VOLUME.read("a", VOLUME_PROPS).outs or {}, VOLUME_PROPS).changes
    nodes.down = {"app-1", "app-2", "app-3"}
    assert not VOLUME.diff("a", VOLUME.read("a", VOLUME_PROPS).outs or {}, VOLUME_PROPS).changes
    with pytest.raises(Unreachable):
        VOLUME.delete("a", VOLUME_PROPS)


def test_moving_a_brick_is_refused_in_preview(nodes: Nodes) -> None:
    assert VOLUME.diff("a", VOLUME_PROPS, {**VOLUME_PROPS, "clients": ["10.0.4.30", "10.0.4.40"]}).changes
    other = {**VOLUME_PROPS, "bricks": [*VOLUME_PROPS["bricks"][:2], "10.0.4.40:/b"]}
    with golden.raises(HostError, "10.0.4.32:/b", "10.0.4.40:/b"):
        VOLUME.diff("a", VOLUME_PROPS, other)


def test_kept_bricks_and_reset_bricks_are_reported(nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
    VOLUME.delete("a", VOLUME_PROPS)
    golden.check(capsys.readouterr().err, "shared", "10.0.4.30:/b, 10.0.4.31:/b, 10.0.4.32:/b")
    SERVER.create(SERVER_PROPS)
    golden.check(capsys.readouterr().err, "app-2", "shared")


def test_a_power_cycle_waits_for_healing_only_on_a_gluster_server(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    waited: list[tuple[str, float]] = []
    monkeypatch.setattr(power, "wait_until_free", lambda *_, **__: None)
    monkeypatch.setattr(glusterfs, "wait_for_healing", lambda target, limit, _: waited.append((target.node, limit)))
    props = member()
    power_cycle.wait_until_free(props)
    assert waited == [], "no other is queried"
    SERVER.check({}, {**SERVER_PROPS, "node": props["node"]})
    power_cycle.wait_until_free(props)
    assert waited == [(props["node"], float(props["deadlines"]["drain"]))]
