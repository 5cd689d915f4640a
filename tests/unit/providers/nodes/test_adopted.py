"""Adopted nodes: the claim adopts the VM, the first run only reads the host, and a rebuild protects its disks."""

from __future__ import annotations

from typing import Any

import asyncssh
import pytest

from proxmox_swarm.common.errors import CommandFailed, Unreachable
from proxmox_swarm.host import state as host_state
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.state import HostSpec
from proxmox_swarm.providers.nodes.claim import ClaimProvider
from proxmox_swarm.providers.nodes.first_boot import FirstBootProvider
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.proxmox import adoption, ownership
from proxmox_swarm.proxmox.adoption import AdoptionError, DeclaredNic, DeclaredVm
from proxmox_swarm.proxmox.api import client
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.ownership import Inventory
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberState
from tests import golden
from tests.unit.host import declared_state
from tests.unit.providers.props import KEY, boot, claim, host, manager, member

ADOPTED = {
    "cpu": 4.0,
    "memory": 8192.0,
    "tag": "swarm-prod",
    "nics": [
        {"bridge": "vmbr0", "vlan": 4.0, "address": "10.0.4.2", "mac": "BC:24:11:00:41:01"},
        {"bridge": "vmbr0", "address": "10.0.12.2"},
    ],
}
DISKS = {"scsi1": "tank:vm-4101-disk-1,size=100G"}
CLAIM = ClaimProvider()


def adoption_inputs(**changes: Any) -> dict[str, Any]:
    return claim(vm_ids=[4101.0], adopted=ADOPTED, **changes)


class Proxmox:
    """A fake Proxmox VE with one VM. Records the adoption requests."""

    def __init__(self) -> None:
        self.config: dict[str, Any] = {"description": "", **DISKS, "scsi0": "tank:vm-4101-disk-0"}
        self.wanted: list[DeclaredVm] = []

    def inventory(self, _: Any) -> Inventory:
        return Inventory((Guest(4101, "app-2", "pve01", "qemu", "running", ("swarm-prod",)),), {4101: self.config})

    def adopt(self, _: Any, found: Inventory, marker: ownership.Marker, wanted: DeclaredVm) -> dict[str, str]:
        self.wanted.append(wanted)
        self.config["description"] = str(marker)
        return dict(DISKS)


@pytest.fixture
def proxmox(monkeypatch: pytest.MonkeyPatch) -> Proxmox:
    fake = Proxmox()
    monkeypatch.setattr(client, "Client", lambda *_, **__: fake)
    monkeypatch.setattr(ownership, "inventory", fake.inventory)
    monkeypatch.setattr(ownership, "_answers", lambda _: False)
    monkeypatch.setattr(adoption, "adopt", fake.adopt)
    return fake


@pytest.fixture
def adopted(proxmox: Proxmox) -> dict[str, Any]:
    """The outputs of a claim that adopted its machine."""
    outputs = CLAIM.create(adoption_inputs()).outs
    assert outputs is not None
    return outputs


def test_a_claim_adopts_an_existing_machine(proxmox: Proxmox, adopted: dict[str, Any]) -> None:
    assert proxmox.wanted == [
        DeclaredVm(
            4101,
            4,
            8192,
            (
                DeclaredNic("vmbr0", 4, "10.0.4.2", "BC:24:11:00:41:01"),
                DeclaredNic("vmbr0", None, "10.0.12.2", None),
            ),
            "swarm-prod",
        )
    ]
    assert adopted["disks"] == DISKS
    assert adopted["marker"] == proxmox.config["description"]
    assert not CLAIM.diff("app-2", adopted, adoption_inputs()).changes
    assert CLAIM.read("app-2", adopted).outs == adopted


def test_a_refresh_records_disks_added_after_the_adoption(proxmox: Proxmox, adopted: dict[str, Any]) -> None:
    proxmox.config["virtio4"] = "tank:vm-4101-disk-4"
    outputs = CLAIM.read("app-2", adopted).outs or {}
    assert list(outputs["disks"]) == ["scsi1", "virtio4"]
    assert not CLAIM.diff("app-2", outputs, adoption_inputs()).changes


def test_a_hardware_change_after_the_adoption_does_not_change_the_claim(adopted: dict[str, Any]) -> None:
    assert not CLAIM.diff("app-2", adopted, {**adoption_inputs(), "adopted": {**ADOPTED, "cpu": 8.0}}).changes


@pytest.mark.parametrize("change", [{"vm_ids": [4191.0]}, {"addresses": ["10.0.4.99"]}])
def test_changing_the_id_or_addresses_of_an_adopted_machine_is_refused(
    adopted: dict[str, Any], change: dict[str, Any]
) -> None:
    with golden.raises(AdoptionError, "app-2"):
        CLAIM.diff("app-2", adopted, {**adoption_inputs(), **change})


def test_without_its_host_key_an_adopted_machine_is_not_rebuilt_by_accident(adopted: dict[str, Any]) -> None:
    with golden.raises(AdoptionError, "hostKey", "generation: 2", "app-2"):
        CLAIM.diff("app-2", adopted, claim())


def test_a_rebuild_that_would_delete_a_disk_is_refused_in_preview_and_up(
    proxmox: Proxmox, adopted: dict[str, Any]
) -> None:
    for call in (CLAIM.diff, CLAIM.update):
        with pytest.raises(AdoptionError, match=r"scsi1 \(tank:vm-4101-disk-1\)"):
            call("app-2", adopted, claim(rebuilt=True))
    proxmox.config["virtio4"] = "tank:vm-4101-disk-4"  # added after the preview
    news = claim(rebuilt=True, discard=["scsi1"])
    assert CLAIM.diff("app-2", adopted, news).changes
    with pytest.raises(AdoptionError, match="virtio4"):
        CLAIM.update("app-2", adopted, news)


def test_a_rebuilt_machine_keeps_its_claim_token(proxmox: Proxmox, adopted: dict[str, Any]) -> None:
    news = claim(rebuilt=True, discard=["scsi1"])
    outputs = CLAIM.update("app-2", adopted, news).outs or {}
    assert outputs["claim"] == adopted["claim"]
    assert not CLAIM.diff("app-2", outputs, news).changes
    assert not CLAIM.diff("app-2", outputs, claim(rebuilt=True)).changes
    with golden.raises(AdoptionError, "hostKey"):
        CLAIM.diff("app-2", outputs, adoption_inputs())


def test_a_deleted_machine_is_rebuilt_without_a_disk_check(
    proxmox: Proxmox, adopted: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ownership, "inventory", lambda _: Inventory((), {}))
    assert CLAIM.update("app-2", adopted, claim(rebuilt=True)).outs


class Machine:
    """A reachable host with an existing host key."""

    def __init__(self) -> None:
        self.key = asyncssh.generate_private_key("ssh-ed25519")
        self.public = " ".join(self.key.export_public_key().decode().split()[:2])
        self.file: bytes | None = self.key.export_private_key()

    def read_file(self, path: str, timeout: float = 30) -> bytes | None:
        assert path == "/etc/ssh/ssh_host_ed25519_key"
        return self.file


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    fake = Machine()
    monkeypatch.setattr(connection, "connect", lambda target, _: Connection(target))
    monkeypatch.setattr(Connection, "read_file", lambda _, path: fake.read_file(path))
    return fake


def test_a_rebuilt_adopted_machine_keeps_its_host_key(machine: Machine) -> None:
    former = {**manager(2), "host_key": machine.public}
    outputs = FirstBootProvider().create(boot(generation=2.0, former=former)).outs or {}
    assert outputs["host_public_key"] == machine.public
    assert outputs["host_private_key"].encode() == machine.file


@pytest.mark.parametrize("file", [None, b"", b"nonsense"])
def test_the_error_for_an_unreadable_host_key_names_the_setting(machine: Machine, file: bytes | None) -> None:
    machine.file = file
    with golden.raises(CommandFailed, "app-2", "hostKey"):
        FirstBootProvider().create(boot(former={**manager(2), "host_key": machine.public}))


def test_a_host_key_that_differs_from_the_declared_key_is_refused(machine: Machine) -> None:
    with golden.raises(CommandFailed, "hostKey"):
        FirstBootProvider().create(boot(former=manager(2)))


def test_reading_the_host_key_of_an_offline_machine_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    def unreachable(target: Any, timeout: float) -> Connection:
        raise Unreachable("connecting", target=str(target), cause="timed out")

    monkeypatch.setattr(connection, "connect", unreachable)
    with golden.raises(Unreachable, "app-2", "10.0.4.2", "timed out", "hostKey"):
        FirstBootProvider().create(boot(former=manager(2)))


class FakeAdoption:
    """A fake host layer that returns the observed state and records the calls."""

    def __init__(self) -> None:
        self.found = {**plain(host()["wanted"]), "daemon": {}, "apt_cache": None}
        self.calls: list[tuple[str, HostSpec]] = []

    def adopt(self, _: Connection, spec: HostSpec, *, install: Any) -> dict[str, Any]:
        self.calls.append(("adopt", spec))
        return self.found

    def apply(self, _: Connection, spec: HostSpec, **options: Any) -> dict[str, Any]:
        self.calls.append(("apply", spec))
        return declared_state.wanted(spec)

    def observe(self, _: Connection, spec: HostSpec) -> dict[str, Any]:
        self.calls.append(("observe", spec))
        return self.found


def test_host_drift_is_recorded_at_adoption_and_fixed_by_the_next_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake, provider = FakeAdoption(), HostStateProvider()
    monkeypatch.setattr(connection, "connect", lambda target, _: Connection(target))
    monkeypatch.setattr(connection, "wait_for_ssh", lambda *_: None)
    for name in ("adopt", "apply", "observe"):
        monkeypatch.setattr(host_state, name, getattr(fake, name))
    news = host(adopted=True)
    outputs = provider.create(news).outs or {}
    assert outputs["wanted"]["daemon"] == {}
    assert provider.diff("app-2", outputs, news).changes
    outputs = dict(provider.read("app-2", outputs).outs or {})
    assert provider.diff("app-2", outputs, news).changes, "a refresh forgets nothing"
    outputs = provider.update("app-2", outputs, news).outs or {}
    assert not provider.diff("app-2", outputs, news).changes
    declared = plain(news["wanted"]["daemon"])
    assert [(name, spec.keep, spec.daemon) for name, spec in fake.calls] == [
        ("adopt", True, declared),
        ("observe", True, declared),
        ("apply", True, declared),
    ]


def test_removed_labels_are_passed_to_reconcile_as_undeclared(monkeypatch: pytest.MonkeyPatch) -> None:
    specs: list[Any] = []

    def reconcile(_swarm: Any, spec: Any, *_: Any, **__: Any) -> MemberState:
        specs.append(spec)
        return MemberState("ok", "", "n2", spec.role, spec.availability, dict(spec.labels), engine_id="e2")

    monkeypatch.setattr(lifecycle, "reconcile", reconcile)
    provider = MemberProvider()
    news = member(adopted=True, labels={"zone": "a", "disk": "ssd"})
    outputs = provider.create(news).outs or {}
    provider.update("app-2", outputs, member(adopted=True, labels={"zone": "b"}))
    provider.update("app-2", provider.create(member()).outs or {}, member(labels={}))
    assert [(spec.adopted, spec.undeclared) for spec in specs] == [
        (True, ()),
        (True, ("disk",)),
        (False, ()),
        (False, ("zone",)),
    ]
    assert specs[0].target.host_key == KEY
