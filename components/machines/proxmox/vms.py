"""The two kinds of ``Machine`` on Proxmox VE: a VM that the stack creates, and one that it imports."""

from __future__ import annotations

from abc import abstractmethod
from dataclasses import replace
from typing import Any, cast

import pulumi

from proxmox_swarm.components.machines.base import Capacity, Context, Lane, Machine, Resources
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.components.machines.proxmox.platform import ProxmoxPlatform, vm_address
from proxmox_swarm.components.virtual_machine import VirtualMachine, VirtualMachineArgs
from proxmox_swarm.providers.nodes.first_boot import FirstBoot
from proxmox_swarm.providers.nodes.node_data import guard_input
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node


class ProxmoxVm(Machine):
    """The base class of created and imported VMs."""

    node: Node

    @property
    def capacity(self) -> Capacity:
        """The VM's CPU cores and memory."""
        return Capacity(self.node.cpu, self.node.memory)

    @property
    def lane(self) -> Lane:
        """The lane of the VM's Proxmox VE host."""
        return Lane(self.node.host, self.settings.proxmox.parallel)

    @property
    def protected(self) -> bool:
        """The setting ``proxmox.protect``."""
        return self.settings.proxmox.protect

    @property
    def control(self) -> dict[str, Any]:
        """The API endpoints and the VM id."""
        return vm_address(self.settings, self.node)

    @property
    def hardware(self) -> dict[str, Any]:
        """The CPU cores and the memory."""
        return {"cpu": self.node.cpu, "memory": self.node.memory}

    @property
    def replace_trigger(self) -> dict[str, Any]:
        """The node's generation."""
        return {"generation": self.node.generation}

    @property
    def outputs(self) -> dict[str, Any]:
        """The host, VM ID, datastore and devices. An excluded node keeps the datastore and devices of the last ``up``."""
        node = self.node
        datastore, devices = node.datastore, node.devices
        if node.name in self._context.excluded_nodes:
            datastore, devices = self._last_datastore or datastore, self._context.devices.get(node.name, {})
        return {
            "host": node.host,
            "vmId": node.vm_id,
            "datastore": datastore,
            **({"devices": devices} if devices else {}),
        }

    def attach(self, context: Context) -> None:
        """Declare the provider and the images, unless another VM has declared them."""
        if "proxmox" not in context.platforms:
            context.platforms["proxmox"] = ProxmoxPlatform(self.settings, context.endpoint, context.parent)
        self._platform = cast(ProxmoxPlatform, context.platforms["proxmox"])
        self._context = context
        last = context.datastores
        self._last_datastore = None if last is None else last.get(self.node.name, self.node.datastore)

    def declare(self, after: Resources, first: Resources = ()) -> None:
        """Declare the ``VirtualMachine``."""
        name, data = self.node.name, self.node.data
        args = replace(self._args(after, first), protection=self._context.protection)
        vm = VirtualMachine(name, args, pulumi.ResourceOptions(parent=self._context.parent))
        self.id, self.parent, self.resource = vm.machine, vm, vm.vm
        self._platform.ha[name] = vm.ha
        if data:
            # "volumes" tells HostState that Docker's volumes are on the disk; older states lack it.
            disk = {"serial": data.serial, "mount": data.mount, "size": data.size}
            self.data_disk = {**disk, "place": vm.data_disk, "volumes": True}

    @abstractmethod
    def _args(self, after: Resources, first: Resources) -> VirtualMachineArgs: ...


class ImportedVm(ProxmoxVm):
    """A VM that existed before the stack. Only its CPU and memory are managed."""

    def check(self) -> None:
        """Refuse ``os.firewall.proxmox``. Its rules would filter nothing, because imported network cards stay unchanged."""
        firewall = self.settings.os.firewall
        if firewall is not None and firewall.proxmox:
            imported = [node.name for node in self.settings.vms.values() if node.adopted]
            raise pulumi.RunError(
                f"os.firewall.proxmox cannot be enabled: the network cards of imported VMs ({', '.join(imported)}) are not "
                "managed. Rebuild each imported VM with `generation: 2`, or remove os.firewall.proxmox"
            )

    def attach(self, context: Context) -> None:
        """Take the host key from the settings."""
        super().attach(context)
        self.host_key = str(self.node.host_key)

    def _args(self, after: Resources, first: Resources) -> VirtualMachineArgs:
        return VirtualMachineArgs(
            self.settings, self.node, None, self._platform.provider, None, after, prerequisites=first
        )


class CreatedVm(ProxmoxVm):
    """A VM that the stack creates from the cloud image."""

    adopted = False

    @property
    def hardware(self) -> dict[str, Any]:
        """The CPU, memory, boot disk size, gateways, MTUs and PCI devices."""
        node = self.node
        # The default is omitted, so that a state from before this setting existed shows no change.
        default = schema.Node.model_fields["cpu_type"].default
        return {
            **super().hardware,
            **({} if node.cpu_type == default else {"cpu_type": node.cpu_type}),
            **({"pci": list(node.pci)} if node.pci else {}),
            "boot": node.boot,
            "gateways": [nic.gateway or "" for nic in node.nics],
            "mtus": [nic.mtu or 0 for nic in node.nics],
        }

    @property
    def replace_trigger(self) -> dict[str, Any]:
        """The generation, the image, the VM's location and addresses, and its first-boot file."""
        proxmox, node = self.settings.proxmox, self.node
        return {
            **super().replace_trigger,
            "image": proxmox.image.sha512[:12],
            "host": node.host,
            "vm_id": node.vm_id,
            "datastore": node.datastore,
            "snippets": proxmox.hosts[node.host].snippets,
            "nics": [f"{nic.address}/{nic.prefix}@{nic.vlan}" for nic in node.nics],
            "mac_seed": proxmox.mac_seed or None,
            "data_disk": node.data is not None,
            "first_boot": self._first_boot.digest,
        }

    def attach(self, context: Context) -> None:
        """Declare the first-boot file's content, which includes a new host key."""
        super().attach(context)
        node, access = self.node, self.settings.access
        # A node with a host key in the settings was imported, and is now being rebuilt.
        former = {"node": node.name, "address": node.address, "user": access.user, "host_key": node.host_key or ""}
        self._first_boot = FirstBoot(
            node.name,
            node=node.name,
            user=access.user,
            keys=list(access.keys),
            generation=node.generation,
            daemon=self.settings.docker.daemon_json,
            former=former if node.host_key else None,
            data_guard=guard_input(self.settings, examined=node.name in context.data_examined),
            opts=pulumi.ResourceOptions(parent=context.parent),
        )
        self.host_key, self.first_keys = self._first_boot.host_public_key, self._first_boot.keys

    def firewall(self, after: Resources) -> Resources:
        """Declare the VM's firewall in Proxmox VE, if ``os.firewall.proxmox`` is set."""
        declared = self.settings.os.firewall
        if declared is None or not declared.proxmox:
            return []
        from proxmox_swarm.components.machines.proxmox import firewall

        opts = pulumi.ResourceOptions(
            parent=self._context.parent, depends_on=list(after), deleted_with=self.resource, delete_before_replace=True
        )
        return [firewall.make(self.settings, declared, self.node, self.id, opts)]

    def _args(self, after: Resources, first: Resources) -> VirtualMachineArgs:
        node, context = self.node, self._context
        return VirtualMachineArgs(
            settings=self.settings,
            node=node,
            first_boot=self._first_boot,
            provider=self._platform.provider,
            image=self._platform.images.on(node.host),
            after=after,
            prerequisites=first,
            same_datastore=self._last_datastore == node.datastore,
            rekeyed=node.name in context.rekeyed,
            file_ending=context.file_endings.get(node.name, rebuild.ENDING),
            file_stem=context.file_stems.get(node.name),
            had_devices=context.devices.get(node.name, ()),
        )
