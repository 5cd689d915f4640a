"""Predict which nodes lose their disks in this run, name their data, and refuse a loss that the user has not allowed.

Pulumi decides on one replacement at a time, so a provider could refuse a node only after earlier nodes were rebuilt.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import reduce

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.effects import announce
from proxmox_swarm.components.internal.findings import enforce
from proxmox_swarm.components.internal.recorded import Outputs, Recorded
from proxmox_swarm.components.internal.workloads.data_plan import recorded_services, recorded_spec
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.support import member_facts, node_data
from proxmox_swarm.providers.support.node_data import REINSTALLED, VM_DELETED
from proxmox_swarm.providers.support.power_cycle import is_deleted
from proxmox_swarm.providers.workloads.service_data import HOMES
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.objects.homes import Home
from proxmox_swarm.swarm.services.data_survey import Survey
from proxmox_swarm.swarm.services.node_data import (
    ALL_DISKS,
    BOOT_DISK,
    Event,
    NodeData,
    rebuild_refusal,
    removal_refusal,
)


def check(settings: Settings, planned: Planned, recorded: Recorded, run: RunOptions) -> Collection[str]:
    """Announce the data that nodes lose, and return the nodes that were examined. Raises pulumi.RunError."""
    events = dict(_events(settings, recorded, run.excluded)) if recorded.swarm_id else {}
    if not events:
        return ()
    logins, hosts = _logins(settings, recorded) if has_credentials(settings) else {}, recorded.of("HostState")
    managers = [login for login in logins.values() if login.get("role") == "manager"]
    # A new host at the address of a removed node must not be mistaken for that node.
    known = [login for name, login in logins.items() if name in hosts]
    survey = node_data.read_swarm(managers, known, recorded.swarm_id) or _from_state(recorded)
    # `forget-host` has removed such a node from the swarm. The outputs of the last `up` still list it.
    forgotten = {node.name: node.as_listed() for node in planned.nodes_as_read if node.name in recorded.declared_hosts}
    survey.nodes = {**forgotten, **survey.nodes}
    shared = [mount.path for mount in settings.mounts]

    def read(name: str) -> NodeData:
        data = NodeData(name, survey, planned.services, shared, node_data.data_disk_of(hosts.get(name, {})))
        can_respond = (
            name in logins
            and name not in run.excluded
            and not (events[name].missing >= BOOT_DISK and name in settings.vms)
        )
        data.read(node_data.login_of(logins[name]) if can_respond else None)
        if can_respond and not data.responded and is_deleted(hosts.get(name, {})):
            events[name] = _without_vm(events[name])
        return data

    def masked(text: str) -> str:
        return reduce(lambda rest, spec: spec.without_hidden(rest), planned.specs.values(), text)

    found = map_parallel(read, list(events))
    for effect in (effect for data in found for effect in data.effects(events[data.node])):
        announce(replace(effect, name=masked(effect.name), text=masked(effect.text)))
    own = {*recorded.workloads("Service"), *(spec["Name"] for spec in planned.services)}
    remaining = [*planned.services, *(spec for name, spec in survey.services.items() if name not in own)]
    problems = _problems(settings, hosts, run, found, events, remaining)
    enforce((problem.masked(masked) for problem in problems), refuse=run.rules_refuse)
    return events.keys()


def _problems(
    settings: Settings,
    hosts: Mapping[str, Outputs],
    run: RunOptions,
    found: list[NodeData],
    events: Mapping[str, Event],
    remaining: list[Json],
) -> Iterator[Finding]:
    """Yield the reasons to refuse the run. ``remaining`` has the specs of the services that exist after it."""
    guarded = {}
    for data in found:
        node, event = data.node, events[data.node]
        if event.removed:
            if stranded := data.stranded(remaining):
                yield Finding.refusal(removal_refusal(node, stranded, settings.stack))
        elif node not in run.allow_data_loss:
            # The first release kept volumes on the boot disk, even beside a data disk.
            can_move = data.responded and hosts.get(node, {}).get("disk") and not data.data_disk
            if can_move and (left := [name for name, item in data.deleted(event).items() if item.is_plain_volume]):
                yield Finding.refusal(
                    f"rebuilding {node} would delete volumes that are still on its boot disk: {', '.join(left)}. Undo "
                    "the change and run `up`, which moves them to the data disk. Then rebuild the node"
                )
            elif lost := data.guarded(event, volumes=not settings.guards.volume_loss):
                guarded[node] = lost
    if guarded:
        yield Finding.refusal(rebuild_refusal(guarded))


def _events(settings: Settings, recorded: Recorded, excluded: Collection[str]) -> Iterator[tuple[str, Event]]:
    hosts, members, vms = recorded.of("HostState"), recorded.of("Member"), recorded.vms
    for name in sorted(hosts.keys() - settings.nodes.keys()):
        yield name, Event("the node is removed", frozenset() if hosts[name].get("shared") else ALL_DISKS, removed=True)
    for name, node in settings.nodes.items():
        host = hosts.get(name)
        if name in excluded:
            continue
        if host is None:
            # Data can still have its home on an earlier node with this name, as after `forget-host`.
            if name in settings.hosts or not (node.adopted or {name, holder_name(name)} & vms.keys()):
                yield name, Event("the node has a new machine", missing=ALL_DISKS)
        elif name in settings.hosts:
            if name in members and members[name]["host_key"] != node.host_key:
                login = _logins(settings, recorded)[name]
                same = member_facts.is_node(login, login["node_id"]) if has_credentials(settings) else None
                reason = "its new host key suggests a reinstallation" if same is None else REINSTALLED
                yield from () if same else [(name, Event(reason, missing=BOOT_DISK))]
        else:
            event, is_missing = Event(), name not in vms or host.get("deleted")
            if host.get("disk") and node.data is None:
                event = Event("its data disk is deleted, and the node is rebuilt", ALL_DISKS)
            elif not is_missing and (changed := rebuild_reasons.reasons(settings, settings.vms[name], recorded)):
                event = Event(f"the node is rebuilt (new {', '.join(changed)})", BOOT_DISK)
            if is_missing or event.deleted:
                if host.get("disk") and holder_name(name) not in vms:
                    event = replace(event, reason="its disks are new", missing=ALL_DISKS - BOOT_DISK)
                yield name, _without_vm(event) if is_missing else event


def _without_vm(event: Event) -> Event:
    """Return the event for a node whose VM does not exist any more. Only its data disk is left to protect."""
    if event.removed:
        return event
    return replace(
        event, reason=event.reason if event.deleted == ALL_DISKS else VM_DELETED, missing=event.missing | BOOT_DISK
    )


def _logins(settings: Settings, recorded: Recorded) -> dict[str, Outputs]:
    """Return the login of each machine that exists. That of an existing host may change in this run."""
    logins = {**recorded.of("HostState"), **recorded.of("Member")}
    for name, node in settings.hosts.items():
        login = {"address": node.address, "user": node.user, "host_key": node.host_key, "ssh_port": node.port}
        logins[name] = {**logins.get(name, {}), "node": name, **login}
    return logins


def _from_state(recorded: Recorded) -> Survey:
    """Return the services, homes and nodes that the state knows. It lacks those of other projects."""
    services = recorded_services(recorded)
    nodes = {
        name: DeclaredNode(
            name, m["role"], m["availability"], m.get("labels") or {}, None, None, False, m.get("imported_as") or None
        ).as_listed()
        for name, m in recorded.of("Member").items()
    }
    known = [Home(key, node, name) for name, s in services.items() for key, node in (s.get(HOMES) or {}).items()]
    return Survey({name: {**recorded_spec(s), "Name": name} for name, s in services.items()}, (), nodes, known)
