"""Find the rebuilds that failed and are no longer requested. The program refuses them, and the command rolls them back.

A failed rebuild leaves the VM's first-boot file pending deletion. A return to the old settings would upload that file
again, and then delete it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state.machines import RecordedFirstBoot, RecordedSnippet, RecordedVm
from proxmox_swarm.state.model import State
from proxmox_swarm.state.urn import Kind

#: The two suffixes of a first-boot file's name.
ENDING, OTHER_ENDING = ".yaml", "-b.yaml"


@dataclass(frozen=True)
class Rebuild:
    """The resources that a rebuild replaces. ``files`` has the first-boot file, and any that await deletion."""

    vm: RecordedVm
    first_boot: RecordedFirstBoot
    files: list[RecordedSnippet]
    #: The Proxmox VE host that the VM was built on, or None if it is unknown.
    host: str | None

    @property
    def node(self) -> str:
        """The node's name."""
        return self.vm.name

    @property
    def newest_file(self) -> RecordedSnippet:
        """The file that the last run declared."""
        return next((file for file in self.files if not file.pending_deletion), self.files[0])

    @property
    def used_file(self) -> RecordedSnippet | None:
        """The file that the VM boots with, or None if the state lacks it. A program sees no file that awaits deletion."""
        return next((f for f in self.files if f.id == self.vm.first_boot_file and self.host in (None, f.host)), None)

    @property
    def unfinished(self) -> bool:
        """Whether the VM has not received the newest user-data and file, or an old file still awaits deletion."""
        return (
            self.used_file is None
            or any(file.pending_deletion for file in self.files)
            or not boots_with(self.vm, self.first_boot)
        )


def abandoned(settings: Settings, state: State) -> list[Rebuild]:
    """Return the unfinished rebuilds of the nodes whose settings have changed since."""
    first_boots, last_nodes = state.first_boots, state.outputs.nodes
    files: dict[str, list[RecordedSnippet]] = {}
    for file in state.all(RecordedSnippet):
        if file.in_cluster and file.urn.child_of(Kind.VIRTUAL_MACHINE):
            files.setdefault(file.name, []).append(file)
    found = []
    for vm in state.own_vms:
        node, first_boot, last = settings.vms.get(vm.name), first_boots.get(vm.name), last_nodes.get(vm.name)
        if node is None or first_boot is None or vm.name not in files or not vm.first_boot_file:
            continue
        built = vm.build or last  # a program cannot read the trigger that names the build
        rebuild = Rebuild(vm, first_boot, files[vm.name], built.host if built else None)
        if rebuild.unfinished and needs_other_file(settings, node, first_boot, rebuild.newest_file):
            found.append(rebuild)
    return found


def boots_with(vm: RecordedVm, first_boot: RecordedFirstBoot) -> bool:
    """Return whether a VM's first-boot file has this user-data."""
    return digest_in(vm.first_boot_file) == first_boot.digest


def digest_in(file_id: str) -> str | None:
    """Return the user-data digest in the name of a first-boot file, or None if the name has no digest."""
    found = re.search(rf"-([0-9a-f]{{12}})(?:{re.escape(ENDING)}|{re.escape(OTHER_ENDING)})$", file_id)
    return found[1] if found else None


def needs_other_file(settings: Settings, node: Node, first_boot: RecordedFirstBoot, snippet: RecordedSnippet) -> bool:
    """Return whether the settings require a different first-boot file than the recorded file."""
    recorded = (first_boot.generation, snippet.host, snippet.datastore)
    return recorded != (node.generation, node.host, settings.proxmox.hosts[node.host].snippets)
