"""`make up MACHINES=qemu`, and what only a real guest shows. It boots once; each test resumes the state saved then."""

import json
import shutil
import time

import pytest

from proxmox_swarm.lab import Lab
from tests.lab.support import until

pytestmark = pytest.mark.vms

VM_ID, ADDRESS, SERIAL = 4100, "192.168.4.30", "data-4600"
VM = f"nodes/pve01/qemu/{VM_ID}"
#: Seconds. Without KVM, on a busy machine, a first boot takes tens of minutes.
TIMEOUT = 3600
#: The parts of a lab's folder that hold the state of its cluster, its VMs and its stack.
STATE = ("pve", "storage", "state")


@pytest.fixture(scope="module")
def saved(site, tmp_path_factory):
    site.with_stacks().run("make", "--silent", "up", "MACHINES=qemu", timeout=TIMEOUT)
    folder = tmp_path_factory.mktemp("saved")
    (folder / "boot_id").write_text(site.ssh(ADDRESS, "cat /proc/sys/kernel/random/boot_id"))
    site.run("lab", "suspend")
    site.run("cp", "-a", "--sparse=always", *(str(site.folder / name) for name in STATE), str(folder))
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def vm(site, saved):
    lab = Lab(site.folder)
    for name in STATE:
        shutil.rmtree(site.folder / name)
        site.run("cp", "-a", "--sparse=always", str(saved / name), str(site.folder))
    lab.up()
    until(lambda: serves(site), 300, "the page of the resumed VM")
    yield site
    if lab.running():
        lab.faults.crash(VM_ID)
        lab.down()


def serves(site):
    return "nginx" in site.exec("curl", "-s", "--max-time", "10", f"http://{ADDRESS}", check=False).stdout


def api(site, method, path):
    script = 'curl -fsS -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN" -X "$0" "https://192.168.2.11:8006/api2/json/$1"'
    return json.loads(site.exec("sh", "-c", script, method, path).stdout)["data"]


def disk_links(site):
    return site.ssh(ADDRESS, "ls /dev/disk/by-id").split()


def test_a_suspended_vm_resumes_without_a_boot_and_with_the_correct_time(vm, saved):
    assert vm.ssh(ADDRESS, "cat /proc/sys/kernel/random/boot_id") == (saved / "boot_id").read_text()
    before = time.time()
    assert before - 30 < int(vm.ssh(ADDRESS, "date +%s")) < time.time() + 30


def test_the_guest_booted_without_a_kernel_fault_or_a_failed_unit(vm):
    assert "Oops" not in vm.ssh(ADDRESS, "dmesg")
    assert vm.ssh(ADDRESS, "systemctl --failed --no-legend --plain") == ""


def test_the_guest_agent_answers_through_its_channel(vm):
    nics = api(vm, "GET", f"{VM}/agent/network-get-interfaces")["result"]
    assert ADDRESS in [address["ip-address"] for nic in nics for address in nic.get("ip-addresses", [])]


def test_the_root_file_system_fills_the_boot_disk_which_grows_while_the_vm_runs(vm):
    assert int(vm.ssh(ADDRESS, "findmnt -bno SIZE /")) > 9 << 30
    api(vm, "PUT", f"{VM}/resize?disk=scsi0&size=12G")
    size = "blockdev --getsize64 /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi0"
    until(lambda: int(vm.ssh(ADDRESS, size)) == 12 << 30, 120, "the new size in the guest")


def test_a_pulled_cable_takes_the_page_offline_until_it_is_back(vm):
    faults = Lab(vm.folder).faults
    faults.cut(VM_ID)
    assert not serves(vm)
    faults.mend(VM_ID)
    until(lambda: serves(vm), 300, "the page")


def test_the_data_disk_is_mounted_under_the_disk_names_of_both_versions(vm):
    assert "scsi-0QEMU_QEMU_HARDDISK_drive-scsi1" in disk_links(vm)
    assert not [link for link in disk_links(vm) if SERIAL in link]
    lab = Lab(vm.folder)
    lab.down()
    lab.up(pve="8.4")
    until(lambda: serves(vm), TIMEOUT, "the page after the cold start")
    assert f"scsi-0QEMU_QEMU_HARDDISK_{SERIAL}" in disk_links(vm)
    assert vm.ssh(ADDRESS, "lsblk -dno SERIAL $(findmnt -no SOURCE /var/lib/data)").strip() == SERIAL


def test_make_down_leaves_no_vm(vm):
    vm.run("make", "--silent", "down", timeout=TIMEOUT)
    assert not Lab(vm.folder).running()
    assert json.loads((vm.folder / "pve" / "state.json").read_text())["vms"] in ([], {})
    assert not list((vm.folder / "storage").rglob("*.qcow2"))
