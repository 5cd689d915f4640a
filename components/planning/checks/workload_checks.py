"""Preflight checks of subnets and service updates. A problem that this run causes is an error; an old one is a warning."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pulumi.runtime
from pydantic import SecretStr

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.components.base.own_swarm import takes_over_swarm
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.compose.capacity import start_first, subnets
from proxmox_swarm.compose.capacity.subnets import INGRESS, Range, Use
from proxmox_swarm.compose.compose import StackSpec, services_of
from proxmox_swarm.providers.base.inputs import Props, targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.daemon import address_pools
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.rules.networks import DEFAULT_ADDRESS_POOL
from proxmox_swarm.settings.schema import Generate
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import network_spec, secret_text, versioned_names
from proxmox_swarm.swarm.objects.network_spec import Fields
from proxmox_swarm.swarm.services import service_spec

#: Docker's first two local networks if daemon.json has no address pools (moby daemon/libnetwork/ipamutils).
_BRIDGES = (IPv4Network("172.17.0.0/16"), IPv4Network("172.18.0.0/16"))


def examine(settings: Settings, planned: Planned, recorded: State, only: Collection[str] | None) -> list[Finding]:
    """Return the problems of the overlay networks and of the Docker stacks in ``only``. None selects all stacks."""
    stacks = [spec for name, spec in planned.specs.items() if only is None or name in only]
    services = {name: body for stack in stacks for name, body in stack.services.items()}
    declared = {name: fields for stack in stacks for name, fields in stack.network_fields.items()}
    for name, overlay in settings.overlays.items():
        declared[name] = network_spec.network_fields({**overlay.plain(), "ingress": name == INGRESS})
    networks = {name: fields for name, fields in declared.items() if subnets.is_overlay(fields)}
    before = {
        name: network_spec.network_fields({key: plain(network.outputs.get(key)) for key in network_spec.FIELDS})
        for name, network in recorded.named(Kind.NETWORK, Kind.WORKLOADS).items()
    }
    deployed = recorded.named(Kind.SERVICE, Kind.WORKLOADS)
    running: dict[str, Props] = {name: service.outputs for name, service in deployed.items() if name in services}
    size = settings.cluster.subnet_size
    uses = subnets.uses(networks, services_of(stacks), planned.nodes, size)
    members = recorded.members
    joined = [node for node in planned.nodes if node.name in members]
    used = subnets.uses(before, {name: _spec(o) for name, o in running.items()}, joined, size)
    found = [*_subnets(settings, recorded, networks, before)]
    for name, use in uses.items():
        if use.spare < 0:
            gets_worse = name not in used or use.spare < used[name].spare
            found.append(Finding.refusal(subnets.too_small(name, use)).blocking_if(gets_worse))
    replaced = {
        name for name in declared.keys() & before.keys() if network_spec.differences(declared[name], before[name])
    }
    # Convert to fields and back, like the recorded services, so that both sides have the same defaults.
    staying = {name: _spec(service_spec.fields_of(services[name])) for name in running}

    def obstacles(name: str, old: Props) -> list[str]:
        spec, nodes = staying[name], planned.nodes
        return (
            start_first.blocked(_spec(old), spec, nodes)
            or start_first.crowded(name, _spec(old), staying, nodes)
            or _full_networks(spec, uses, used)
        )

    # `up` has refreshed the state by now. A preview does not save its refresh, so it queries the services that look blocked.
    may_query = pulumi.runtime.is_dry_run() and has_credentials(settings)
    for stack in stacks:
        for name, spec in stack.service_specs.items():
            old = running.get(name)
            if old is None or not start_first.starts_first(spec) or subnets.networks_of(spec) & replaced:
                continue
            if may_query and obstacles(name, old):
                live = _live_outputs(old)
                old, may_query = (old, False) if live is None else (live, True)
            # A service that is missing or not running has no tasks that could block the update.
            reasons = obstacles(name, old) if old and not old.get("trouble") else []
            if reasons and _replaces_tasks(services[name], old, stack, settings, recorded):
                found.append(_blocked_update(name, reasons))
    # An imported swarm already runs these workloads, although the state does not contain them yet.
    importing = recorded.cluster is None and takes_over_swarm(settings)
    return [finding.blocking_if(not importing) for finding in found]


def _subnets(
    settings: Settings, recorded: State, networks: Mapping[str, Fields], before: Mapping[str, Fields]
) -> Iterator[Finding]:
    new = {name for name, fields in networks.items() if fields["subnets"] != before.get(name, {}).get("subnets")}
    for name, fields in networks.items():
        for message in subnets.misplaced_gateways(name, fields):
            yield Finding.refusal(message).blocking_if(name in new)
    pools, size = settings.cluster.address_pool or [DEFAULT_ADDRESS_POOL], settings.cluster.subnet_size
    taken, new_ranges = _host_ranges(settings, recorded)
    may_query = any(networks[name]["subnets"] for name in new) and has_credentials(settings)
    live_ranges = _live_ranges(recorded, networks, before) if may_query else None
    if live_ranges is None and INGRESS not in {*networks, *before} and not takes_over_swarm(settings):
        live_ranges = [Range(next(min(pools).subnets(new_prefix=size)), "the swarm's ingress network")]
    for involved, other, message in subnets.overlaps(networks, [*taken, *(live_ranges or ())]):
        yield Finding.refusal(message).blocking_if(bool(new.intersection(involved)) or other in new_ranges)
    if lacking := subnets.lacking_subnets(networks, pools, size):
        automatic = ", ".join(sorted(name for name, fields in networks.items() if not fields["subnets"])) or INGRESS
        message = (
            f"cluster.addressPool ({', '.join(map(str, pools))}) needs {counted(lacking, f'more free /{size} subnet')} "
            f"for the networks that declare no subnet: {automatic}. Declare subnets outside the pool"
        )
        yield Finding.refusal(message).blocking_if(bool(new))


def _host_ranges(settings: Settings, recorded: State) -> tuple[list[Range], set[Range]]:
    """Return the address ranges of the nodes and their engines, and the ranges among them that this run adds."""
    addresses = [IPv4Address(address) for claim in recorded.claims.values() for address in claim.addresses]
    ranges = {
        Range(IPv4Network((nic.address, nic.prefix), strict=False), f"the nodes' network {nic.network}")
        for node in settings.nodes.values()
        for nic in node.nics
    }
    new = {network for network in ranges if not any(address in network.subnet for address in addresses)}
    daemon = settings.docker.daemon
    found = [host.daemon for host in recorded.hosts.values()]
    # A refresh records a broken daemon.json as text. If all are broken, no pool counts as new: that could refuse the repair.
    readable = [config for config in found if isinstance(config, Mapping)] or ([daemon] if found else [])
    applied = {subnet for config in readable for _, subnet in address_pools(config)}
    pools = {Range(subnet, f"docker.daemon.{path[2]}") for path, subnet in address_pools(daemon)}
    new |= {pool for pool in pools if pool.subnet not in applied}
    if "default-address-pools" not in daemon:
        pools |= {Range(subnet, "Docker's bridges on each node") for subnet in _BRIDGES[: 1 if "bip" in daemon else 2]}
    return sorted(ranges | pools, key=lambda pool: (pool.subnet, pool.owner)), new


def _live_ranges(recorded: State, networks: Mapping[str, Fields], before: Collection[str]) -> list[Range] | None:
    """Return the subnets that the swarm assigned or that unmanaged overlays use, or None if no manager responds."""
    from proxmox_swarm.swarm.engine.managers import Swarm

    cluster = recorded.cluster
    if cluster is None:
        return None
    from proxmox_swarm.swarm.objects.live_subnets import live_subnets  # loads the Docker and SSH libraries

    try:
        live = live_subnets(Swarm(targets(cluster.outputs["managers"]), cluster.swarm_id))
    except OperationError:
        return None
    return [
        Range(subnet, f"network {name} in the swarm")
        for name, fields in live.items()
        if (not networks[name]["subnets"] if name in networks else name not in before)
        for subnet in subnets.subnets_of(fields)
    ]


def _full_networks(spec: ServiceSpec, uses: Mapping[str, Use], used: Mapping[str, Use]) -> list[str]:
    """Return a reason for each network that has no address for the additional task of a start-first update."""
    names = sorted(subnets.networks_of(spec) & uses.keys() & used.keys())
    return [f"network {name} has no free address" for name in names if uses[name].spare == used[name].spare == 0]


def _live_outputs(old: Props) -> Props | None:
    """Return the outputs that a refresh would record for a service: empty if it is missing, None if no manager responds."""
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.services import drift  # loads the Docker and SSH libraries

    written, accept = plain(old.get("written")) or {}, plain(old.get("accept"))
    found = drift.observe(Swarm(targets(old["managers"]), old["cluster_id"]), _fields(old), written, accept=accept)
    if found is None:
        return None
    return {**found.fields, "trouble": found.trouble} if found.fields else {}


def _blocked_update(name: str, reasons: Sequence[str]) -> Finding:
    return Finding.refusal(
        f"{name}: the update could never finish. deploy.update_config.order is start-first, and a new task cannot be "
        f"scheduled while the old tasks run: {'; '.join(reasons)}. Use order: stop-first, or free what the task needs"
    )


def _fields(outputs: Props) -> dict[str, Any]:
    return {key: value for key, value in plain(dict(outputs)).items() if service_spec.is_field(key)}


def _spec(outputs: Props) -> ServiceSpec:
    return ServiceSpec(service_spec.spec_of(_fields(outputs)))


def _replaces_tasks(spec: Json, old: Props, stack: StackSpec, settings: Settings, recorded: State) -> bool:
    """Return whether an update would replace the service's tasks (swarmkit manager/orchestrator/task.go)."""
    # A change of mode removes the service first.
    same_mode = service_spec.fields_of(spec).get("mode") == old.get("mode")
    return same_mode and differs(spec, old, stack, settings, recorded, service_spec.IN_PLACE)


def differs(
    spec: Json, old: Props, stack: StackSpec, settings: Settings, recorded: State, ignored: Collection[str]
) -> bool:
    """Return whether a declared service differs from its recorded outputs, other than in the ``ignored`` fields."""
    declared, before = service_spec.fields_of(spec), _fields(old)
    for kind, key in (("secrets", "secret_name"), ("configs", "config_name")):
        for place, entry in (declared.get(kind) or {}).items():
            previous = (before.get(kind) or {}).get(place)
            if isinstance(entry, dict) and isinstance(previous, dict):
                if previous[key] in engine_names(kind, entry[key], previous[key], stack, settings, recorded):
                    entry[key] = previous[key]
            elif previous is not None:
                declared[kind][place] = previous
    return not service_spec.is_same(
        *({key: value for key, value in side.items() if key not in ignored} for side in (declared, before))
    )


def engine_names(
    kind: str, name: str, previous: str, stack: StackSpec, settings: Settings, recorded: State
) -> set[str]:
    """Return the names that a secret or config may have after this run. Another stack's object counts as unchanged."""
    generated = {key: found.outputs for key, found in recorded.named(Kind.GENERATED, Kind.WORKLOADS).items()}
    content = getattr(stack, kind).get(name)
    value = settings.secrets.get(name) if kind == "secrets" else None
    if content is None and value is None:
        return {previous}
    if kind == "configs":
        return {
            versioned_names.engine_name(name, versioned_names.config_version(content.data, content.templating or ""))
        }
    if content is not None:
        text, templating = secret_text.of_bytes(content.data), content.templating or ""
    elif isinstance(value, SecretStr):
        text, templating = value.get_secret_value(), ""
    else:
        return (
            {previous}
            if not isinstance(value, Generate) or generated.get(name, {}).get("generation") == value.generate
            else set()
        )
    keys = (outputs["value"] for resource, outputs in generated.items() if resource.endswith("-versions"))
    return {versioned_names.engine_name(name, versioned_names.secret_version(key, text, templating)) for key in keys}
