from __future__ import annotations

import re
from collections import defaultdict
from typing import Any

import pytest

from proxmox_swarm.providers.nodes.claim import ClaimProvider
from proxmox_swarm.proxmox import ownership
from proxmox_swarm.proxmox.api import client
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError
from proxmox_swarm.proxmox.ownership import Inventory, Marker, TakenError
from tests import golden
from tests.unit.providers.props import claim

PROVIDER = ClaimProvider()


class Proxmox:
    """A fake Proxmox VE cluster: guests by id, with their descriptions. Connecting raises ``error``, if set."""

    def __init__(self) -> None:
        self.guests: dict[int, tuple[str, str]] = {}
        self.tags: dict[int, set[str]] = defaultdict(lambda: {"swarm-prod"})
        self.answering: set[str] = set()
        self.error: ProxmoxError | None = None
        self.connections: list[tuple[Any, bool]] = []

    def connect(self, endpoints: Any, *, insecure: bool) -> Proxmox:
        self.connections.append((endpoints, insecure))
        if self.error:
            raise self.error
        return self

    def add_tag(self, guest: Guest, tag: str) -> None:
        self.tags[guest.vm_id].add(tag)

    def inventory(self, _: Proxmox) -> Inventory:
        names = {i: name for i, (name, _) in self.guests.items()}
        guests = tuple(Guest(i, name, "pve01", "qemu", "running", tuple(self.tags[i])) for i, name in names.items())
        return Inventory(guests, {i: {"description": text} for i, (_, text) in self.guests.items()})


@pytest.fixture
def proxmox(monkeypatch: pytest.MonkeyPatch) -> Proxmox:
    fake = Proxmox()
    monkeypatch.setattr(client, "Client", fake.connect)
    monkeypatch.setattr(ownership, "inventory", fake.inventory)
    monkeypatch.setattr(ownership, "_answers", lambda address: address in fake.answering)
    return fake


def create_claim(proxmox: Proxmox) -> dict[str, Any]:
    """Create a claim and its VM, and return the claim's outputs."""
    outputs = PROVIDER.create(claim()).outs
    assert outputs is not None
    proxmox.guests[4101] = ("app-2", outputs["marker"])
    return outputs


def needs_update(olds: Any, news: dict[str, Any]) -> bool:
    result = PROVIDER.diff("app-2", olds, news)
    assert not result.replaces, "a claim is never replaced: that is how it can be protected"
    return bool(result.changes)


def test_create_generates_a_unique_claim_token(proxmox: Proxmox) -> None:
    first, second = PROVIDER.create(claim()), PROVIDER.create(claim())
    assert first.id == "app-2"
    outs, others = first.outs or {}, second.outs or {}
    assert re.fullmatch(r"[0-9a-f]{16}", outs["claim"])
    assert outs["claim"] != others["claim"]
    assert outs["marker"] == f"proxmox-swarm project=swarm stack=prod node=app-2 claim={outs['claim']}"
    assert Marker.find(outs["marker"]) == Marker("swarm", "prod", "app-2", outs["claim"])
    assert not needs_update(outs, claim())
    assert proxmox.connections[0] == (["https://pve01:8006"], False)


@pytest.mark.parametrize(
    ("before", "after", "warns"),
    [
        ([4101.0, 4601.0], [4101.0], True),
        ([4101.0, 4601.0], [4101.0, 4601.0], False),
        ([4101.0], [4101.0, 4601.0], False),
    ],
)
def test_a_preview_reports_the_removal_of_a_data_disk(
    proxmox: Proxmox, capsys: pytest.CaptureFixture[str], before: list[float], after: list[float], warns: bool
) -> None:
    outputs = PROVIDER.create(claim(vm_ids=before)).outs
    assert needs_update(outputs, claim(vm_ids=after)) == (before != after)
    stderr = capsys.readouterr().err
    assert bool(stderr) is warns
    if warns:
        golden.check(stderr, "app-2", "4601")


@pytest.mark.parametrize("vm_id", [4101, 4601])
def test_create_refuses_a_vm_id_that_is_in_use(proxmox: Proxmox, vm_id: int) -> None:
    proxmox.guests[vm_id] = ("web", "a VM of somebody else")
    with golden.raises(TakenError, str(vm_id), "app-2", "web", "pve01"):
        PROVIDER.create(claim())


def test_create_refuses_an_address_that_is_in_use(proxmox: Proxmox) -> None:
    proxmox.answering.add("10.0.12.2")
    with golden.raises(TakenError, "10.0.12.2"):
        PROVIDER.create(claim())


def test_read_finds_no_change_while_the_ids_are_free_or_owned_by_the_claim(proxmox: Proxmox) -> None:
    outputs = PROVIDER.create(claim()).outs or {}
    assert PROVIDER.read("app-2", outputs).outs == outputs
    proxmox.guests[4101] = ("app-2", outputs["marker"])
    assert PROVIDER.read("app-2", outputs).outs == outputs


def test_a_removed_stack_tag_is_restored_and_other_tags_are_kept(proxmox: Proxmox) -> None:
    outputs = create_claim(proxmox)
    proxmox.tags[4101] = {"ann", "gold"}
    read = PROVIDER.read("app-2", outputs).outs or {}
    golden.check(read["owner"], "swarm-prod", "4101", "app-2", "pve01")
    assert needs_update(read, claim())
    assert PROVIDER.update("app-2", read, claim()).outs == outputs
    assert proxmox.tags[4101] == {"ann", "gold", "swarm-prod"}
    assert PROVIDER.read("app-2", outputs).outs == outputs


@pytest.mark.parametrize("description", ["no marker", str(Marker("swarm", "prod", "app-2", "another-claim"))])
def test_a_vm_id_used_by_another_guest_shows_as_drift_and_fails_the_update(proxmox: Proxmox, description: str) -> None:
    outputs = create_claim(proxmox)
    proxmox.guests[4101] = ("web", description)
    result = PROVIDER.read("app-2", outputs)
    assert result.id == "app-2"
    golden.check((result.outs or {})["owner"], "4101", "web", "pve01")
    assert needs_update(result.outs, claim())
    with pytest.raises(TakenError):
        PROVIDER.update("app-2", result.outs or {}, claim())
    del proxmox.guests[4101]
    assert PROVIDER.update("app-2", result.outs or {}, claim()).outs == outputs


def test_read_keeps_the_owner_if_the_guest_configuration_is_unreadable(
    proxmox: Proxmox, monkeypatch: pytest.MonkeyPatch
) -> None:
    outputs = create_claim(proxmox)
    guest = Guest(4101, "app-2", "pve02", "qemu", "unknown", ())
    monkeypatch.setattr(ownership, "inventory", lambda _: Inventory((guest,), {4101: {}}))
    assert PROVIDER.read("app-2", outputs).outs == outputs


def test_read_keeps_the_owner_if_the_api_is_unreachable(proxmox: Proxmox, capsys: pytest.CaptureFixture[str]) -> None:
    outputs = create_claim(proxmox)
    proxmox.error = ProxmoxError("no Proxmox VE endpoint answered: https://pve01:8006: refused")
    result = PROVIDER.read("app-2", outputs)
    assert (result.id, result.outs) == ("app-2", outputs)
    golden.check(capsys.readouterr().err, "app-2", "Proxmox VE endpoint")


@pytest.mark.parametrize("change", [{"vm_ids": [4191.0]}, {"addresses": ["10.0.4.99"]}])
def test_changing_ids_or_addresses_keeps_the_claim_token(proxmox: Proxmox, change: dict[str, Any]) -> None:
    outputs = create_claim(proxmox)
    news = claim(**change)
    assert needs_update(outputs, news)
    updated = PROVIDER.update("app-2", outputs, news).outs or {}
    assert (updated["claim"], updated["marker"]) == (outputs["claim"], outputs["marker"])
    assert not needs_update(updated, news)


def test_an_update_to_a_taken_id_is_refused(proxmox: Proxmox) -> None:
    outputs = create_claim(proxmox)
    proxmox.guests[4191] = ("web", "")
    with golden.raises(TakenError, "4191"):
        PROVIDER.update("app-2", outputs, claim(vm_ids=[4191.0]))


def test_api_errors_propagate_unchanged(proxmox: Proxmox) -> None:
    outputs = create_claim(proxmox)
    proxmox.error = ProxmoxError("Proxmox VE endpoint")
    for call in (lambda: PROVIDER.create(claim()), lambda: PROVIDER.update("app-2", outputs, claim())):
        with pytest.raises(ProxmoxError) as raised:
            call()
        assert raised.value is proxmox.error


def test_deleting_a_claim_makes_no_api_call(proxmox: Proxmox) -> None:
    outputs = create_claim(proxmox)
    proxmox.connections.clear()
    PROVIDER.delete("app-2", outputs)
    assert proxmox.connections == []


@pytest.mark.parametrize(
    ("drive", "status", "grown"),
    [
        ("local:4601/vm-4601-disk-0.qcow2,discard=on,serial=data-4601,serial=data-4601,size=2G", "running", True),
        ("tank:vm-4601-disk-0,serial=data-4601,size=2560M,ssd=0", "running", True),
        ("tank:vm-4601-disk-0,serial=data-4601,size=2G", "stopped", False),  # its owner can resize it then
        ("tank:vm-4601-disk-0,serial=data-4601,size=3G", "running", False),
        ("tank:vm-4601-disk-0,serial=data-4601,size=1T", "running", False),
        ("tank:vm-46011-disk-0,size=2G", "running", False),
    ],
)
def test_a_larger_data_disk_grows_through_the_running_node(
    proxmox: Proxmox, monkeypatch: pytest.MonkeyPatch, drive: str, status: str, grown: bool
) -> None:
    outputs = PROVIDER.create(claim(vm_ids=[4101.0, 4601.0], data_size=2.0)).outs
    config = {"description": outputs["marker"], "scsi0": "tank:vm-4101-disk-0,size=1G", "scsi1": drive}
    guest, resized = Guest(4101, "app-2", "pve01", "qemu", status, ("swarm-prod",)), []
    monkeypatch.setattr(ownership, "inventory", lambda _: Inventory((guest,), {4101: config}))
    proxmox.status = lambda _: {"status": status}
    proxmox.resize_disk = lambda *args, timeout: resized.append(args)
    news = claim(vm_ids=[4101.0, 4601.0], data_size=3.0)
    assert needs_update(outputs, news)
    assert not needs_update(PROVIDER.update("app-2", outputs, news).outs, news)
    assert resized == [(guest, "scsi1", 3)] * grown


def test_a_renamed_stack_writes_its_name_into_the_notes_and_keeps_the_tag(proxmox: Proxmox) -> None:
    outputs, written = create_claim(proxmox), {}
    proxmox.config = lambda _: {"description": f"mine\n{outputs['marker']} <link>", "tags": "swarm-prod"}
    proxmox.set_notes = lambda _, **values: written.update(values)
    renamed = claim(project="other", stack="qa", tag="swarm-prod")
    found = PROVIDER.diff("app-2", outputs, renamed)
    assert found.changes and not found.replaces
    updated = PROVIDER.update("app-2", outputs, renamed).outs
    assert written == {"description": f"mine\n{updated['marker']} <link>", "tags": ["swarm-prod"]}
    assert Marker.find(written["description"]) == Marker("other", "qa", "app-2", outputs["claim"], "swarm-prod")
    assert not PROVIDER.diff("app-2", updated, renamed).changes
