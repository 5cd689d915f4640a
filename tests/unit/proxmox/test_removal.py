"""What is looked at before a machine goes for good."""

from __future__ import annotations

import subprocess
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.proxmox import removal
from proxmox_swarm.proxmox.api.client import Guest, VmNotFree
from proxmox_swarm.proxmox.ownership import Marker
from tests import golden

VM = Guest(4100, "app-1", "pve01", "qemu", "running", ())
MARKER = Marker("swarm", "prod", "app-1", "word")
BOOT = {"scsi0": "tank:vm-4100-disk-0,size=50G", "boot": "order=scsi0", "description": str(MARKER), "tags": MARKER.tag}


@pytest.fixture
def config(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The configuration of the one machine that there is."""
    found: dict[str, Any] = dict(BOOT)
    client = SimpleNamespace(guests=lambda: (VM,), config=lambda _: found)
    monkeypatch.setattr(removal, "Client", lambda *_, **__: client)
    return found


def look(vm_id: int = 4100) -> str:
    return removal.require_removable(vm_id, ["https://pve01:8006"], insecure=False, adopted=False)


def test_nothing_is_said_of_a_machine_as_we_made_it(config: dict[str, Any]) -> None:
    assert look() == "" and look(4999) == ""
    config["description"] += " <https://git.example.org/swarm>\n"
    assert look() == ""


def test_what_its_successor_lacks_is_a_command(config: dict[str, Any]) -> None:
    config |= {"startup": "order=3,up=60", "usb0": "host=10c4:ea60", "tags": "ann;swarm-prod"}
    assert look() == ("qm set 4100 --startup order=3,up=60 --tags 'ann;swarm-prod' --usb0 host=10c4:ea60")
    config["tags"] = "swarm-prod"
    assert "--tags" not in look()


@pytest.mark.parametrize("notes", ["Ann's; $(ask her) first", "100 % \\n of\r\nAnn's\n\tdisk"])
def test_notes_come_back_as_they_were(config: dict[str, Any], notes: str) -> None:
    config["description"] = f"{notes}\n{MARKER}\n"
    words = look().partition("--description ")[2]
    assert "\n" not in words
    done = subprocess.run(["bash", "-c", f"printf %s {words}"], capture_output=True, text=True, check=True)
    assert done.stdout == config["description"].strip().replace("\r", "")


@pytest.mark.parametrize("kept", [{"protection": 1}, {"scsi1": "tank:vm-4100-disk-1,size=5G"}])
def test_what_somebody_wants_to_keep_keeps_the_machine(config: dict[str, Any], kept: dict[str, Any]) -> None:
    config |= kept
    with golden.raises(VmNotFree, "4100"):
        look()


def test_a_vm_under_undeclared_ha_is_not_rebuilt(config):
    client = removal.Client([])
    client.read = client.snapshots = lambda _: []
    client.status = lambda _: {"ha": {"managed": 1}}
    assert look() == ""
    with pytest.raises(VmNotFree, match="`ha-manager remove vm:4100`"):
        removal.require_removable(4100, [], insecure=False, adopted=False, purge=False, rebuilt=True)


def test_declared_devices_are_not_reported_as_set_by_hand(config):
    config |= {"usb0": "mapping=zigbee,usb3=0", "usb1": "mapping=printer", "hostpci0": "pcie=0,mapping=gpu"}
    command = removal.require_removable(4100, [], insecure=False, adopted=False, devices=["usb/zigbee", "pci/gpu"])
    assert command == "qm set 4100 --usb1 mapping=printer"


def test_a_vm_that_cannot_be_read_passes_a_preview_but_is_not_deleted(config):
    def unreachable(_):
        raise removal.ProxmoxError("timed out")

    removal.Client([]).config = unreachable
    assert look() == ""
    with pytest.raises(VmNotFree, match="timed out"):
        removal.require_removable(4100, [], insecure=False, adopted=False, must_answer=True)
