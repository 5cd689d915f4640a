"""The part of the preflight for subnets and updates. It refuses what this run would break, and warns of what runs already."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pulumi.runtime
from pydantic import SecretStr

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.components.internal.recorded import Outputs, Recorded
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.compose.capacity import start_first, subnets
from proxmox_swarm.compose.capacity.subnets import INGRESS, Range, Use
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.providers.support.base import targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.daemon import address_pools
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.rules.networks import DEFAULT_ADDRESS_POOL
from proxmox_swarm.settings.schema import Generate
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects import network_spec, secret_text, versioned_names
from proxmox_swarm.swarm.objects.network_spec import Fields
from proxmox_swarm.swarm.services import service_spec

#: A reason, and whether this run would bring it about.
Finding = tuple[str, bool]
#: Docker's first two local networks where daemon.json has no address pools (moby daemon/libnetwork/ipamutils).
_BRIDGES = (IPv4Network("172.17.0.0/16"), IPv4Network("172.18.0.0/16"))


def examine(settings: Settings, planned: Planned, recorded: Recorded, only: Collection[str] | None) -> list[Finding]:
    """What cannot work in the overlays and in the stacks that this run deploys (``only``, else all)."""
    stacks = [spec for name, spec in planned.specs.items() if only is None or name in only]
    services = {name: body for stack in stacks for name, body in stack.services.items()}
    declared = {name: network_spec.read(body) for stack in stacks for name, body in stack.networks.items()}
    for name, overlay in settings.overlays.items():
        declared[name] = network_spec.network_fields({**overlay.plain(), "ingress": name == INGRESS})
    networks = {name: fields for name, fields in declared.items() if subnets.is_overlay(fields)}
    before = {
        name: network_spec.network_fields({key: plain(outputs.get(key)) for key in network_spec.FIELDS})
        for name, outputs in recorded.workloads("Network").items()
    }
    running = {name: o for name, o in recorded.workloads("Service").items() if name in services}
    size = settings.cluster.subnet_size
    uses = subnets.uses(networks, services, planned.nodes, size)
    members = recorded.of("Member")
    joined = [node for node in planned.nodes if node.name in members]
    used = subnets.uses(before, {name: _spec(o) for name, o in running.items()}, joined, size)
    found = [*_subnets(settings, recorded, networks, before)]
    for name, use in uses.items():
        if use.spare < 0:
            found.append((subnets.too_small(name, use), name not in used or use.spare < used[name].spare))
    replaced = {
        name for name in declared.keys() & before.keys() if network_spec.differences(declared[name], before[name])
    }
    # Through the fields, like the recorded ones, so that both have the same defaults.
    staying = {name: _spec(service_spec.fields_of(services[name])) for name in running}

    def obstacles(name: str, old: Outputs) -> list[str]:
        spec, nodes = staying[name], planned.nodes
        return (
            start_first.blocked(_spec(old), spec, nodes)
            or start_first.crowded(name, _spec(old), staying, nodes)
            or _full(spec, uses, used)
        )

    # `up` has refreshed the state by now. A preview's refresh is not saved, so it asks about the few services without room.
    asking = pulumi.runtime.is_dry_run() and has_credentials(settings)
    for stack in stacks:
        for name, spec in stack.services.items():
            old = running.get(name)
            if old is None or not start_first.starts_first(spec) or subnets.networks_of(spec) & replaced:
                continue
            if asking and obstacles(name, old):
                live = _live(old)
                old, asking = (old, False) if live is None else (live, True)
            # The tasks of a service that is gone, or does not run, are in nobody's way.
            reasons = obstacles(name, old) if old and not old.get("trouble") else []
            if reasons and _restarts(spec, old, stack, settings, recorded):
                found.append((_never_scheduled(name, reasons), True))
    # An imported swarm runs already, and the state knows nothing of it yet.
    importing = not recorded.of("Cluster") and _takes_over_swarm(settings)
    return [(words, is_new and not importing) for words, is_new in found]


def _takes_over_swarm(settings: Settings) -> bool:
    return bool(settings.cluster.adopt) or any(node.adopted for node in settings.vms.values())


def _subnets(
    settings: Settings, recorded: Recorded, networks: Mapping[str, Fields], before: Mapping[str, Fields]
) -> Iterator[Finding]:
    new = {name for name, fields in networks.items() if fields["subnets"] != before.get(name, {}).get("subnets")}
    for name, fields in networks.items():
        yield from ((words, name in new) for words in subnets.misplaced_gateways(name, fields))
    pools, size = settings.cluster.address_pool or [DEFAULT_ADDRESS_POOL], settings.cluster.subnet_size
    taken, new_ranges = _host_ranges(settings, recorded)
    asking = any(networks[name]["subnets"] for name in new) and has_credentials(settings)
    chosen = _chosen(recorded, networks, before) if asking else None
    if chosen is None and INGRESS not in {*networks, *before} and not _takes_over_swarm(settings):
        chosen = [Range(next(min(pools).subnets(new_prefix=size)), "the swarm's ingress network")]
    for involved, other, words in subnets.overlaps(networks, [*taken, *(chosen or ())]):
        yield words, bool(new.intersection(involved)) or other in new_ranges
    if lacking := subnets.lacking_subnets(networks, pools, size):
        automatic = ", ".join(sorted(name for name, fields in networks.items() if not fields["subnets"])) or INGRESS
        words = (
            f"cluster.addressPool ({', '.join(map(str, pools))}) has {lacking} too few free /{size} subnets for the "
            f"networks that declare none: {automatic}. Declare subnets outside of the pool"
        )
        yield words, bool(new)


def _host_ranges(settings: Settings, recorded: Recorded) -> tuple[list[Range], set[Range]]:
    """The networks of the nodes and of their engines, and those among them that no node has yet."""
    addresses = [IPv4Address(one) for claim in recorded.of("Claim").values() for one in claim["addresses"]]
    ranges = {
        Range(IPv4Network((nic.address, nic.prefix), strict=False), f"the nodes' network {nic.network}")
        for node in settings.nodes.values()
        for nic in node.nics
    }
    new = {one for one in ranges if not any(address in one.subnet for address in addresses)}
    daemon = settings.docker.daemon
    found = [(host.get("wanted") or {}).get("daemon") or {} for host in recorded.of("HostState").values()]
    # A refresh records a broken daemon.json as text. If all are broken, no pool counts as new: that could refuse the repair.
    readable = [one for one in found if isinstance(one, Mapping)] or ([daemon] if found else [])
    applied = {subnet for one in readable for _, subnet in address_pools(one)}
    pools = {Range(subnet, f"docker.daemon.{path[2]}") for path, subnet in address_pools(daemon)}
    new |= {one for one in pools if one.subnet not in applied}
    if "default-address-pools" not in daemon:
        pools |= {Range(subnet, "Docker's bridges on each node") for subnet in _BRIDGES[: 1 if "bip" in daemon else 2]}
    return sorted(ranges | pools, key=lambda one: (one.subnet, one.owner)), new


def _chosen(recorded: Recorded, networks: Mapping[str, Fields], before: Collection[str]) -> list[Range] | None:
    """The subnets that only the swarm knows: those it chose, and those of others' overlays. None if it cannot be asked."""
    from proxmox_swarm.swarm.engine.managers import Swarm

    cluster = next(iter(recorded.of("Cluster").values()), None)
    if cluster is None:
        return None
    from proxmox_swarm.swarm.objects.live_subnets import live_subnets  # loads the Docker and SSH libraries

    try:
        live = live_subnets(Swarm(targets(cluster["managers"]), cluster["cluster_id"]))
    except OperationError:
        return None
    return [
        Range(subnet, f"network {name} in the swarm")
        for name, fields in live.items()
        if (not networks[name]["subnets"] if name in networks else name not in before)
        for subnet in subnets.subnets_of(fields)
    ]


def _full(spec: Json, uses: Mapping[str, Use], used: Mapping[str, Use]) -> list[str]:
    """The networks that have no address for the additional task of a start-first update."""
    names = sorted(subnets.networks_of(spec) & uses.keys() & used.keys())
    return [f"network {name} has no free address" for name in names if uses[name].spare == used[name].spare == 0]


def _live(old: Outputs) -> Outputs | None:
    """What a refresh would record of a service: nothing if it is gone. None if no manager answers."""
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.services import drift  # loads the Docker and SSH libraries

    written, accept = plain(old.get("written")) or {}, plain(old.get("accept"))
    found = drift.observe(Swarm(targets(old["managers"]), old["cluster_id"]), _fields(old), written, accept=accept)
    if found is None:
        return None
    return {**found.fields, "trouble": found.trouble} if found.fields else {}


def _never_scheduled(name: str, reasons: Sequence[str]) -> str:
    return (
        f"{name}: its update could never finish. deploy.update_config.order is start-first, and there is no room for a "
        f"new task beside the old ones: {'; '.join(reasons)}. Write order: stop-first, or make room"
    )


def _fields(outputs: Outputs) -> dict[str, Any]:
    return {key: value for key, value in plain(dict(outputs)).items() if service_spec.is_field(key)}


def _spec(outputs: Outputs) -> Json:
    return service_spec.spec_of(_fields(outputs))


def _restarts(spec: Json, old: Outputs, stack: StackSpec, settings: Settings, recorded: Recorded) -> bool:
    """Whether the engine would replace the service's tasks in an update (swarmkit manager/orchestrator/task.go)."""
    declared, before = service_spec.fields_of(spec), _fields(old)
    if declared.get("mode") != before.get("mode"):
        return False  # the service is removed first
    for kind, key in (("secrets", "secret_name"), ("configs", "config_name")):
        for place, entry in (declared.get(kind) or {}).items():
            was = (before.get(kind) or {}).get(place)
            if isinstance(entry, dict) and isinstance(was, dict):
                if was[key] in _engine_names(kind, entry[key], was[key], stack, settings, recorded):
                    entry[key] = was[key]
            elif was is not None:
                declared[kind][place] = was
    return not service_spec.is_same(
        *(
            {key: value for key, value in side.items() if key not in service_spec.IN_PLACE}
            for side in (declared, before)
        )
    )


def _engine_names(kind: str, name: str, was: str, stack: StackSpec, settings: Settings, recorded: Recorded) -> set[str]:
    """The names that a secret or config may have after this run. One that another stack makes counts as unchanged."""
    generated = recorded.workloads("Generated")
    content = getattr(stack, kind).get(name)
    value = settings.secrets.get(name) if kind == "secrets" else None
    if content is None and value is None:
        return {was}
    if kind == "configs":
        return {versioned_names.engine_name(name, versioned_names.plain(content.data, content.templating or ""))}
    if content is not None:
        text, templating = secret_text.of_bytes(content.data), content.templating or ""
    elif isinstance(value, SecretStr):
        text, templating = value.get_secret_value(), ""
    else:
        return (
            {was}
            if not isinstance(value, Generate) or generated.get(name, {}).get("generation") == value.generate
            else set()
        )
    keys = (outputs["value"] for one, outputs in generated.items() if one.endswith("-versions"))
    return {versioned_names.engine_name(name, versioned_names.keyed(key, text, templating)) for key in keys}
