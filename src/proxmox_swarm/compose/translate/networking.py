"""Translate ports, network modes, bridge networks and the names by which containers find each other."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from proxmox_swarm.compose.document import Items, Node, Scalar, Table, is_text, listed, scalars
from proxmox_swarm.compose.ports import PortEntry
from proxmox_swarm.compose.translate.translation import Exposure, Translation

#: The key under which the engine's ``host`` network is declared.
_HOST = "proxmox-swarm.host"
_BRIDGE_OPTION = "com.docker.network.bridge."


def translate(tree: Table, work: Translation) -> Table:
    """Return the file with the networks, aliases and ports that a swarm needs for the same connections."""
    aliases = _aliases(tree, work)
    services = {}
    for name, written in tree.tables("services"):
        service = _ports(name, _network_mode(name, written, work), work)
        for alias in aliases[name]:
            service = _with_alias(name, service, alias, tree.table("networks"), work)
        services[name] = service.without("container_name", "links")
    tree = tree.with_tables("networks", {name: _network(name, body, work) for name, body in tree.tables("networks")})
    if any(_HOST in service.table("networks").entries for service in services.values()):
        tree = tree.with_default(("networks", _HOST), Table.of(tree.place, external="true", name="host"))
    return tree.with_tables("services", services)


def _network_mode(name: str, service: Table, work: Translation) -> Table:
    mode, value = service.text("network_mode"), service.entries.get("network_mode")
    service = service.without("network_mode")
    if value is None or mode in ("", "bridge", "default") or mode in service.table("networks").entries:
        return service
    if mode == "host":
        if not work.may_translate("network_mode", value):
            return service
        work.report.note(value.place, f"{name}: network_mode becomes the host network of the node that runs the task")
        # Docker discards the ports of a container on the host network.
        return service.without("ports").updated({"networks": Table({_HOST: Table({}, value.place)}, value.place)})
    if mode == "none":
        consequence = "the service has ordinary network access"
        fix = "Remove network_mode, and attach the service only to its own network with internal: true"
    elif mode.startswith(("service:", "container:")):
        consequence = f"the service has its own network access, and its traffic bypasses {mode.partition(':')[2]}"
        fix = "Remove network_mode. For a VPN, run both programs in one container, or use the VPN's proxy"
    else:
        work.report.warn(value.place, "Swarm ignores network_mode; use networks: with an overlay network")
        return service
    consequence = f"Swarm does not support network_mode: {mode}, so {consequence}"
    work.exposures.append(Exposure(f"{work.report.stack}_{name}", value.place, consequence, fix))
    return service


def _ports(name: str, service: Table, work: Translation) -> Table:
    if not isinstance(ports := service.entries.get("ports"), Items):
        return service
    found: dict[object, Node] = {}
    entries = filter(None, map(PortEntry.parse, ports.items))
    public = {(*pair, entry.protocol) for entry in entries if not entry.address for pair in entry.pairs()}
    for index, item in enumerate(ports.items):
        entry = PortEntry.parse(item.without("name", "app_protocol") if isinstance(item, Table) else item)
        if entry is None:
            found[index] = item
            continue
        singles = {(*pair, entry.protocol): entry.single(*pair) for pair in entry.pairs()}
        found.update(singles.items())
        numbers = "-".join(dict.fromkeys(str(entry.published[end] or entry.target[end]) for end in (0, -1)))
        if entry.address and not public.issuperset(singles):
            consequence = (
                f"Swarm cannot limit port {numbers} to {entry.address}, so it is open on every address of the nodes"
            )
            fix = "Remove the entry, which other services do not need. To publish the port anyway, remove the address"
            work.exposures.append(
                Exposure(f"{work.report.stack}_{name}", item.place, consequence, fix, frozenset(singles))
            )
        elif len(entry.published) > len(entry.target) and work.sources.read_as != "stack":
            work.report.warn(
                item.place, f"Swarm publishes all of the ports {numbers}, where docker compose picks one; use one port"
            )
    return service.updated({"ports": Items(list(found.values()), ports.place)})


def _aliases(tree: Table, work: Translation) -> dict[str, list[Scalar]]:
    """Return the further names that Docker Compose gives to each service."""
    found: dict[str, list[Scalar]] = defaultdict(list)
    names = list(_names(tree))
    mentioned = _users_by_word(tree) if names and not work.sources.as_compose else {}
    for key, service, alias in names:
        networks = tree.table("services").table(service).tables("networks")
        declared = [item.text for _, body in networks for item in listed(body.entries.get("aliases")) if is_text(item)]
        if alias.text == service or (alias.text in declared and not work.sources.as_compose):
            continue
        if key == "hostname":
            wanted = (
                work.sources.as_compose and "{{" not in alias.text and alias.text not in tree.table("services").entries
            )
        else:  # Another stack or a configuration file may use the name, but that is no reason for a warning.
            is_used = work.sources.as_compose or key == "links" or bool(mentioned.get(alias.text, set()) - {service})
            wanted = is_used and work.may_translate(key, alias)
        found[service] += [alias] if wanted else []
    return found


def _names(tree: Table) -> Iterator[tuple[str, str, Scalar]]:
    for name, service in tree.tables("services"):
        for key in ("container_name", "hostname"):
            if is_text(value := service.entries.get(key)) and value.text:
                yield key, name, Scalar(value.text, value.place)
        for link in listed(service.entries.get("links")):
            if is_text(link) and ":" in link.text:
                other, _, alias = link.text.partition(":")
                yield "links", other, Scalar(alias, link.place)


def _users_by_word(tree: Table) -> dict[str, set[str]]:
    """Return the services whose variables or commands contain each word that may be a host name."""
    found = defaultdict(set)
    for name, service in tree.tables("services"):
        for key in service.entries.keys() & {"environment", "command", "entrypoint", "healthcheck"}:
            for word in re.findall(r"[\w.-]+", " ".join(value.text for value in scalars(service.entries[key]))):
                found[word].add(name)
    return found


def _with_alias(name: str, service: Table, alias: Scalar, declared: Table, work: Translation) -> Table:
    for network in service.table("networks").entries or ["default"]:
        external = declared.table(network).flag("external") and (declared.table(network).text("name") or network)
        present = listed(service.table("networks").table(network).entries.get("aliases"))
        is_new = not any(is_text(item) and item.text == alias.text for item in present)
        if is_new and network != _HOST and external not in ("host", "bridge"):  # Docker's own networks have no DNS.
            work.report.note(alias.place, f"{name}: the name {alias.text} becomes a network alias")
            service = service.with_item(("networks", network, "aliases"), alias)
    return service


def _network(name: str, network: Table, work: Translation) -> Table:
    report, defaults = work.report, {"enable_ipv4": True, "enable_ipv6": False}
    network = network.without(*(key for key, value in defaults.items() if network.flag(key, default=value) == value))
    driver = network.entries.get("driver")
    if driver is not None and network.text("driver") == "bridge" and not network.flag("external"):
        if work.sources.as_compose:
            report.note(driver.place, f"network {name}: the bridge becomes an overlay network, which spans the nodes")
            network = network.without("driver")
        elif work.sources.read_as is None:
            report.warn(
                driver.place,
                f"network {name} is a bridge, which does not connect nodes. To replace it with an overlay network, "
                f"remove driver, or set stacks.{report.stack}.readAs to compose",
            )
    if work.sources.as_compose and not network.text("driver"):
        for key, option in network.table("driver_opts").entries.items():
            if key == f"{_BRIDGE_OPTION}host_binding_ipv4":
                why = "Swarm ignores host_binding_ipv4, and publishes ports on every address of the nodes"
                report.refuse(option.place, why, "Remove the option, and the ports that must stay private.")
            elif key.startswith(_BRIDGE_OPTION):
                report.warn(option.place, f"an overlay network ignores {key}; remove it before the first `up`")
    return network
