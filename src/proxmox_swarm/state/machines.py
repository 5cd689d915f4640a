"""Views of the recorded resources that make up a node's machine."""

from __future__ import annotations

import re
from typing import NamedTuple

from proxmox_swarm.host.target import Target
from proxmox_swarm.state.resource import Json, Resource


class Build(NamedTuple):
    """The generation that a VM was built for, and the Proxmox VE host that it was built on."""

    generation: int
    host: str

    @classmethod
    def of(cls, trigger: str) -> Build | None:
        """Return the build that a VM's replacement trigger names, or None for the trigger of an imported VM."""
        found = re.search(r" generation (\d+) host (\S+) ", trigger)
        return cls(int(found[1]), found[2]) if found else None


class RecordedVm(Resource):
    """A node's VM, or the holder VM that owns its data disk."""

    @property
    def vm_id(self) -> int:
        """The VM ID, or 0 if none is recorded."""
        return int(self.inputs.get("vmId") or self.outputs.get("vmId") or 0)

    @property
    def is_node(self) -> bool:
        """Whether the VM runs a node, unlike a holder VM. Known only in an exported state."""
        return self.name == self.node

    @property
    def current_host(self) -> str:
        """The Proxmox VE host on which the provider last found the VM."""
        return str(self.outputs.get("nodeName") or "")

    @property
    def stopped(self) -> bool:
        """Whether the provider last found the VM powered off."""
        return self.outputs.get("started") is False

    @property
    def build(self) -> Build | None:
        """The generation and host that the VM was built for. None for an imported VM, and in a program."""
        return Build.of(self.trigger)

    @property
    def first_boot_file(self) -> str:
        """The ID of the first-boot file that the VM uses, or "" if it uses none."""
        return str((self.outputs.get("initialization") or {}).get("userDataFileId") or "")

    @property
    def image(self) -> str:
        """The file that the boot disk was imported from, or "" if none is recorded."""
        return str(((self.outputs.get("disks") or [None])[0] or {}).get("importFrom") or "")

    @property
    def addresses(self) -> list[str]:
        """The IPv4 address of each network interface, with its prefix length."""
        entries = (self.outputs.get("initialization") or {}).get("ipConfigs") or ()
        return [str((entry.get("ipv4") or {}).get("address")) for entry in entries]

    @property
    def macs(self) -> list[str]:
        """The MAC address of each network interface, in upper case."""
        return [str(device.get("macAddress")).upper() for device in self.outputs.get("networkDevices") or ()]

    @property
    def usb_mappings(self) -> list[str | None]:
        """The resource mapping of each USB device, or None for a device without one."""
        return [device.get("mapping") for device in self.outputs.get("usbs") or ()]

    @property
    def volumes(self) -> list[str]:
        """The volume ID of each disk, as ``DATASTORE:NAME``."""
        entries = filter(None, self.outputs.get("disks") or ())
        return [f"{entry.get('datastoreId')}:{entry.get('pathInDatastore')}" for entry in entries]

    @property
    def disks(self) -> list[Disk]:
        """The disks, with the boot disk first. The provider blanks the entry of a slot that it found empty."""
        entries = (entry or {} for entry in self.outputs.get("disks") or ())
        return [Disk(entry.get("interface") or "", entry.get("datastoreId") or "") for entry in entries]


class Disk(NamedTuple):
    """A VM's disk. ``slot`` is a name such as ``scsi1``."""

    slot: str
    datastore: str


class RecordedSnippet(Resource):
    """A file that a VM reads when it boots."""

    @property
    def datastore(self) -> str:
        """The datastore that has the file."""
        return str(self.outputs["datastoreId"])


class RecordedClaim(Resource):
    """The VM IDs and addresses that a node has reserved."""

    @property
    def vm_ids(self) -> list[int]:
        """The ID of the node's VM, followed by that of its holder VM, if any."""
        return [int(vm_id) for vm_id in self.outputs.get("vm_ids") or ()]

    @property
    def addresses(self) -> list[str]:
        """The address of each network interface."""
        return list(self.outputs.get("addresses") or ())

    @property
    def claim_id(self) -> str:
        """The ID that marks the VMs as this stack's, or "" if none is recorded."""
        return str(self.outputs.get("claim") or "")

    @property
    def tag(self) -> str:
        """The tag of the VMs, or "" if none is recorded. The claim stores it only if it is not PROJECT-STACK."""
        project, stack = self.outputs.get("project"), self.outputs.get("stack")
        return str(self.outputs.get("tag") or (f"{project}-{stack}".lower() if project and stack else ""))


class RecordedFirstBoot(Resource):
    """The user-data of a node's VM."""

    @property
    def generation(self) -> int:
        """The generation that the user-data was rendered for."""
        return int(self.outputs["generation"])

    @property
    def digest(self) -> str:
        """The digest of the user-data, which is part of the first-boot file's name."""
        return str(self.outputs["digest"])

    @property
    def keys(self) -> list[str]:
        """The public SSH keys that the user-data authorizes."""
        return list(self.outputs.get("keys") or ())

    @property
    def host_key(self) -> str:
        """The public SSH host key that the VM boots with."""
        return str(self.outputs["host_public_key"])


class OnNode(Resource):
    """A resource whose provider logs in to one node."""

    @property
    def login(self) -> Target:
        """The recorded address, user and host key. A DNS name is not resolved."""
        return Target.of(self._declared)

    @property
    def target(self) -> Target | None:
        """The login, or None if it cannot be used because no host key is known."""
        return self.login if self._declared.get("host_key") else None


class DataDisk(NamedTuple):
    """A node's data disk. ``place`` names its datastore, Proxmox VE host and holder VM."""

    mount: str
    serial: str
    place: str


class RecordedHost(OnNode):
    """A ``HostState``: the operating system and Docker Engine of a node that has booted."""

    @property
    def data_disk(self) -> DataDisk | None:
        """The mounted data disk, if any."""
        disk = self._declared.get("disk")
        return DataDisk(*(disk.get(key) or "" for key in DataDisk._fields)) if disk else None

    @property
    def data_size(self) -> int | None:
        """The size of the data disk in GiB, if there is one."""
        return (self._declared.get("disk") or {}).get("size")

    @property
    def machine_deleted(self) -> bool:
        """Whether the last refresh found that the machine does not exist any more."""
        return bool(self.outputs.get("deleted"))

    @property
    def declared_daemon(self) -> Json:
        """The keys of daemon.json that the last `up` declared."""
        return (self.outputs.get("declared") or {}).get("daemon") or {}

    @property
    def daemon(self) -> Json:
        """The configuration of dockerd."""
        return (self.outputs.get("wanted") or {}).get("daemon") or {}

    @property
    def docker_version(self) -> str | None:
        """The Docker Engine version that the last `up` declared, if any."""
        return self.outputs.get("docker")
