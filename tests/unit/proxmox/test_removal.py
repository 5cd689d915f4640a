"""The checks before a VM is deleted."""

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
    """The configuration of the only VM."""
    found: dict[str, Any] = dict(BOOT)
    client = SimpleNamespace(guests=lambda: (VM,), config=lambda _: found)
    monkeypatch.setattr(removal, "Client", lambda *_, **__: client)
    return found


def check_removal(vm_id: int = 4100) -> str:
    return removal.require_removable(vm_id, ["https://pve01:8006"], insecure=False, adopted=False)


def test_an_unmodified_vm_has_no_settings_to_report(config: dict[str, Any]) -> None:
    assert check_removal() == "" and check_removal(4999) == ""
    config["description"] += " <https://git.example.org/swarm>\n"
    assert check_removal() == ""


def test_manual_settings_are_reported_as_a_qm_set_command(config: dict[str, Any]) -> None:
    config |= {"startup": "order=3,up=60", "usb0": "host=10c4:ea60", "tags": "ann;swarm-prod"}
    assert check_removal() == ("qm set 4100 --startup order=3,up=60 --tags 'ann;swarm-prod' --usb0 host=10c4:ea60")
    config["tags"] = "swarm-prod"
    assert "--tags" not in check_removal()


@pytest.mark.parametrize("notes", ["Ann's; $(ask her) first", "100 % \\n of\r\nAnn's\n\tdisk"])
def test_notes_survive_shell_quoting_in_the_command(config: dict[str, Any], notes: str) -> None:
    config["description"] = f"{notes}\n{MARKER}\n"
    argument = check_removal().partition("--description ")[2]
    assert "\n" not in argument
    done = subprocess.run(["bash", "-c", f"printf %s {argument}"], capture_output=True, text=True, check=True)
    assert done.stdout == config["description"].strip().replace("\r", "")


@pytest.mark.parametrize("kept", [{"protection": 1}, {"scsi1": "tank:vm-4100-disk-1,size=5G"}])
def test_protection_or_an_extra_disk_blocks_the_removal(config: dict[str, Any], kept: dict[str, Any]) -> None:
    config |= kept
    with golden.raises(VmNotFree, "4100"):
        check_removal()


def test_a_vm_under_undeclared_ha_is_not_rebuilt(config):
    client = removal.Client([])
    client.read = client.snapshots = lambda _: []
    client.status = lambda _: {"ha": {"managed": 1}}
    assert check_removal() == ""
    with pytest.raises(VmNotFree, match="`ha-manager remove vm:4100`"):
        removal.require_removable(4100, [], insecure=False, adopted=False, purge=False, rebuilt=True)


def test_declared_devices_are_not_reported_as_manual_settings(config):
    config |= {"usb0": "mapping=zigbee,usb3=0", "usb1": "mapping=printer", "hostpci0": "pcie=0,mapping=gpu"}
    command = removal.require_removable(4100, [], insecure=False, adopted=False, devices=["usb/zigbee", "pci/gpu"])
    assert command == "qm set 4100 --usb1 mapping=printer"


def test_a_vm_that_cannot_be_read_passes_a_preview_but_is_not_deleted(config):
    def unreachable(_):
        raise removal.ProxmoxError("timed out")

    removal.Client([]).config = unreachable
    assert check_removal() == ""
    with pytest.raises(VmNotFree, match="timed out"):
        removal.require_removable(4100, [], insecure=False, adopted=False, must_answer=True)
