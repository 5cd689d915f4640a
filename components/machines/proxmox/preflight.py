"""The checks of ``planning.checks`` that concern VMs."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

import pulumi.runtime

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.machines.proxmox import identities, rebuild
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.proxmox.endpoint import has_credentials
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State, protection, rebuilds


def names_and_hosts(settings: Settings, recorded: State, excluded: Collection[str], endpoint: str) -> list[Finding]:
    """Return the problems of the VMs' names, generations, hosts and disks. Without credentials, the API is not asked."""
    problems = names_and_generations(settings, recorded, excluded)
    if problems or not has_credentials() or current_run.is_unit_test():
        return problems
    if not (settings.vms or recorded.vms):  # The credentials belong to another stack.
        return []
    from proxmox_swarm.components.machines.proxmox import host_checks  # loads the HTTP libraries

    return host_checks.examine(settings, recorded, excluded, endpoint, preview=pulumi.runtime.is_dry_run())


def names_and_generations(settings: Settings, recorded: State, excluded: Collection[str]) -> list[Finding]:
    """Return the problems of the VMs' names and generations."""
    # A renamed node looks like a removed node and a new node, so that problem is reported alone.
    return list(_renamed_nodes(settings, recorded)) or list(_lowered_generations(settings, recorded, excluded))


def _lowered_generations(settings: Settings, recorded: State, excluded: Collection[str]) -> Iterator[Finding]:
    """Yield a problem for each generation below that of the existing VM, as in a reverted commit or an old checkout."""
    for name, node in settings.vms.items():
        built = rebuild.built_generation(name, recorded)
        if built is not None and node.generation < built and name not in excluded:
            yield Finding.refusal(
                f"{name} is declared with generation {node.generation}, but its VM has generation {built}. A lower "
                f"number cannot bring back an earlier VM, and would delete this one. Set `generation: {built}` for {name}"
            )


def _renamed_nodes(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem for each renamed node. A rename edits the state, which a program cannot do."""
    claims = recorded.claims
    renames = identities.renames(settings, claims)
    for old, new in renames.items():
        yield Finding.refusal(
            f"{new} is still named {old} in the Pulumi state, and Pulumi would replace its VM. Run "
            f"`proxmox-swarm up --stack {settings.stack}`, which renames the node and keeps its VM and data"
        )
    if not renames:
        yield from map(Finding.refusal, identities.conflicts(settings, claims, recorded.vms))


def moved_data_disks(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem for each data disk whose declared location has changed. Pulumi would replace its holder VM."""
    hosts, vms = recorded.hosts, recorded.vms
    for name, node in settings.vms.items():
        place = mounted.place if name in hosts and (mounted := hosts[name].data_disk) else ""
        found = re.fullmatch(r"(\S+) on (\S+), VM (\d+)", place)
        if node.data is None or found is None or (holder := vms.get(node.data.holder_name)) is None:
            continue
        datastores = {found[1], *(disk.datastore for disk in holder.disks)}
        if (found[2], int(found[3])) != (node.host, node.data.holder_id) or node.data.datastore not in datastores:
            yield Finding.refusal(
                f"the data disk of {name} in {place} cannot be moved, and all data on it would be lost. Restore host, "
                "dataDatastore and dataId. To discard the disk, run `up` with `data: 0`, then declare the new disk"
            )


def protected(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem for each protected VM or data disk that the run would delete.

    Pulumi refuses such a deletion only at the end of the run, after it has rebuilt or drained the node.
    """
    reason = (
        "they are protected (proxmox.protect)"
        if settings.proxmox.protect
        else "they may still be protected (`proxmox.protect: false` applies only after an `up` that declares them)"
    )
    for target, name in protection.removals(settings, recorded).items():
        if target == name:
            subject = f"{name} is no longer in the settings: its VM, its data disk and all its volumes"
        else:
            subject = f"{name} no longer has `data`: its data disk and all volumes on the disk"
        yield Finding.refusal(
            f"{subject} would be deleted, but {reason}. "
            f"To delete them, run `proxmox-swarm up --stack {settings.stack} --remove {target}`"
        )


def abandoned_rebuilds(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem for each node whose settings changed after a failed rebuild.

    A failed rebuild leaves the VM's first-boot file pending deletion. A return to the old settings would upload that
    file again, and then delete it.
    """
    for found in rebuilds.abandoned(settings, recorded):
        yield Finding.refusal(
            f"an earlier rebuild of {found.node} did not finish, and its settings have changed since. Pulumi could delete "
            f"the first-boot file that its VM needs at every start. Run `proxmox-swarm up --stack {settings.stack}`, "
            "which keeps that file"
        )
