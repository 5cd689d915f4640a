"""A preview excludes offline hosts and changes nothing."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.endpoint import PLACEHOLDER_TOKEN
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.operations.preview import preview
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import VM, find, node_resources, references

NODES = {
    "docker-app-1": "pve01", "docker-app-2": "pve02", "docker-app-3": "pve03", "docker-infra-1": "pve01",
    "docker-infra-2": "pve02", "docker-infra-3": "pve03", "swarmpit-mgmt": "pve01",
}  # fmt: skip


@pytest.fixture
def offline_hosts(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The offline hosts. Tests can change them."""
    offline = {"pve02": "is offline"}
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: offline)
    return offline


@pytest.fixture
def pulumi(tmp_path: Path, offline_hosts: dict[str, str]) -> FakePulumi:
    fake = FakePulumi(tmp_path)
    resources, before = [], None
    for name, host in NODES.items():
        resources += node_resources(name, host, after=before)
        before = name
    fake.state = {"resources": resources}
    return fake


def test_an_offline_host_is_excluded_in_a_copy_of_the_state(pulumi: FakePulumi) -> None:
    before, messages = pulumi.state, []
    pulumi.codes = {"preview": 7}
    assert preview(pulumi.stack, messages.append, options=["--json"]) == 7
    golden.check(messages, "pve02", "docker-app-2, docker-infra-2")
    (call,) = [call for call in pulumi.calls if call["words"][0] == "preview"]
    assert call["words"][-1] == "--json" and "**swarm:index:SwarmCluster$**::docker-infra-2" in call["words"]
    assert not [urn for urn in references(find(call["state"]["deployment"], VM, "docker-infra-2")) if "infra-1" in urn]
    assert pulumi.state == before
    copy = call["environment"]["PULUMI_BACKEND_URL"].removeprefix("file://")
    assert copy != str(pulumi.backend) and not Path(copy).exists()
    assert "encryptionsalt" not in (pulumi.project / "Pulumi.prod.yaml").read_text()


def test_pulumi_runs_only_the_preview_when_all_hosts_are_online(
    pulumi: FakePulumi, offline_hosts: dict[str, str]
) -> None:
    offline_hosts.clear()
    assert preview(pulumi.stack, print, options=["--diff"]) == 0
    assert [call["words"] for call in pulumi.calls] == [["preview", "--stack", "prod", "--diff"]]


def test_a_node_is_excluded_on_request(pulumi: FakePulumi, offline_hosts: dict[str, str]) -> None:
    offline_hosts.clear()
    messages: list[str] = []
    preview(pulumi.stack, messages.append, exclude=["docker-infra-1"])
    golden.check(messages, "docker-infra-1")


def test_the_program_receives_the_excluded_nodes(pulumi):
    preview(pulumi.stack, print)
    (call,) = [call for call in pulumi.calls if call["words"][0] == "preview"]
    assert RunOptions.of(call["environment"]).excluded == ("docker-app-2", "docker-infra-2")


def test_without_credentials_the_provider_gets_a_placeholder_token(pulumi: FakePulumi) -> None:
    del pulumi.environment["PROXMOX_VE_API_TOKEN"]
    preview(pulumi.stack, print)
    (call,) = pulumi.calls
    assert call["environment"]["PROXMOX_VE_API_TOKEN"] == PLACEHOLDER_TOKEN


def test_unreachable_proxmox_is_reported_and_does_not_block_the_preview(
    pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise ProxmoxError("no endpoint answered")

    monkeypatch.setattr(machines, "open_client", refuse)
    messages: list[str] = []
    assert preview(pulumi.stack, messages.append) == 0
    assert "no endpoint answered" in messages[0] and json.dumps(pulumi.command_lines()).count("--exclude") == 0
