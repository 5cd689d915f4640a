"""``VirtualMachine``: the Proxmox VE resources of one node."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pulumi
import pulumi_proxmoxve as pve

from proxmox_swarm.components.base.attributes import VmOutputs, set_for_vm
from proxmox_swarm.components.base.former_names import former_field
from proxmox_swarm.components.machines.proxmox import high_availability, rebuild
from proxmox_swarm.components.machines.proxmox.imported_vm import import_vm
from proxmox_swarm.providers.nodes.claim import Claim
from proxmox_swarm.providers.nodes.first_boot import FirstBoot
from proxmox_swarm.proxmox.drives import BOOT_DISK, DATA_DISK
from proxmox_swarm.settings.derive import keys_file_name
from proxmox_swarm.settings.model import DataDisk, Node, Settings
from proxmox_swarm.state import Kind, protection
from proxmox_swarm.state.rebuilds import ENDING

#: The options that users set in Proxmox VE, as pulumi-proxmoxve names them. Changes to them are ignored: the API token
#: is not allowed to remove some of them, so every run would fail.
MANUAL_OPTIONS = (
    "audioDevice",
    "cpu.affinity",
    "cpu.limit",
    "cpu.units",
    "description",  # the claim keeps its marker there; users may add notes
    "hookScriptFileId",
    "hostpcis",  # unless it is declared
    "protection",
    "rngs",
    "startup",  # unless it is declared
    "tags",  # the claim keeps the stack's tag
    "usbs",  # unless it is declared
    "vga",
    "virtiofs",
    "watchdog",
)
#: The former name of ``MANUAL_OPTIONS``.
BY_HAND = MANUAL_OPTIONS
#: A refresh records the host that a VM was migrated to, and the provider would replace the VM to bring it back. The
#: declared host is part of the replacement trigger instead.
HOST = "nodeName"
#: The datastores of a VM's own disks: its boot disk and its cloud-init drive.
OWN_DISKS = ("disks[0].datastoreId", "initialization.datastoreId")
#: The provider's default is the host's physical drive, which needs an extra privilege and is tried first at boot.
NO_CDROM = {"file_id": "none"}
#: Whether a delete also searches all storages for disks with the VM's id. Proxmox VE does that after it has freed the VM's
#: disks, and fails at the first storage that is offline, which leaves a VM without disks.
UNREFERENCED_DISKS = False


@former_field("first", now="prerequisites")
@dataclass(frozen=True)
class VirtualMachineArgs:
    """The arguments of :class:`VirtualMachine`."""

    #: The validated settings of the Pulumi stack.
    settings: Settings
    #: The settings of the node that runs on the VM.
    node: Node
    #: The resource with the host key and the cloud-init user-data. None for an imported VM.
    first_boot: FirstBoot | None
    #: The Proxmox VE provider.
    provider: pve.Provider
    #: The cloud image on the node's Proxmox VE host. None for an imported VM.
    image: pve.download.File | None
    #: The resources that the VM waits for: other VMs in the first ``up``, and members in later runs.
    after: Sequence[pulumi.Resource]
    #: Whether the declared datastore is the same as in the last ``up``. If so, manually moved disks stay where they are.
    same_datastore: bool = False
    #: The resources that all children wait for, including the first-boot file. Its former name is ``first``.
    prerequisites: Sequence[pulumi.Resource] = ()
    #: Whether the SSH keys have changed since the first-boot file was rendered.
    rekeyed: bool = False
    #: The suffix of the first-boot file's name.
    file_ending: str = ENDING
    #: The node name in the first-boot file's name. The default is the node's current name.
    file_stem: str | None = None
    #: The kinds of devices that the last ``up`` declared. They are detached when the settings no longer have them.
    had_devices: Collection[str] = ()
    #: The protection to record for each node, where None means unknown. The default is ``proxmox.protect``.
    protection: Mapping[str, bool | None] = field(default_factory=dict)


class VirtualMachine(pulumi.ComponentResource, VmOutputs):
    """A node's VM, with its ``Claim``, its first-boot file, and a data disk that survives rebuilds.

    A new image, VM ID, address, host, datastore or ``generation`` replaces the VM, and so does the removal of its data
    disk. Only a higher ``generation`` replaces an imported VM. ``SwarmCluster`` creates this component for each VM, and
    exposes them as ``virtual_machines``. Its outputs are ``vm_id``, ``host``, ``address``, ``addresses`` and ``host_key``.

    Args:
        name: The Pulumi name of the component.
        args: The node's settings, and the resources that the VM depends on.
        opts: The Pulumi resource options.
    """

    #: The VM's ID. In a preview it is unknown exactly when the VM is replaced.
    machine: pulumi.Output[str]
    #: The data disk's location, as text. It is an output of the holder VM, so that before Pulumi replaces that VM it
    #: checks ``HostState`` with this input unknown. ``HostState`` then refuses the change.
    data_disk: pulumi.Output[str] | None = None
    #: The VM's HA resource, or None if the VM is not under HA.
    ha: pve.Haresource | None = None

    def __init__(self, name: str, args: VirtualMachineArgs, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__(Kind.VIRTUAL_MACHINE, name, None, opts)
        node = args.node
        claim = self._claim(name, args)
        self._holders: dict[str, pve.VmLegacy] = {}
        if args.first_boot is None or args.image is None:
            self.vm = import_vm(name, node, claim, args.provider, self, args.after)
        else:
            self.vm = self._create(name, args, claim, args.first_boot, args.image)
        if node.ha:
            machines = {name: self.vm, **self._holders}
            self.ha = high_availability.register(args.settings, node, node.ha, machines, args.provider, self)
        self.machine = self.vm.id
        set_for_vm(self, node, args.first_boot.host_public_key if args.first_boot else node.host_key or "", [self.vm])
        protected = args.protection.get(node.name, args.settings.proxmox.protect)
        self.register_outputs({"machine": self.machine, protection.OUTPUT: protected})

    def _claim(self, name: str, args: VirtualMachineArgs) -> Claim:
        settings, node = args.settings, args.node
        return Claim(
            name,
            node=node.name,
            vm_ids=[node.vm_id, *([node.data.holder_id] if node.data else [])],
            addresses=[nic.address for nic in node.nics],
            endpoints=list(settings.proxmox.endpoints),
            insecure=settings.proxmox.insecure,
            tag=settings.marker,
            adopted=_expected_hardware(settings, node) if node.adopted else None,
            rebuilt=node.generation > 1,
            discard=list(node.discard),
            data_size=node.data.size if node.data else None,
            startup=node.startup is not None,
            purge=node.purged_on_rebuild,
            devices=[f"{kind}/{name}" for kind, names in node.devices.items() for name in names] or None,
            # The claim is never replaced, so protecting it blocks destroy and removal, and still allows a rebuild.
            opts=pulumi.ResourceOptions(
                parent=self, depends_on=list(args.prerequisites), protect=settings.proxmox.protect or None
            ),
        )

    def _create(
        self, name: str, args: VirtualMachineArgs, claim: Claim, first_boot: FirstBoot, image: pve.download.File
    ) -> pve.VmLegacy:
        settings, node = args.settings, args.node
        stem = args.file_stem or node.name
        file_name = pulumi.Output.concat(f"{settings.marker}-{stem}-", first_boot.digest, args.file_ending)
        snippet = pve.FileLegacy(
            name,
            content_type="snippets",
            datastore_id=settings.proxmox.hosts[node.host].snippets,
            node_name=node.host,
            source_raw={"data": first_boot.user_data, "file_name": file_name},
            opts=pulumi.ResourceOptions(parent=self, provider=args.provider, depends_on=[claim]),
        )
        before = [claim, *args.after]
        filtered = settings.os.firewall is not None and settings.os.firewall.proxmox
        if filtered:
            from proxmox_swarm.components.machines.proxmox import firewall

            before.append(firewall.peer(settings, node, pulumi.ResourceOptions(parent=self, depends_on=[claim])))
        rekeyed = [self._rekey(args, first_boot, snippet, file_name)] if args.rekeyed else []
        disks = [_boot_disk(node, image.id)]
        if node.data:
            holder = self._holder(name, args, node.data, claim.marker, before)
            self._holders[node.data.holder_name] = holder
            disks.append(_attached_data_disk(node.data, holder))
            place = f"{node.data.datastore} on {node.host}, VM {node.data.holder_id}"
            self.data_disk = holder.urn.apply(lambda _: place)
        devices = {*node.devices, *args.had_devices}
        managed = {"startup": node.startup is not None, "hostpcis": "pci" in devices, "usbs": "usb" in devices}
        return pve.VmLegacy(
            name,
            name=node.name,
            description=_notes(settings, claim.marker),
            node_name=node.host,
            vm_id=node.vm_id,
            tags=[settings.marker],
            pool_id=settings.proxmox.resource_pool,
            on_boot=True,
            startup=_startup(node),
            started=True,
            stop_on_destroy=True,
            purge_on_destroy=node.purged_on_rebuild,
            delete_unreferenced_disks_on_destroy=UNREFERENCED_DISKS,
            reboot_after_update=False,  # The provider would restart all VMs at once. Member does it in rolling order.
            scsi_hardware="virtio-scsi-single",
            # The first SSH login waits for the boot. The provider's own wait would block the lane in the meantime.
            agent={"enabled": True, "trim": True, "wait_for_ip": {"disabled": True}},
            cpu={"cores": node.cpu, "type": node.cpu_type},
            memory={"dedicated": round(node.memory * 1024)},
            operating_system={"type": "l26"},
            serial_devices=[{}],
            # By default the provider turns `rombar` off, whereas Proxmox VE turns it on.
            hostpcis=[{"device": f"hostpci{n}", "mapping": name, "rombar": True} for n, name in enumerate(node.pci)]
            or None,
            usbs=[{"mapping": name} for name in node.usb] or None,
            boot_orders=[BOOT_DISK],
            cdrom=NO_CDROM,
            disks=disks,
            network_devices=[
                {
                    "bridge": nic.bridge,
                    "vlan_id": nic.vlan,
                    "mac_address": nic.mac,
                    "mtu": nic.mtu,
                    "firewall": filtered or None,
                }
                for nic in node.nics
            ],
            initialization={
                "datastore_id": node.datastore,
                "user_data_file_id": snippet.id,
                "dns": _dns(settings),
                "ip_configs": [
                    {"ipv4": {"address": f"{nic.address}/{nic.prefix}", "gateway": nic.gateway}} for nic in node.nics
                ],
            },
            opts=pulumi.ResourceOptions(
                parent=self,
                provider=args.provider,
                depends_on=[image, *before, *rekeyed],
                delete_before_replace=True,
                replacement_trigger=rebuild.trigger(settings, node),
                # Proxmox VE would detach a disk from a running VM, and the provider would stop a VM to move its disk. A
                # rebuild drains the node first.
                replace_on_changes=["disks[0].datastoreId", *([] if node.data else ["disks[1]"])],
                ignore_changes=[
                    HOST,
                    *(option for option in MANUAL_OPTIONS if not managed.get(option)),
                    # For the first boot only; HostState applies later changes. A change here would give cloud-init a new
                    # instance id, so it would run again at the next start.
                    "initialization.dns",
                    *(OWN_DISKS if args.same_datastore else ()),  # a rebuild uses the declared datastore
                    *(f"disks[{index}].speed" for index in range(len(disks))),  # pulumi-proxmoxve issue 664
                    *(
                        ["disks[1].size"] if node.data else []
                    ),  # The disk is resized through its holder VM. The provider refuses to resize it here.
                ],
            ),
        )

    def _rekey(
        self, args: VirtualMachineArgs, first_boot: FirstBoot, snippet: pve.FileLegacy, file_name: pulumi.Output[str]
    ) -> pve.FileLegacy:
        """Overwrite the first-boot file with the declared SSH keys, for every later run of cloud-init and every rebuild.

        A change of ``snippet`` itself would replace the VM. ``snippet`` still owns the file, and deletes it.
        """
        from proxmox_swarm.host.first_boot import with_keys

        settings, node = args.settings, args.node
        data = first_boot.user_data.apply(lambda text: with_keys(text, settings.access.keys))
        return pve.FileLegacy(
            keys_file_name(node.name),
            content_type="snippets",
            datastore_id=settings.proxmox.hosts[node.host].snippets,
            node_name=node.host,
            overwrite=True,
            source_raw={"data": data, "file_name": file_name},
            opts=pulumi.ResourceOptions(
                parent=self, provider=args.provider, depends_on=[snippet], retain_on_delete=True
            ),
        )

    def _holder(
        self,
        name: str,
        args: VirtualMachineArgs,
        data: DataDisk,
        marker: pulumi.Output[str],
        before: Sequence[pulumi.Resource],
    ) -> pve.VmLegacy:
        """Declare the holder VM, which owns the data disk and never starts. Proxmox VE deletes a disk with its owner."""
        settings, node = args.settings, args.node
        return pve.VmLegacy(
            data.holder_name,
            name=data.holder_name,
            description=_notes(settings, marker),
            node_name=node.host,
            vm_id=data.holder_id,
            tags=[settings.marker],
            pool_id=settings.proxmox.resource_pool,
            on_boot=False,
            started=False,
            delete_unreferenced_disks_on_destroy=UNREFERENCED_DISKS,
            scsi_hardware="virtio-scsi-single",
            cpu={"cores": 1},
            memory={"dedicated": 64},
            operating_system={"type": "l26"},
            cdrom=NO_CDROM,
            disks=[
                {
                    "interface": BOOT_DISK,
                    "datastore_id": data.datastore,
                    "size": data.size,
                    "discard": "on",
                    # The node's backup includes the disk. A backup of this VM would read it again while it is in use.
                    "backup": False,
                }
            ],
            opts=pulumi.ResourceOptions(
                parent=self,
                provider=args.provider,
                depends_on=list(before),
                protect=settings.proxmox.protect or None,
                delete_before_replace=True,
                # The provider sees a stopped VM, so it would move the disk while the node writes to it. As a replacement,
                # the change is refused instead: see `VirtualMachine.data_disk`.
                replace_on_changes=["disks[0].datastoreId"],
                replacement_trigger=f"on host {node.host} only",
                # An existing disk keeps its backup flag: a backup job may cover this VM and not the node.
                ignore_changes=[HOST, *MANUAL_OPTIONS, "disks[0].speed", "disks[0].backup"],
            ),
        )


def _notes(settings: Settings, marker: pulumi.Output[str]) -> pulumi.Output[str]:
    """Return the VM's description. It is a single line, because all other lines belong to the user."""
    if settings.proxmox.link is None:
        return marker
    link = settings.proxmox.link.replace(">", "%3E")  # notes are Markdown
    return pulumi.Output.concat(marker, f" <{link}>")


def _expected_hardware(settings: Settings, node: Node) -> dict[str, Any]:
    """Return the hardware that the ``Claim`` compares a VM with before the import."""
    return {
        "cpu": node.cpu,
        "memory": round(node.memory * 1024),
        "tag": settings.marker,
        "nics": [
            {
                "bridge": nic.bridge,
                "vlan": nic.vlan,
                "address": nic.address,
                "mac": nic.mac if nic.declared_mac else None,
            }
            for nic in node.nics
        ],
    }


def _dns(settings: Settings) -> dict[str, Any] | None:
    """Return the VM's DNS settings. Without them, the guest gets its host's name servers, which it may not reach."""
    dns = settings.os.dns
    if dns is None:
        return None
    search = {"domain": " ".join(dns.search)} if dns.search else {}
    return {"servers": [str(server) for server in dns.servers], **search}


def _startup(node: Node) -> dict[str, Any] | None:
    if node.startup is None:
        return None
    given = {"order": node.startup.order, "up_delay": node.startup.up, "down_delay": node.startup.down}
    # -1 is the provider's "not set". An omitted delay would keep its last value (measured).
    return {key: -1 if value is None else value for key, value in given.items()}


def _boot_disk(node: Node, image_id: pulumi.Input[str]) -> dict[str, Any]:
    return {
        "interface": BOOT_DISK,
        "datastore_id": node.datastore,
        "import_from": image_id,
        "size": node.boot,
        "discard": "on",
        "iothread": True,
    }


def _attached_data_disk(data: DataDisk, holder: pve.VmLegacy) -> dict[str, Any]:
    return {
        "interface": DATA_DISK,
        "datastore_id": data.datastore,
        "path_in_datastore": holder.disks.apply(lambda disks: disks[0]["path_in_datastore"]),
        "file_format": holder.disks.apply(lambda disks: disks[0]["file_format"]),
        "size": data.size,
        "serial": data.serial,
        "discard": "on",
        "iothread": True,
    }
