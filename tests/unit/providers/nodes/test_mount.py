"""The network mount resource: offline servers, drift and failures to unmount."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host import features
from proxmox_swarm.host.features.mount import Mount
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.nodes import mount
from tests import golden
from tests.unit.providers.props import manager

PROVIDER = mount.MountProvider()
PROPS: dict[str, Any] = {
    **manager(2), "machine": "4101", "source": "nas:/media", "path": "/mnt/media", "type": "nfs", "options": "",
    "install_timeout": 300.0, "in_force": True,
}  # fmt: skip


class FakeMountFeature:
    """One node; ``error`` is raised on connecting, ``unmount_error`` on unmounting."""

    Mount = Mount

    def __init__(self) -> None:
        self.error: HostError | None = None
        self.offline_reason, self.is_applied = "", True
        self.unmount_error: HostError | None = None
        self.unmounted: list[str] = []

    def connect(self, *_: object) -> FakeMountFeature:
        if self.error:
            raise self.error
        return self

    def __enter__(self) -> FakeMountFeature:
        return self

    def __exit__(self, *_: object) -> None:
        return None

    def apply(self, _: object, declared: Mount, install_timeout: float) -> str:
        self.last_applied = declared
        return self.offline_reason

    def check(self, *_: object) -> list[str]:
        return [] if self.is_applied else ["/mnt/media"]

    def remove(self, _: object, path: str) -> None:
        if self.unmount_error:
            raise self.unmount_error
        self.unmounted.append(path)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> FakeMountFeature:
    fake = FakeMountFeature()
    monkeypatch.setattr(connection, "connect", fake.connect)
    monkeypatch.setattr(features, "mount", fake, raising=False)
    monkeypatch.setattr(provider_run.current.declared, "members", {"app-2"})
    return fake


def test_an_offline_server_is_reported_and_does_not_fail_create(
    node: FakeMountFeature, capsys: pytest.CaptureFixture[str]
) -> None:
    node.offline_reason = "mount.nfs: Connection timed out"
    PROVIDER.create(PROPS)
    golden.check(capsys.readouterr().err, "nas:/media", "app-2", "/mnt/media", node.offline_reason)


def test_a_manual_change_is_drift_and_an_offline_node_is_not(node: FakeMountFeature) -> None:
    node.is_applied = False
    outs = PROVIDER.read("a", PROPS).outs or {}
    assert PROVIDER.diff("a", outs, PROPS).changes
    node.error = Unreachable("connecting by SSH", target="app-2", cause="no route to host")
    outs = PROVIDER.read("a", PROPS).outs or {}
    assert not PROVIDER.diff("a", outs, PROPS).changes
    assert PROVIDER.diff("a", PROPS, {**PROPS, "options": "ro"}).changes


def test_a_new_key_is_a_change_and_older_nfs_state_without_a_key_is_not(node: FakeMountFeature) -> None:
    fs = {**PROPS, "type": "ceph", "client": "swarm", "key": "one"}
    assert not PROVIDER.diff("a", fs, {**fs}).changes
    assert PROVIDER.diff("a", fs, {**fs, "key": "two"}).changes
    assert not PROVIDER.diff("a", PROPS, {**PROPS, "client": None, "key": None}).changes
    PROVIDER.create(fs)
    assert node.last_applied == Mount("nas:/media", "/mnt/media", "ceph", "", "swarm", "one")


def test_delete_unmounts_the_path(node: FakeMountFeature, capsys: pytest.CaptureFixture[str]) -> None:
    PROVIDER.delete("a", PROPS)
    assert node.unmounted == ["/mnt/media"]
    assert capsys.readouterr().err == ""


def test_delete_fails_while_the_node_is_offline(node: FakeMountFeature) -> None:
    node.error = Unreachable("connecting by SSH", target="app-2", cause="no route to host")
    with pytest.raises(Unreachable):
        PROVIDER.delete("a", PROPS)


def test_a_busy_mount_blocks_its_removal_but_not_a_rebuild(
    node: FakeMountFeature, capsys: pytest.CaptureFixture[str]
) -> None:
    node.unmount_error = HostError("unmounting /mnt/media", target="app-2", cause="used by service shop_web")
    with pytest.raises(HostError) as refused:
        PROVIDER.delete("a", PROPS)
    assert refused.value is node.unmount_error
    PROVIDER.check(PROPS, PROPS)
    PROVIDER.delete("a", PROPS)
    golden.check(capsys.readouterr().err, "app-2", "/mnt/media", "shop_web")
    assert node.unmounted == []
