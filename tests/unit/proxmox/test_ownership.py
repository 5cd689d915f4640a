import subprocess
import sys
from typing import Any

import pytest

from proxmox_swarm.proxmox import ownership
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.ownership import Inventory, Marker, TakenError, check_free
from tests import golden

MARKER = Marker("swarm", "lab", "docker-app-1", "c0ffee")
OTHER_MARKER = Marker("swarm", "second", "other-1", "beef")


def inventory(*entries: tuple[int, str, dict[str, Any]]) -> Inventory:
    guests = tuple(Guest(i, name, "pve01", "qemu", "running", ()) for i, name, _ in entries)
    return Inventory(guests, {i: config for i, _, config in entries})


@pytest.fixture(autouse=True)
def responding(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The addresses that respond. Empty unless a test adds some."""
    answering: set[str] = set()
    monkeypatch.setattr(ownership, "_answers", lambda address: address in answering)
    return answering


def test_a_marker_survives_being_written_into_a_description() -> None:
    assert Marker.find(f"some text\n{MARKER}\nmore") == MARKER
    assert Marker.find("a VM of somebody else") is None


def test_unused_ids_and_addresses_are_reported_as_free() -> None:
    found = inventory((100, "web", {"ipconfig0": "ip=192.168.4.99/24"}))
    assert check_free(found, MARKER, [4100], ["192.168.4.30"]) == "free"


def test_a_vm_with_the_marker_is_recognised_as_owned() -> None:
    found = inventory(
        (4100, "docker-app-1", {"description": str(MARKER), "ipconfig0": "gw=192.168.4.1,ip=192.168.4.30/24"})
    )
    assert check_free(found, MARKER, [4100], ["192.168.4.30"]) == "ours"


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({}, ["4100", "docker-app-1", "web", "pve01"]),
        ({"description": str(OTHER_MARKER)}, ["other-1", "swarm/second"]),
        (
            {"description": str(MARKER).replace("c0ffee", "dead")},
            [],
        ),
    ],
)
def test_a_taken_id_is_refused_and_named(config: dict[str, Any], words: list[str]) -> None:
    with pytest.raises(TakenError) as refused:
        check_free(inventory((4100, "web", config)), MARKER, [4100], ["192.168.4.30"])
    golden.check(refused.value, *words)


def test_the_error_for_an_owned_vm_with_cleared_notes_shows_the_marker_to_restore() -> None:
    """Advising its removal, as for an unrelated VM, would be wrong."""
    cleared = inventory((4100, "docker-app-1", {"description": "by hand"}))
    with pytest.raises(TakenError) as refused:
        check_free(cleared, MARKER, [4100], ["192.168.4.30"], held=["192.168.4.30"])
    golden.check(refused.value, str(MARKER))
    assert "remove" not in str(refused.value)
    for found, held in ((inventory((4100, "mail", {})), ["192.168.4.30"]), (cleared, [])):
        with golden.raises(TakenError, "4100", "docker-app-1", "pve01"):
            check_free(found, MARKER, [4100], ["192.168.4.30"], held=held)


def test_a_partly_created_vm_is_reported_with_the_cleanup_command() -> None:
    """Its host lost power during creation. The lock remains, so only root can remove the VM."""
    with pytest.raises(TakenError) as refused:
        check_free(inventory((4100, "", {"lock": "create"})), MARKER, [4100], ["192.168.4.30"])
    golden.check(
        refused.value, "4100", "pve01", "qm unlock 4100 && qm destroy 4100 --purge 1 --destroy-unreferenced-disks 1"
    )


@pytest.mark.parametrize("key", ["ipconfig0", "ipconfig1", "net0"])
def test_an_address_declared_by_another_guest_is_refused(key: str) -> None:
    found = inventory(
        (100, "web", {key: "name=eth0,ip=192.168.12.30/24,bridge=vmbr0", "description": str(OTHER_MARKER)})
    )
    with golden.raises(TakenError, "192.168.12.30", "100", "web", "pve01"):
        check_free(found, MARKER, [4100], ["192.168.4.30", "192.168.12.30"])


def test_an_address_does_not_conflict_with_a_longer_one_with_the_same_prefix() -> None:
    found = inventory((100, "web", {"ipconfig0": "ip=192.168.4.30/24"}))
    assert check_free(found, MARKER, [4100], ["192.168.4.3"]) == "free"


def test_an_undeclared_address_that_responds_is_refused(responding: set[str]) -> None:
    responding.add("192.168.4.30")
    with golden.raises(TakenError, "192.168.4.30", "22"):
        check_free(inventory(), MARKER, [4100], ["192.168.4.30"])


def test_an_owned_vm_may_respond_at_its_address(responding: set[str]) -> None:
    responding.add("192.168.4.30")
    found = inventory((4100, "docker-app-1", {"description": str(MARKER)}))
    assert check_free(found, MARKER, [4100], ["192.168.4.30"], held=["192.168.4.30"]) == "ours"


def test_a_new_address_for_an_owned_vm_is_refused_if_another_host_responds_there(responding: set[str]) -> None:
    responding |= {"192.168.4.30", "192.168.4.31"}
    found = inventory((4100, "docker-app-1", {"description": str(MARKER), "ipconfig0": "ip=192.168.4.30/24"}))
    with golden.raises(TakenError, "192.168.4.31", "22"):
        check_free(found, MARKER, [4100], ["192.168.4.31"], held=["192.168.4.30"])


def test_a_refresh_of_claims_does_not_load_the_settings_model() -> None:
    program = "import sys, proxmox_swarm.proxmox.ownership; sys.exit('pydantic' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
