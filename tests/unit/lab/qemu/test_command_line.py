"""The devices of a real VM, compared with those in the output of `qm showcmd`."""

import dataclasses
from itertools import pairwise
from pathlib import Path

import pytest

from proxmox_swarm.lab.machines import MachineError, MachineSpec, NicSpec
from proxmox_swarm.lab.machines.spec import DriveSpec
from proxmox_swarm.lab.qemu.command_line import arguments

GUID = "a0d0535a-a827-4539-8c49-31576c99651b"
DISK = {"discard": "on", "iothread": "1", "ssd": "0"}
NODE = MachineSpec(
    vmid=9000,
    name="manager-1",
    volume=Path("/boot,volume"),
    image=Path("/image.raw"),
    nics=(NicSpec("vmbr0", None, "BC:24:11:00:10:04"),),
    config={
        "agent": "enabled=1,fstrim_cloned_disks=1,type=virtio", "balloon": "0", "bios": "seabios", "cores": "2",
        "cpu": "cputype=x86-64-v2-AES", "memory": "2048", "net0": "virtio=BC:24:11:00:10:04,bridge=vmbr0,firewall=0",
        "scsihw": "virtio-scsi-single", "serial0": "socket", "vmgenid": GUID,
    },
    drives={
        "ide2": DriveSpec({}, cloud_init=True),
        "ide3": DriveSpec({}),
        "scsi0": DriveSpec(DISK, Path("/boot,volume"), 1 << 30),
        "scsi1": DriveSpec({**DISK, "serial": "data-4600"}, Path("/data"), 1 << 30),
    },
)  # fmt: skip
#: The devices that qemu-server 9.2.6 gave a VM with that configuration.
DEVICES_OF_VERSION_9 = f"""
pci-bridge,id=pci.1,chassis_nr=1,bus=pci.0,addr=0x1e
pci-bridge,id=pci.2,chassis_nr=2,bus=pci.0,addr=0x1f
pci-bridge,id=pci.3,chassis_nr=3,bus=pci.0,addr=0x5
vmgenid,guid={GUID}
piix3-usb-uhci,id=uhci,bus=pci.0,addr=0x1.0x2
usb-tablet,id=tablet,bus=uhci.0,port=1
isa-serial,chardev=serial0
VGA,id=vga,bus=pci.0,addr=0x2
virtio-serial,id=qga0,bus=pci.0,addr=0x8
virtserialport,chardev=qga0,name=org.qemu.guest_agent.0
ide-cd,bus=ide.1,unit=0,drive=drive-ide2,id=ide2
ide-cd,bus=ide.1,unit=1,id=ide3
virtio-scsi-pci,id=virtioscsi0,bus=pci.3,addr=0x1,iothread=iothread-virtioscsi0
scsi-hd,bus=virtioscsi0.0,channel=0,scsi-id=0,lun=0,drive=drive-scsi0,id=scsi0,device_id=drive-scsi0,bootindex=100,write-cache=on
virtio-scsi-pci,id=virtioscsi1,bus=pci.3,addr=0x2,iothread=iothread-virtioscsi1
scsi-hd,bus=virtioscsi1.0,channel=0,scsi-id=0,lun=1,drive=drive-scsi1,id=scsi1,device_id=drive-scsi1,serial=data-4600,write-cache=on
virtio-net-pci,mac=BC:24:11:00:10:04,netdev=net0,bus=pci.0,addr=0x12,id=net0,rx_queue_size=1024,tx_queue_size=256,host_mtu=1500
"""


def values(option, spec=NODE, kvm=False):
    return [value for name, value in pairwise(arguments(spec, kvm=kvm)) if name == option]


def configured(**config):
    return dataclasses.replace(NODE, config={**NODE.config, **config})


def test_version_9_has_the_devices_that_qemu_server_gives():
    # Ignore two differences that the guest cannot see: an empty drive, and the write cache that -drive enables by default.
    devices = [device.replace("drive=drive-ide3,", "") for device in values("-device")]
    assert sorted(devices) == sorted(DEVICES_OF_VERSION_9.replace(",write-cache=on", "").split())


def test_version_8_4_sets_no_device_id_and_no_mtu():
    old = values("-device", dataclasses.replace(NODE, pve_version="8.4"))
    assert "scsi-hd,bus=virtioscsi1.0,channel=0,scsi-id=0,lun=1,drive=drive-scsi1,id=scsi1,serial=data-4600" in old
    assert not [device for device in old if "device_id" in device or "host_mtu" in device]


def test_the_declared_mtu_is_set_on_the_nic():
    assert values("-device", configured(net0="virtio=BC:24:11:00:10:04,mtu=1400"))[-1].endswith(",host_mtu=1400")


def test_kvm_uses_the_declared_cpus_and_emulation_half_of_the_host_cpus(monkeypatch):
    monkeypatch.setattr("os.cpu_count", lambda: 4)
    large = configured(cores="8", cpu="host")
    assert [values(option, large, kvm=True)[0].split(",")[0] for option in ("-accel", "-cpu", "-smp")] == [
        "kvm",
        "host",
        "8",
    ]
    assert [values(option, large)[0].split(",")[0] for option in ("-accel", "-cpu", "-smp")] == ["tcg", "max", "2"]


def test_an_emulated_cpu_with_aes_also_has_pclmulqdq():
    assert {"+aes", "+pclmulqdq"} <= set(values("-cpu")[0].split(","))
    assert "+pclmulqdq" not in values("-cpu", kvm=True)[0]


def test_without_the_agent_option_there_is_no_channel():
    assert not [device for device in values("-device", configured(agent="0")) if "qga0" in device]


def test_a_comma_in_a_path_is_escaped():
    assert any(drive.startswith("file=/boot,,volume/disk.qcow2,format=qcow2,") for drive in values("-drive"))


@pytest.mark.parametrize("config", [{"bios": "ovmf"}, {"machine": "q35"}, {"scsihw": "lsi"}])
def test_hardware_that_is_not_emulated_is_refused(config):
    with pytest.raises(MachineError, match="VM 9000"):
        arguments(configured(**config), kvm=False)
