"""``import``: inspect an existing swarm and print the settings that describe it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.host import files
from proxmox_swarm.host.first_boot import HOST_KEY
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.ssh.pinned import PREFERRED, pinned_key
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.import_settings import ImportedNode, InspectedNode, Machine, declare, lines, name_of
from proxmox_swarm.proxmox import adoption, ownership
from proxmox_swarm.proxmox.api.client import Client, Guest, open_client
from proxmox_swarm.proxmox.ownership import Inventory
from proxmox_swarm.runner.declared import require_in_file
from proxmox_swarm.runner.known_hosts import known_hosts_file
from proxmox_swarm.runner.stack_settings import file_errors, project_name
from proxmox_swarm.settings import read_stack_file
from proxmox_swarm.settings.includes import with_includes
from proxmox_swarm.settings.parse import Draft, parse
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.status.existing_swarm import FoundNode, read_swarm

REQUIRED_SECTIONS = ("proxmox", "networks", "access")
TIMEOUT = 15.0


def import_swarm(stack: str, project: Path, address: str, say: Callable[[str], None]) -> bool:
    """Print the settings for the swarm with a manager at ``address``. Return False if a problem must be fixed first.

    Only the sections ``proxmox``, ``networks`` and ``access`` of the stack file are read.

    Raises CommandError, ProxmoxError, OperationError.
    """
    draft = _draft(stack, project)
    if draft.proxmox is None or draft.access is None:
        raise AssertionError("checked by _draft")
    user = draft.access.user
    swarm = read_swarm(_pinned_target(address, address, user))
    client = open_client(draft.proxmox)
    guests = ownership.inventory(client)

    def inspect_node(node: FoundNode) -> InspectedNode:
        inspected = _inspect_host(node, user)
        guest = _find_vm(guests, node)
        if guest is None:
            return inspected
        return replace(inspected, machine=Machine(guest, guests.configs[guest.vm_id], client.addresses(guest)))

    inspected = map_parallel(inspect_node, swarm.nodes)
    found = [declare(node, draft.networks, draft.proxmox.hosts) for node in inspected]
    say(f"# swarm {swarm.cluster_id}, {counted(found, 'node')}. For Pulumi.{stack}.yaml, under config:")
    daemons = [node.daemon for node in inspected if not node.trouble]
    for line in lines(swarm, found, daemons, draft.networks, project_name(project)):
        say(line)
    notes = [(entry.name, note) for entry in found for note in _notes(client, guests, entry)]
    if notes:
        say(f"# Fix these problems before `{hints.up(stack)}`:")
    for name, note in notes:
        say(f"#   {name}: {note}")
    return not notes


def _draft(stack: str, project: Path) -> Draft:
    require_in_file(project, stack, f"Declare the nodes in the Pulumi program as {manual.page('import')} describes")
    file = project / f"Pulumi.{stack}.yaml"
    if not file.exists():
        raise CommandError(
            f"there is no {file.name} in {project}. Create it with the sections proxmox, networks and access"
        )
    name = project_name(project)
    with file_errors(file):
        raw = with_includes(read_stack_file(file, name), project=name, stack=stack, base=project)
    draft = parse(raw)
    problems = [problem for problem in draft.problems if problem.path[0] in REQUIRED_SECTIONS]
    if problems or not draft.networks:
        text = "\n".join(problem.line(name) for problem in problems)
        text += f"\n`import` is for VMs on Proxmox VE. For other hosts see {manual.page('hosts')}"
        raise CommandError(
            f"{file.name} must declare {', '.join(REQUIRED_SECTIONS)} before a swarm can be imported", text.strip()
        )
    return draft


def _pinned_target(name: str, address: str, user: str) -> Target:
    file = known_hosts_file()
    key = pinned_key(file, address)
    if key is None:
        raise CommandError(
            f"the host key of {name} ({address}) is not in {file}. Log in once with ssh, compare the key that it shows "
            "with the machine's own, then run this again"
        )
    return Target(name, address, user, key)


def _inspect_host(node: FoundNode, user: str) -> InspectedNode:
    try:
        target = _pinned_target(name_of(node), node.address, user)
        with connect(target, TIMEOUT) as ssh:
            public = (ssh.read_file(f"{HOST_KEY}.pub") or b"").decode()
            daemon = files.read_daemon((ssh.read_file(files.DAEMON) or b"").decode(errors="replace"))
    except (CommandError, OperationError) as error:
        return InspectedNode(node, trouble=str(error).partition("\n")[0])
    key = " ".join(public.split()[:2])
    if not key.startswith(PREFERRED):
        return InspectedNode(
            node, trouble=f"it has no host key of type ssh-ed25519 at {HOST_KEY}.pub (`ssh-keygen -A` creates one)"
        )
    return InspectedNode(node, host_key=key, daemon=daemon if isinstance(daemon, Mapping) else {})


def _find_vm(guests: Inventory, node: FoundNode) -> Guest | None:
    """Find a node's VM by address, else by name."""
    vms = [guest for guest in guests.guests if guest.kind == "qemu"]
    by_address = guests.by_address(node.address)
    return by_address or next((guest for guest in vms if guest.name.partition(".")[0] == name_of(node)), None)


def _notes(client: Client, guests: Inventory, entry: ImportedNode) -> list[str]:
    if entry.wanted is None:
        return list(entry.notes)
    guest = guests.by_id(entry.wanted.vm_id)
    if guest is None:
        return list(entry.notes)
    config = guests.configs[guest.vm_id]
    return [*entry.notes, *adoption.differences(client, entry.name, guest, config, entry.wanted)]
