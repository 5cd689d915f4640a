"""The host features that are declared once all nodes are members."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pulumi

from proxmox_swarm.components.internal import node_hooks, shared_files
from proxmox_swarm.components.internal.directory import admit_people
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.components.node import SwarmNode
from proxmox_swarm.providers.nodes.virtual_ip import VirtualIp
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.model import Settings


def declare(
    settings: Settings,
    nodes: Mapping[str, SwarmNode],
    folders: Mapping[str, list[str]],
    parent: pulumi.Resource,
    cluster: pulumi.Resource,
) -> Resources:
    """Declare the virtual IP, LDAP logins and GlusterFS volumes. Returns the volumes, which services wait for."""
    if shared := settings.cluster.virtual_ip:
        for node in (nodes[spec.name] for spec in settings.managers):
            holder = VirtualIp(
                node.name,
                at=node.at,
                machine=node.machine.id,
                virtual=str(shared.address),
                prefix=node.spec.nics[0].prefix,
                port=shared.port,
                peers=[manager.address for manager in settings.managers],
                install_timeout=settings.deadlines.boot,
                opts=pulumi.ResourceOptions(parent=parent, depends_on=[node.member], delete_before_replace=True),
            )
            node.installing.append(holder)
    after = {name: [node.member, *node.installing] for name, node in nodes.items()}
    machines = {name: node.machine for name, node in nodes.items()}
    admit_people(settings, lambda spec: nodes[spec.name].at, machines, after, parent)
    servers = {name: node.file_server for name, node in nodes.items() if node.file_server}
    opts = pulumi.ResourceOptions(parent=parent, deleted_with=cluster)
    return shared_files.volumes(settings, folders, servers, lambda spec: nodes[spec.name].address, opts)


def after_up(
    settings: Settings,
    nodes: Mapping[str, SwarmNode],
    members: Mapping[str, Member],
    services: Sequence[Service],
    parent: pulumi.Resource,
) -> None:
    """Declare the ``afterUp`` hooks."""
    ids = {name: member.node_id for name, member in members.items()}
    written = [service.written for service in services]
    opts = pulumi.ResourceOptions(parent=parent, depends_on=[*members.values(), *services], delete_before_replace=True)
    for node in nodes.values():
        node_hooks.after_up(settings, node.spec, node.at, node.machine.id, ids, written, opts)
