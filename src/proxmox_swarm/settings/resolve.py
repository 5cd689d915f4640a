"""Convert raw settings to :class:`Settings`. No other module creates that class."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from pathlib import Path

from proxmox_swarm.settings import limits, rules, schema
from proxmox_swarm.settings.derive import mac_address, natural
from proxmox_swarm.settings.errors import SettingsError
from proxmox_swarm.settings.includes import with_includes
from proxmox_swarm.settings.model import AnyNode, HostNode, Nic, Node, Settings
from proxmox_swarm.settings.parse import NO_PROXMOX, Draft, HostDraft, NodeDraft, parse
from proxmox_swarm.settings.rules.networks import DEFAULT_ADDRESS_POOL, addresses


def load(
    config: Mapping[str, object], *, project: str, stack: str, base: Path, env: Mapping[str, str] | None = None
) -> Settings:
    """Merge a stack's raw settings with its included files, validate them, and fill in the defaults.

    ``config`` maps the top-level keys, without their prefix, to their values. ``base`` is the project directory, which
    the paths in ``include`` are relative to. ``env`` provides the variables in those paths, and defaults to the
    environment of the process. Only the included files are read. Raises :class:`SettingsError` with every problem.
    """
    return resolve(
        with_includes(config, project=project, stack=stack, base=base, env=env), project=project, stack=stack
    )


def resolve(config: Mapping[str, object], *, project: str, stack: str) -> Settings:
    """Validate raw settings and fill in the defaults, without reading included files. Raises :class:`SettingsError`."""
    if problems := limits.check(config):
        raise SettingsError(problems, project=project, stack=stack)
    draft = parse(config)
    problems = [*draft.problems, *islice(rules.check(draft), limits.MAX_PROBLEMS)]
    if problems:
        raise SettingsError(problems, project=project, stack=stack)
    if not (
        draft.access
        and draft.os
        and draft.docker
        and draft.cluster
        and draft.deadlines
        and draft.rolling
        and draft.guards
        and draft.policy
    ):
        raise AssertionError("a settings section is missing, but no problem was reported for it")
    proxmox, user = draft.proxmox or NO_PROXMOX, draft.access.user
    vms = {name: _node(draft, proxmox, node, user) for name, node in draft.nodes.items()}
    hosts = {name: _host(host, user) for name, host in draft.hosts.items()}
    nodes: dict[str, AnyNode] = {name: vms.get(name) or hosts[name] for name in sorted(draft.members, key=natural)}
    return Settings(
        project=project,
        stack=stack,
        proxmox=proxmox,
        nodes=nodes,
        access=draft.access,
        os=draft.os,
        docker=draft.docker,
        cluster=_cluster(draft.cluster, vms),
        deadlines=draft.deadlines,
        rolling=draft.rolling,
        guards=draft.guards,
        policy=draft.policy,
        glusterfs=draft.glusterfs,
        overlays=draft.overlays,
        secrets=draft.secrets,
        registries=draft.registries,
        stacks={name: _stack(name, declared, draft.deadlines) for name, declared in draft.stacks.items()},
        raw=config,
    )


def _host(host: HostDraft, user: str) -> HostNode:
    return HostNode.model_construct(**{**dict(host.spec), "name": host.name, "user": host.spec.user or user})


def _node(draft: Draft, proxmox: schema.Proxmox, node: NodeDraft, user: str) -> Node:
    spec = node.spec
    nics = []
    for name, _, address in addresses(draft, node):
        network = draft.networks[name]
        nics.append(
            Nic(
                network=name,
                bridge=network.bridge,
                vlan=network.vlan,
                mac=spec.macs.get(name) or mac_address(spec.vm_id, network.vlan, draft.mac_seed),
                address=str(address),
                prefix=network.subnet.prefixlen,
                gateway=str(network.gateway) if network.gateway is not None else None,
                mtu=network.mtu,
                declared_mac=name in spec.macs,
            )
        )
    datastore = spec.datastore or proxmox.hosts[spec.host].datastore
    filled = {"name": node.name, "datastore": datastore, "nics": tuple(nics), "user": user, "port": 22}
    return Node.model_construct(**{**dict(spec), **filled})


def _cluster(declared: schema.Cluster, nodes: Mapping[str, Node]) -> schema.Cluster:
    first_networks = {node.nics[0].network for node in nodes.values()}
    filled = {
        "address_pool": declared.address_pool or [DEFAULT_ADDRESS_POOL],
        # "" means that each node uses its own first network.
        "data_path": declared.data_path or ("" if len(first_networks) != 1 else next(iter(first_networks))),
    }
    return declared.model_copy(update=filled)


def _stack(name: str, declared: schema.Stack, deadlines: schema.Deadlines) -> schema.Stack:
    files = declared.files or [declared.file or f"stacks/{name}/compose.yaml"]
    filled = {
        "file": files[0],
        "files": files,
        "timeout": declared.timeout or deadlines.deploy,
    }
    return declared.model_copy(update=filled)
