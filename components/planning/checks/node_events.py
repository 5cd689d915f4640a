"""Predict which nodes lose their disks in this run, name their data, and refuse a loss that the user has not allowed.

Pulumi decides on one replacement at a time, so a provider could refuse a node only after earlier nodes were rebuilt.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import reduce

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base.effects import announce
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
from proxmox_swarm.providers.base import live_swarm
from proxmox_swarm.providers.nodes import node_data
from proxmox_swarm.providers.nodes.node_data import REINSTALLED, VM_DELETED
from proxmox_swarm.providers.nodes.power_cycle import is_deleted
from proxmox_swarm.providers.swarm import member_facts
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.machines import RecordedHost
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.node_loss import (
    ALL_DISKS,
    BOOT_DISK,
    Event,
    NodeData,
    rebuild_refusal,
    removal_refusal,
)
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def check(settings: Settings, planned: Planned, recorded: State, run: RunOptions) -> Collection[str]:
    """Announce the data that nodes lose, and return the nodes that were examined. Raises pulumi.RunError."""
    events = dict(_events(settings, recorded, run.excluded)) if recorded.swarm_id else {}
    if not events:
        return ()
    access = Logins.of(settings, recorded, with_unjoined=True) if has_credentials(settings) else Logins({})
    logins, hosts = access.nodes, recorded.hosts
    # A new host at the address of a removed node must not be mistaken for that node.
    known = [login for name, login in logins.items() if name in hosts]
    survey = live_swarm.survey(access.managers, known, recorded.swarm_id, with_unnamed=True) or _from_state(recorded)
    # `forget-host` has removed such a node from the swarm. The outputs of the last `up` still list it.
    last_vms = {name for name, node in recorded.outputs.nodes.items() if node.host}
    forgotten = {node.name: node.as_listed() for node in planned.nodes_as_read if node.name in last_vms}
    survey.nodes = {**forgotten, **survey.nodes}
    shared = [mount.path for mount in settings.mounts]

    def read(name: str) -> NodeData:
        host = hosts[name].outputs if name in hosts else {}
        data = NodeData(name, survey, planned.services, shared, node_data.data_disk_of(host))
        can_respond = (
            name in logins
            and name not in run.excluded
            and not (events[name].missing >= BOOT_DISK and name in settings.vms)
        )
        data.read(node_data.login_of(logins[name]) if can_respond else None)
        if can_respond and not data.responded and is_deleted(host):
            events[name] = _without_vm(events[name])
        return data

    def masked(text: str) -> str:
        return reduce(lambda rest, spec: spec.without_hidden(rest), planned.specs.values(), text)

    found = map_parallel(read, list(events))
    for effect in (effect for data in found for effect in data.effects(events[data.node])):
        announce(replace(effect, name=masked(effect.name), text=masked(effect.text)))
    own = {*recorded.named(Kind.SERVICE, Kind.WORKLOADS), *(spec.name for spec in planned.services)}
    remaining = [*planned.services, *(spec for name, spec in survey.services.items() if name not in own)]
    problems = _problems(settings, hosts, run, found, events, remaining)
    enforce((problem.masked(masked) for problem in problems), refuse=run.rules_refuse)
    return events.keys()


def _problems(
    settings: Settings,
    hosts: Mapping[str, RecordedHost],
    run: RunOptions,
    found: list[NodeData],
    events: Mapping[str, Event],
    remaining: list[ServiceSpec],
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
            can_move = data.responded and node in hosts and hosts[node].data_disk and not data.data_disk
            if can_move and (left := [name for name, item in data.deleted(event).items() if item.is_plain_volume]):
                yield Finding.refusal(
                    f"rebuilding {node} would delete volumes that are still on its boot disk: {', '.join(left)}. Undo "
                    "the change and run `up`, which moves them to the data disk. Then rebuild the node"
                )
            elif lost := data.guarded(event, volumes=not settings.guards.volume_loss):
                guarded[node] = lost
    if guarded:
        yield Finding.refusal(rebuild_refusal(guarded))


def _events(settings: Settings, recorded: State, excluded: Collection[str]) -> Iterator[tuple[str, Event]]:
    hosts, members, vms = recorded.hosts, recorded.members, recorded.vms
    for name in sorted(hosts.keys() - settings.nodes.keys()):
        yield (
            name,
            Event("the node is removed", frozenset() if hosts[name].on_existing_host else ALL_DISKS, removed=True),
        )
    for name, node in settings.nodes.items():
        host = hosts.get(name)
        if name in excluded:
            continue
        if host is None:
            # Data can still have its home on an earlier node with this name, as after `forget-host`.
            if name in settings.hosts or not (node.adopted or {name, holder_name(name)} & vms.keys()):
                yield name, Event("the node has a new machine", missing=ALL_DISKS)
        elif name in settings.hosts:
            if name in members and members[name].login.host_key != node.host_key:
                login = Logins.of(settings, recorded).nodes[name]
                same = member_facts.is_node(login, members[name].node_id) if has_credentials(settings) else None
                reason = "its new host key suggests a reinstallation" if same is None else REINSTALLED
                yield from () if same else [(name, Event(reason, missing=BOOT_DISK))]
        else:
            event, is_missing = Event(), name not in vms or host.machine_deleted
            if host.data_disk and node.data is None:
                event = Event("its data disk is deleted, and the node is rebuilt", ALL_DISKS)
            elif not is_missing and (changed := rebuild_reasons.reasons(settings, settings.vms[name], recorded)):
                event = Event(f"the node is rebuilt (new {', '.join(changed)})", BOOT_DISK)
            if is_missing or event.deleted:
                if host.data_disk and holder_name(name) not in vms:
                    event = replace(event, reason="its disks are new", missing=ALL_DISKS - BOOT_DISK)
                yield name, _without_vm(event) if is_missing else event


def _without_vm(event: Event) -> Event:
    """Return the event for a node whose VM does not exist any more. Only its data disk is left to protect."""
    if event.removed:
        return event
    return replace(
        event, reason=event.reason if event.deleted == ALL_DISKS else VM_DELETED, missing=event.missing | BOOT_DISK
    )


def _from_state(recorded: State) -> Survey:
    """Return the services, homes and nodes that the state knows. It lacks those of other projects."""
    services = recorded.services
    specs = {name: recorded_spec({**service.outputs, "name": name}) for name, service in services.items()}
    nodes = {name: member.as_listed() for name, member in recorded.members.items()}
    homes = [Home(key, node, name) for name, service in services.items() for key, node in service.homes.items()]
    return Survey(specs, (), nodes, homes)
