"""A plan's preview refreshes if it can, and otherwise reports the reason."""

import socket
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.host.target import Target
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.runner import machines, reachability
from proxmox_swarm.runner.operations.preview import Refresh, preview
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import State
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import node_resources

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {})
    monkeypatch.setattr(reachability, "unreachable", lambda _: [])
    monkeypatch.setattr(State, "booted", [Target(name, "127.0.0.1", "u", KEY) for name in "ab"])
    fake = FakePulumi(tmp_path)
    fake.state = {"resources": node_resources("docker-app-1", "pve01")}
    return fake


def outcome(pulumi, stack=None):
    refresh, before = Refresh(), pulumi.state
    assert preview(stack or pulumi.stack, print, refresh=refresh) == 0
    assert pulumi.state == before and not [call for call in pulumi.calls if call["words"][0] == "refresh"]
    [call] = [call for call in pulumi.calls if call["words"][0] == "preview"]
    return "--refresh" in call["words"], refresh.obstacle


def test_preview_refreshes_in_memory(pulumi):
    assert outcome(pulumi) == (True, "")


def test_refresh_is_skipped_without_credentials(pulumi):
    bare = {key: value for key, value in pulumi.stack.environment.items() if not key.startswith("PROXMOX_VE")}
    assert outcome(pulumi, Stack("prod", pulumi.project, bare)) == (False, reachability.NO_CREDENTIALS)


def test_refresh_is_skipped_if_proxmox_is_unreachable(pulumi, monkeypatch):
    def fail(*_):
        raise ProxmoxError("no route")

    monkeypatch.setattr(machines, "unavailable_hosts", fail)
    assert outcome(pulumi) == (False, reachability.NO_PROXMOX)


def test_refresh_is_skipped_without_an_ssh_login(pulumi, monkeypatch):
    monkeypatch.setattr(reachability, "unreachable", lambda nodes: [node.node for node in nodes])
    assert outcome(pulumi) == (False, reachability.NO_LOGIN)


def test_a_node_that_is_down_comes_first_as_in_up(pulumi, monkeypatch):
    monkeypatch.setattr(reachability, "unreachable", lambda _: ["b"])
    assert outcome(pulumi) == (True, "")
    assert RunOptions.of(pulumi.calls[-1]["environment"]).first == ("b",)


def test_a_node_with_a_closed_ssh_port_is_unreachable():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert reachability.unreachable([Target("a", "127.0.0.1", "u", KEY, closed.getsockname()[1])]) == ["a"]
