"""An existing VM is adopted only if it matches its declaration, and its disks are not deleted by accident."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.proxmox.adoption import AdoptionError, DeclaredNic, DeclaredVm, adopt, check_rebuild, own_disks
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.ownership import Inventory, Marker
from tests import golden

MARKER = Marker("swarm", "prod", "app-1", "c0ffee")
GUEST = Guest(4100, "app-1", "pve01", "qemu", "running", ("prod",))
MAC, OTHER_MAC = "BC:24:11:00:41:00", "BC:24:11:00:42:00"
CONFIG: dict[str, Any] = {
    "name": "app-1",
    "cores": 4,
    "memory": "8192",
    "description": "by Thorsten\n",
    "tags": "prod;terraform",
    "agent": "1",
    "boot": "order=scsi0;net0",
    "scsi0": "tank:vm-4100-disk-0,size=50G",
    "ide2": "tank:vm-4100-cloudinit,media=cdrom",
    "net0": f"virtio={MAC},bridge=vmbr0,tag=4",
    "net1": f"virtio={OTHER_MAC},bridge=vmbr0,tag=12",
    "ipconfig0": "ip=192.168.4.30/24,gw=192.168.4.1",
    "ipconfig1": "ip=192.168.12.30/24",
}
MAIN = DeclaredNic("vmbr0", 4, "192.168.4.30", None)
STORAGE = DeclaredNic("vmbr0", 12, "192.168.12.30", None)
DECLARED = DeclaredVm(vm_id=4100, cpu=4, memory=8192, nics=(MAIN, STORAGE), tag="swarm-prod")


class Api:
    """A fake client that returns a configuration and guest agent addresses, and records writes."""

    def __init__(self, config: dict[str, Any], agent_addresses: dict[str, set[str]] | None) -> None:
        self._config = config
        self._agent_addresses = agent_addresses
        self.written: list[tuple[str, list[str]]] = []

    def config(self, guest: Guest) -> dict[str, Any]:
        return self._config

    def addresses(self, guest: Guest) -> dict[str, set[str]] | None:
        return self._agent_addresses

    def set_notes(self, guest: Guest, *, description: str, tags: list[str]) -> None:
        self.written.append((description, list(tags)))


def adopt_vm(
    config: dict[str, Any] | None = None,
    *,
    guest: Guest = GUEST,
    declared: DeclaredVm = DECLARED,
    agent_addresses: dict[str, set[str]] | None = {},  # noqa: B006 - an agent that reports no addresses
) -> Api:
    api = Api(CONFIG if config is None else config, agent_addresses)
    adopt(api, Inventory((guest,), {guest.vm_id: api._config}), MARKER, declared)  # type: ignore[arg-type]
    return api


def adoption_error(*args: Any, **options: Any) -> str:
    with pytest.raises(AdoptionError) as error:
        adopt_vm(*args, **options)
    return str(error.value)


def test_adoption_appends_the_marker_to_the_notes_and_adds_the_stack_tag() -> None:
    assert adopt_vm().written == [(f"by Thorsten\n{MARKER}", ["prod", "swarm-prod", "terraform"])]


def test_a_vm_without_notes_and_tags_gets_the_marker_and_the_stack_tag() -> None:
    bare = {key: value for key, value in CONFIG.items() if key not in ("description", "tags")}
    assert adopt_vm(bare).written == [(str(MARKER), ["swarm-prod"])]


def test_an_older_marker_of_the_same_node_is_replaced() -> None:
    former = Marker("swarm", "prod", "app-1", "dead")
    assert adopt_vm({**CONFIG, "description": f"by Thorsten\n{former}\n"}).written[0][0] == f"by Thorsten\n{MARKER}"


def test_a_machine_of_another_stack_is_refused() -> None:
    other_marker = Marker("swarm", "second", "app-1", "beef")
    message = adoption_error({**CONFIG, "description": str(other_marker)})
    golden.check(message, "app-1", "swarm/second")


def test_an_unknown_vm_id_is_reported_as_missing() -> None:
    with golden.raises(AdoptionError, "4100"):
        adopt(Api({}, {}), Inventory((), {}), MARKER, DECLARED)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"cores": 2}, ["2", "cpu: 4"]),
        ({"cores": 2, "sockets": 2}, ["2", "cpu: 4"]),
        ({"memory": "4096"}, ["4 GiB", "memory: 8"]),
        ({"net0": f"virtio={MAC},bridge=vmbr0,tag=5"}, ["vmbr0", "4"]),
        ({"net0": f"virtio={MAC},bridge=vmbr1,tag=4"}, ["vmbr0", "4"]),
        ({"ipconfig0": "ip=192.168.4.31/24"}, ["net0", "192.168.4.31", "192.168.4.30"]),
        ({"ipconfig0": "ip=192.168.4.3/24"}, ["net0", "192.168.4.3", "192.168.4.30"]),
    ],
)
def test_a_mismatch_is_refused_and_named(change: dict[str, Any], words: list[str]) -> None:
    message = adoption_error({**CONFIG, **change})
    golden.check(message, "4100", "app-1", "pve01", *words)


def test_all_mismatches_are_reported_together() -> None:
    stopped = Guest(4100, "web", "pve01", "qemu", "stopped", ())
    message = adoption_error({**CONFIG, "cores": 2, "memory": 512}, guest=stopped)
    golden.check(message, "web", "stopped", "2", "0.5 GiB")


def test_proxmox_defaults_apply_to_unset_options() -> None:
    small = {key: value for key, value in CONFIG.items() if key not in ("cores", "memory")}
    assert adopt_vm(small, declared=DeclaredVm(4100, 1, 512, (MAIN,), "t")).written


def test_a_container_is_refused() -> None:
    golden.check(adoption_error(guest=Guest(4100, "app-1", "pve01", "lxc", "running", ())), "4100", "app-1", "pve01")


def test_without_cloud_init_the_address_comes_from_the_guest_agent() -> None:
    plain = {key: value for key, value in CONFIG.items() if not key.startswith("ipconfig")}
    assert adopt_vm(plain, agent_addresses={MAC: {"192.168.4.30", "172.17.0.1"}, OTHER_MAC: {"192.168.12.30"}}).written
    message = adoption_error(plain, agent_addresses={MAC: {"192.168.4.77"}, OTHER_MAC: {"192.168.12.30"}})
    golden.check(message, "net0", "192.168.4.77", "192.168.4.30")


def test_a_declared_mac_address_is_required_if_the_ip_address_is_unknown() -> None:
    without_addresses = {key: value for key, value in CONFIG.items() if not key.startswith(("ipconfig", "agent"))}
    message = adoption_error(without_addresses, agent_addresses=None)
    golden.check(message, MAC, "macs")
    named = DeclaredVm(4100, 4, 8192, (DeclaredNic("vmbr0", 4, "192.168.4.30", MAC.lower()),), "t")
    assert adopt_vm(without_addresses, declared=named, agent_addresses=None).written


def test_a_declared_mac_address_must_exist_on_the_declared_network() -> None:
    def with_mac(mac: str) -> DeclaredVm:
        return DeclaredVm(4100, 4, 8192, (DeclaredNic("vmbr0", 4, "192.168.4.30", mac),), "t")

    golden.check(adoption_error(declared=with_mac("02:00:00:00:00:01")), "02:00:00:00:00:01")
    golden.check(adoption_error(declared=with_mac(OTHER_MAC)), "net1", "vmbr0", "12", "4")


@pytest.mark.parametrize(("option", "waits"), [("1", True), ("enabled=1,type=virtio", True), ("0", False), ("", False)])
def test_an_enabled_but_unresponsive_guest_agent_is_refused(option: str, waits: bool) -> None:
    config = {**CONFIG, "agent": option}
    if waits:
        golden.check(adoption_error(config, agent_addresses=None), "4100", "app-1", "pve01")
    else:
        assert adopt_vm(config, agent_addresses=None).written


def test_own_disks_lists_the_non_boot_disks_with_the_vm_id() -> None:
    config = {
        **CONFIG,
        "scsi1": "tank:vm-4100-disk-1,size=100G",
        "virtio2": "tank:4100/vm-4100-disk-2.qcow2,size=1G",
        "scsi3": "tank:vm-4700-disk-0,size=9G",  # attached here, but owned by another VM
        "unused0": "tank:vm-4100-disk-7",
        "ide3": "none,media=cdrom",
        "efidisk0": "tank:vm-4100-disk-9,size=4M",
    }
    assert list(own_disks(GUEST, config)) == ["scsi1", "unused0", "virtio2"]
    assert list(own_disks(GUEST, {**config, "boot": "order=scsi1"})) == ["scsi0", "unused0", "virtio2"]
    assert list(own_disks(GUEST, {**config, "boot": "order=net0"})) == ["scsi1", "unused0", "virtio2"]
    assert own_disks(GUEST, CONFIG) == {}


def test_a_rebuild_is_refused_unless_every_disk_is_listed_in_discard() -> None:
    disks = {"scsi1": "tank:vm-4100-disk-1,size=100G", "scsi2": "tank:vm-4100-disk-2,size=1G"}
    check_rebuild("app-1", {}, [])
    check_rebuild("app-1", disks, ["scsi1", "scsi2", "scsi9"])
    with pytest.raises(AdoptionError) as refusal:
        check_rebuild("app-1", disks, ["scsi2"])
    message = str(refusal.value)
    assert "scsi1 (tank:vm-4100-disk-1)" in message and "disk-2" not in message
    assert "`discard: [scsi1, scsi2]`" in message
