"""The dynamic provider process, called over gRPC as Pulumi's engine calls it, without a CLI or nodes.

Catches what in-process tests cannot: pickling, value serialization, threads, and the shape of errors.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf import struct_pb2
from google.protobuf.json_format import MessageToDict, ParseDict
from pulumi.dynamic.dynamic import serialize_provider
from pulumi.runtime.proto import provider_pb2, provider_pb2_grpc
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes.claim import ClaimProvider
from proxmox_swarm.providers.nodes.first_boot import FirstBootProvider
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.workloads.config import ConfigProvider
from proxmox_swarm.providers.workloads.generated import GeneratedProvider
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.providers.workloads.secret import SecretProvider
from proxmox_swarm.providers.workloads.service import ServiceProvider
from proxmox_swarm.swarm.objects.network_spec import network_fields
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests.contract.waiting_provider import CALLS, WaitingProvider

ROOT = Path(__file__).parents[2]
TOKEN = "lab@pve!canary=00000000-aaaa-bbbb-cccc-000000000000"
DEADLINES = {"boot": 1, "join": 1, "drain": 1, "role": 1}
CALL_TIMEOUT = 60.0

Props = Mapping[str, Any]


class Plugin:
    """A running ``pulumi.dynamic``, with one method for each call of the resource provider protocol."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        self.process = process
        self.stderr_lines: list[str] = []
        port = int(process.stdout.readline())
        threading.Thread(target=self._listen, daemon=True).start()
        self._stub = provider_pb2_grpc.ResourceProviderStub(grpc.insecure_channel(f"127.0.0.1:{port}"))
        configure = provider_pb2.ConfigureRequest(
            args=struct({"swarm:proxmox": '{"endpoints": []}'}), acceptSecrets=True
        )
        self._stub.Configure(configure, timeout=CALL_TIMEOUT)

    def _listen(self) -> None:
        assert self.process.stderr is not None
        for line in self.process.stderr:
            self.stderr_lines.append(line)

    def check(self, provider: Provider, olds: Props, news: Props) -> Any:
        request = provider_pb2.CheckRequest(urn="u", olds=to_wire(provider, olds), news=to_wire(provider, news))
        return self._stub.Check(request, timeout=CALL_TIMEOUT)

    def diff(self, provider: Provider, olds: Props, news: Props) -> tuple[bool, list[str]]:
        request = provider_pb2.DiffRequest(id="i", urn="u", olds=to_wire(provider, olds), news=to_wire(provider, news))
        response = self._stub.Diff(request, timeout=CALL_TIMEOUT)
        assert response.changes in (response.DIFF_NONE, response.DIFF_SOME)
        return response.changes == response.DIFF_SOME, list(response.replaces)

    def changed_keys(self, provider: Provider, olds: Props, news: Props) -> list[str]:
        request = provider_pb2.DiffRequest(id="i", urn="u", olds=to_wire(provider, olds), news=to_wire(provider, news))
        return list(self._stub.Diff(request, timeout=CALL_TIMEOUT).diffs)

    def create(self, provider: Provider, props: Props) -> tuple[str, dict[str, Any]]:
        request = provider_pb2.CreateRequest(urn="u", properties=to_wire(provider, props))
        response = self._stub.Create(request, timeout=CALL_TIMEOUT)
        return response.id, MessageToDict(response.properties)

    def read(self, provider: Provider, id_: str, props: Props) -> tuple[str, dict[str, Any], dict[str, Any]]:
        request = provider_pb2.ReadRequest(id=id_, urn="u", properties=to_wire(provider, props))
        response = self._stub.Read(request, timeout=CALL_TIMEOUT)
        return response.id, MessageToDict(response.properties), MessageToDict(response.inputs)

    def update(self, provider: Provider, id_: str, olds: Props, news: Props) -> dict[str, Any]:
        request = provider_pb2.UpdateRequest(
            id=id_, urn="u", olds=to_wire(provider, olds), news=to_wire(provider, news)
        )
        return MessageToDict(self._stub.Update(request, timeout=CALL_TIMEOUT).properties)

    def delete(self, provider: Provider, id_: str, props: Props) -> None:
        request = provider_pb2.DeleteRequest(id=id_, urn="u", properties=to_wire(provider, props))
        self._stub.Delete(request, timeout=CALL_TIMEOUT)


def struct(values: Props) -> struct_pb2.Struct:
    message: struct_pb2.Struct = ParseDict({k: v for k, v in values.items() if v is not None}, struct_pb2.Struct())
    return message


def to_wire(provider: Provider, props: Props) -> struct_pb2.Struct:
    return struct({**props, "__provider": serialize_provider(provider)} if props else {})


@pytest.fixture(scope="module")
def plugin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plugin]:
    home = tmp_path_factory.mktemp("home")
    environment = {
        key: value for key, value in os.environ.items() if not key.startswith(("PROXMOX_", "PULUMI_", "SSH_"))
    }
    environment |= {
        "HOME": str(home),
        "PROXMOX_SWARM_LOCKS": str(home),
        "PROXMOX_VE_API_TOKEN": TOKEN,
        "PULUMI_PROJECT": "swarm",
    }
    process = subprocess.Popen(
        [sys.executable, "-u", "-m", "pulumi.dynamic", "127.0.0.1:1"],
        cwd=ROOT,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        yield Plugin(process)
    finally:
        process.terminate()
        process.wait(timeout=10)


# -- inputs for unreachable nodes --------------------------------------------------------------------------------------

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"


def node(number: int) -> dict[str, Any]:
    """A node on loopback, where no SSH server has this key."""
    return {"node": f"app-{number}", "address": f"127.0.0.{70 + number}", "user": "ops", "host_key": KEY}


MANAGERS = [node(1), node(2), node(3)]

BOOT = {"node": "app-1", "user": "ops", "keys": ["ssh-ed25519 AAAA someone"], "generation": 1, "daemon": {}}
MEMBER = {
    **node(2),
    "managers": MANAGERS,
    "cluster_id": "c1",
    "role": "manager",
    "availability": "active",
    "labels": {"zone": "a"},
    "machine": "4101",
    "hardware": {"cpu": 4, "memory": 8},
    "data_path_port": 4789,
    "deadlines": DEADLINES,
    "proxmox": {"endpoints": ["https://127.0.0.71:8006"], "insecure": False, "vm_id": 4101},
    "verdict": "ok",
}
MEMBER_OUTPUTS = {**MEMBER, "node_id": "n2", "engine_id": "e2", "detail": ""}
HOST = {
    **node(2),
    "managers": MANAGERS,
    "machine": "4101",
    "wanted": {
        "daemon": {"default-address-pools": [{"base": "172.20.0.0/16", "size": 24}]},
        "dns_servers": ["10.0.0.1"],
    },
    "proxmox": {"endpoints": ["https://127.0.0.71:8006"], "insecure": False, "vm_id": 4101},
    "deadlines": DEADLINES,
}
CLUSTER = {
    "managers": MANAGERS,
    "init": {"address_pool": ["10.201.0.0/16"], "subnet_size": 24, "data_path_port": 4789},
    "join_timeout": 1,
    "verdict": "ok",
}
CLUSTER_OUTPUTS = {**CLUSTER, "cluster_id": "c1"}
SETTINGS = {
    "managers": MANAGERS,
    "cluster_id": "c1",
    "fields": {"task_history": 5, "labels": {}},
    "init": CLUSTER["init"],
}
CLAIM = {
    "project": "swarm",
    "stack": "prod",
    "node": "app-2",
    "vm_ids": [4101],
    "addresses": ["10.0.4.2"],
    "endpoints": ["https://127.0.0.71:8006", "https://127.0.0.72:8006"],
    "insecure": False,
    "owner": "ours",
}
CLAIM_OUTPUTS = {**CLAIM, "claim": "c0ffee", "marker": "proxmox-swarm project=swarm stack=prod node=app-2 claim=c0ffee"}

PAYLOAD = {"managers": MANAGERS, "cluster_id": "c1", "version": "0123456789ab", "labels": {"a": "b"}, "keep": 1}
SECRET = {**PAYLOAD, "secret_name": "password", "value": "hunter2-canary"}
CONFIG = {**PAYLOAD, "config_name": "site", "data": "aHVudGVyMi1jYW5hcnk="}
NETWORK = {
    "managers": MANAGERS,
    "cluster_id": "c1",
    "network_name": "web",
    **network_fields({"mtu": 1450, "subnet": "10.9.0.0/24"}),
}
GENERATED = {"length": 32, "generation": 1}

SERVICE = {
    **fields_of({"Name": "web", "Mode": {"Global": {}}, "TaskTemplate": {"ContainerSpec": {"Env": ["__A=1"]}}}),
    "managers": MANAGERS,
    "cluster_id": "c1",
    "network_ids": ["n1"],
    "timeout": 1,
    "volumes": "keep",
}

#: For each kind: the provider, its inputs, its recorded outputs, and an input that can be unknown in a preview.
KINDS: list[tuple[Provider, Props, Props, str]] = [
    (FirstBootProvider(), BOOT, BOOT, "generation"),
    (ClaimProvider(), CLAIM, CLAIM_OUTPUTS, "addresses"),
    (ClusterProvider(), CLUSTER, CLUSTER_OUTPUTS, "managers"),
    (ClusterSettingsProvider(), SETTINGS, SETTINGS, "cluster_id"),
    (HostStateProvider(), HOST, HOST, "host_key"),
    (MemberProvider(), MEMBER, MEMBER_OUTPUTS, "cluster_id"),
    (SecretProvider(), SECRET, {key: value for key, value in SECRET.items() if key != "value"}, "cluster_id"),
    (ConfigProvider(), CONFIG, {key: value for key, value in CONFIG.items() if key != "data"}, "cluster_id"),
    (NetworkProvider(), NETWORK, {**NETWORK, "network_id": "n1"}, "cluster_id"),
    (ServiceProvider(), SERVICE, {**SERVICE, "written": {}}, "cluster_id"),
    (GeneratedProvider(), GENERATED, {**GENERATED, "value": "hunter2-canary"}, "length"),
]
each_kind = pytest.mark.parametrize(
    ("provider", "declared", "recorded", "unknown_key"), KINDS, ids=[type(kind[0]).__name__ for kind in KINDS]
)


# -- check and diff, as called by a preview ----------------------------------------------------------------------------


@each_kind
def test_check_returns_the_inputs_without_a_workloads_logins(
    plugin: Plugin, provider: Provider, declared: Props, recorded: Props, unknown_key: str
) -> None:
    for olds in ({}, declared):
        response = plugin.check(provider, olds, declared)
        assert not response.failures
        stored = {key: value for key, value in declared.items() if key != "managers" or not provider.kept_logins}
    assert response.inputs == to_wire(provider, stored)


@each_kind
def test_check_preserves_unknown_inputs(
    plugin: Plugin, provider: Provider, declared: Props, recorded: Props, unknown_key: str
) -> None:
    news = {**declared, unknown_key: UNKNOWN}
    response = plugin.check(provider, declared, news)
    assert not response.failures
    assert MessageToDict(response.inputs)[unknown_key] == UNKNOWN


@each_kind
def test_diff_reports_no_change_for_the_recorded_inputs(
    plugin: Plugin, provider: Provider, declared: Props, recorded: Props, unknown_key: str
) -> None:
    assert plugin.diff(provider, recorded, declared) == (False, [])


@each_kind
def test_an_unknown_input_is_a_change_if_it_is_watched(
    plugin: Plugin, provider: Provider, declared: Props, recorded: Props, unknown_key: str
) -> None:
    watched = unknown_key in provider.watching(recorded, declared)
    assert plugin.diff(provider, recorded, {**declared, unknown_key: UNKNOWN}) == (watched, [])


@pytest.mark.parametrize("provider", [MemberProvider(), HostStateProvider()], ids=lambda p: type(p).__name__)
def test_replacing_a_machine_replaces_its_member_and_host_state(plugin: Plugin, provider: Provider) -> None:
    declared = MEMBER if isinstance(provider, MemberProvider) else HOST
    assert plugin.diff(provider, declared, {**declared, "machine": UNKNOWN}) == (True, ["machine"])


def test_an_unknown_host_key_that_is_kept_is_no_change(plugin: Plugin) -> None:
    kept = {**MANAGERS[0], "node": "kept"}  # other tests have had this process generate keys for the usual names
    olds, news = {**MEMBER_OUTPUTS, "managers": [kept]}, {**MEMBER, "managers": [{**kept, "host_key": UNKNOWN}]}
    assert plugin.diff(MemberProvider(), olds, news) == (False, [])


def test_a_label_change_is_an_in_place_update(plugin: Plugin) -> None:
    assert plugin.diff(MemberProvider(), MEMBER_OUTPUTS, {**MEMBER, "labels": {"zone": "b"}}) == (True, [])


def test_a_diff_names_the_inputs_that_changed(plugin: Plugin) -> None:
    """`pulumi preview --diff` prints only these."""
    news = {**MEMBER, "labels": {"zone": "b"}, "user": "another"}
    assert plugin.changed_keys(MemberProvider(), MEMBER_OUTPUTS, news) == ["labels"]


def test_check_refuses_changes_to_swarm_init_settings(plugin: Plugin) -> None:
    news = {**SETTINGS, "init": {"address_pool": ["10.9.0.0/16"], "subnet_size": 24, "data_path_port": 4790}}
    failures = plugin.check(ClusterSettingsProvider(), SETTINGS, news).failures
    assert [failure.property for failure in failures] == ["", ""]  # else Pulumi prints all of the value first
    assert "cluster.addressPool is " in failures[0].reason
    assert re.search(r"cluster\.dataPathPort .*4789 .*4790", failures[1].reason)


def test_a_new_version_replaces_a_secret_and_an_empty_value_is_refused(plugin: Plugin) -> None:
    recorded = {key: value for key, value in SECRET.items() if key != "value"}
    assert plugin.diff(SecretProvider(), recorded, {**SECRET, "version": "ba9876543210"}) == (True, ["version"])
    (refused,) = plugin.check(SecretProvider(), SECRET, {**SECRET, "value": ""}).failures
    assert (refused.property, refused.reason) == ("", "password is empty: its content must have 1 to 511999 bytes.")


# -- resource lifecycle ------------------------------------------------------------------------------------------------


def test_first_boot_is_created_read_updated_and_deleted(plugin: Plugin) -> None:
    provider = FirstBootProvider()
    id_, created = plugin.create(provider, BOOT)
    assert id_ == "app-1"
    assert created["host_public_key"].startswith("ssh-ed25519 ")
    assert created["host_private_key"].startswith("-----BEGIN OPENSSH " + "PRIVATE KEY-----\n")
    assert created["user_data"].startswith("#cloud-config\n")
    assert re.fullmatch("[0-9a-f]{12}", created["digest"])
    assert created["__provider"] == serialize_provider(provider)
    assert plugin.read(provider, id_, created)[:2] == (id_, created)
    assert plugin.diff(provider, created, {**BOOT, "keys": ["ssh-ed25519 BBBB another"]}) == (False, [])
    news = {**BOOT, "keys": ["ssh-ed25519 BBBB another"], "generation": 2}
    assert plugin.diff(provider, created, news) == (True, [])
    after = plugin.update(provider, id_, created, news)
    assert after["host_private_key"] == created["host_private_key"]
    assert after["host_public_key"] == created["host_public_key"]
    assert "BBBB" in after["user_data"]
    assert after["digest"] != created["digest"]
    plugin.delete(provider, id_, after)
    assert created["host_private_key"].splitlines()[1] not in "".join(plugin.stderr_lines)


def test_concurrent_first_boots_get_distinct_host_keys(plugin: Plugin) -> None:
    with ThreadPoolExecutor(8) as pool:
        created = list(pool.map(lambda n: plugin.create(FirstBootProvider(), {**BOOT, "node": f"n{n}"}), range(8)))
    assert [id_ for id_, _ in created] == [f"n{n}" for n in range(8)]
    assert len({outputs["host_public_key"] for _, outputs in created}) == 8


# -- unreachable nodes -------------------------------------------------------------------------------------------------


def test_read_does_not_report_an_unreachable_resource_as_deleted(plugin: Plugin) -> None:
    reads: dict[str, Callable[[], tuple[str, dict[str, Any], dict[str, Any]]]] = {
        "member": lambda: plugin.read(MemberProvider(), "app-2", MEMBER_OUTPUTS),
        "cluster": lambda: plugin.read(ClusterProvider(), "c1", CLUSTER_OUTPUTS),
        "settings": lambda: plugin.read(ClusterSettingsProvider(), "settings", SETTINGS),
        "host": lambda: plugin.read(HostStateProvider(), "app-2", HOST),
        "claim": lambda: plugin.read(ClaimProvider(), "app-2", CLAIM_OUTPUTS),
        "secret": lambda: plugin.read(SecretProvider(), "password-0123456789ab", PAYLOAD | {"secret_name": "password"}),
        "network": lambda: plugin.read(NetworkProvider(), "web", {**NETWORK, "network_id": "n1"}),
        "service": lambda: plugin.read(ServiceProvider(), "web", {**SERVICE, "written": {}}),
    }
    with ThreadPoolExecutor() as pool:
        found = dict(zip(reads, pool.map(lambda read: read(), reads.values()), strict=True))
    assert {key: id_ for key, (id_, _, _) in found.items()} == {
        "member": "app-2",
        "cluster": "c1",
        "settings": "settings",
        "host": "app-2",
        "claim": "app-2",
        "secret": "password-0123456789ab",
        "network": "web",
        "service": "web",
    }
    _, member, inputs = found["member"]
    assert member["verdict"] == inputs["verdict"] == "unreachable"
    assert member["detail"], "why, in words"
    assert_no_secrets(member["detail"])
    recorded = ("role", "availability", "labels", "node_id", "engine_id", "managers", "cluster_id")
    assert {key: member[key] for key in recorded} == {key: MEMBER_OUTPUTS[key] for key in recorded}
    assert plugin.diff(MemberProvider(), member, MEMBER) == (True, [])

    _, cluster, _ = found["cluster"]
    assert cluster["verdict"] == "unreachable"
    assert plugin.diff(ClusterProvider(), cluster, CLUSTER) == (True, [])

    for kind, provider, declared in (
        ("settings", ClusterSettingsProvider(), SETTINGS),
        ("host", HostStateProvider(), HOST),
        ("claim", ClaimProvider(), CLAIM),
        ("secret", SecretProvider(), SECRET),
        ("network", NetworkProvider(), NETWORK),
        ("service", ServiceProvider(), SERVICE),
    ):
        assert plugin.diff(provider, found[kind][1], declared) == (False, []), kind
    assert found["claim"][1]["claim"] == "c0ffee"


FAILING: dict[str, tuple[Provider, Props, list[str]]] = {
    "member": (MemberProvider(), MEMBER, ["app-2 (127.0.0.72)"]),
    "cluster": (ClusterProvider(), CLUSTER, [f"app-{n} (127.0.0.7{n})" for n in (1, 2, 3)]),
    "settings": (ClusterSettingsProvider(), SETTINGS, [f"app-{n} (127.0.0.7{n})" for n in (1, 2, 3)]),
    "host": (HostStateProvider(), HOST, ["app-2 (127.0.0.72)"]),
    "claim": (ClaimProvider(), CLAIM, ["https://127.0.0.71:8006", "https://127.0.0.72:8006"]),
    "secret": (SecretProvider(), SECRET, [f"app-{n} (127.0.0.7{n})" for n in (1, 2, 3)]),
    "network": (NetworkProvider(), NETWORK, [f"app-{n} (127.0.0.7{n})" for n in (1, 2, 3)]),
    "service": (ServiceProvider(), SERVICE, [f"app-{n} (127.0.0.7{n})" for n in (1, 2, 3)]),
}


def failure(call: Callable[[], object]) -> str:
    with pytest.raises(grpc.RpcError) as raised:
        call()
    return str(raised.value.details())  # type: ignore[attr-defined]


def test_a_failed_create_reports_the_node_and_address_in_one_line(plugin: Plugin) -> None:
    with ThreadPoolExecutor() as pool:
        calls = [lambda p=provider, d=declared: plugin.create(p, d) for provider, declared, _ in FAILING.values()]
        texts = dict(zip(FAILING, pool.map(failure, calls), strict=True))
    for kind, (_, _, addresses) in FAILING.items():
        text = texts[kind]
        assert "\n" not in text.strip(), kind
        assert "Traceback" not in text, kind
        assert all(place in text for place in addresses), f"{kind}: {text}"
    assert_no_secrets("\n".join(texts.values()) + "".join(plugin.stderr_lines))


def test_a_failed_update_or_delete_reports_the_node_and_address_in_one_line(plugin: Plugin) -> None:
    unreachable = {**MEMBER_OUTPUTS, "verdict": "unreachable"}
    calls = [
        lambda: plugin.update(MemberProvider(), "app-2", unreachable, MEMBER),
        lambda: plugin.delete(MemberProvider(), "app-2", {**MEMBER_OUTPUTS, "proxmox": None}),
        lambda: plugin.update(HostStateProvider(), "app-2", HOST, HOST),
        lambda: plugin.update(ClusterProvider(), "c1", CLUSTER_OUTPUTS, CLUSTER),
    ]
    with ThreadPoolExecutor() as pool:
        texts = list(pool.map(failure, calls))
    for text in texts:
        assert "\n" not in text.strip()
        assert "Traceback" not in text
        assert re.search(r"app-\d \(127\.0\.0\.7\d\)", text), text
    assert_no_secrets("\n".join(texts) + "".join(plugin.stderr_lines))


def test_a_node_is_not_removed_while_its_disks_cannot_be_checked(plugin: Plugin) -> None:
    text = failure(lambda: plugin.delete(MemberProvider(), "app-2", MEMBER_OUTPUTS))
    assert "VM 4101" in text and "\n" not in text.strip()
    assert_no_secrets(text)


def assert_no_secrets(text: str) -> None:
    for secret in (TOKEN, TOKEN.partition("=")[2], "PRIVATE KEY", "SWMTKN", "SWMKEY", SECRET["value"], CONFIG["data"]):
        assert secret not in text


def test_waiting_operations_do_not_block_each_other(plugin: Plugin) -> None:
    """Each call returns only when all have started, which Pulumi's own four threads would never allow."""
    provider = WaitingProvider()
    plugin.check(provider, {}, {"name": "first"})  # the process loads it
    with ThreadPoolExecutor(CALLS) as pool:
        created = pool.map(lambda number: plugin.create(provider, {"name": str(number)}), range(CALLS))
        assert [id_ for id_, _ in created] == ["waited"] * CALLS
