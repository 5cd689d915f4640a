"""Warn in a preview about new bind mounts whose source is missing on a node. The same `up` may still create it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection

import pulumi.runtime

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.compose.capacity.constraints import matching_nodes
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.locations import ask_each
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services import service_spec

#: The seconds that all nodes have to respond. A slower node is skipped.
TIMEOUT = 5.0
_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")


def examine(settings: Settings, planned: Planned, recorded: State, only: Collection[str] | None) -> list[Finding]:
    """Return a warning for each service and missing path. Nodes are contacted only for new mounts or failing services."""
    if not (pulumi.runtime.is_dry_run() and has_credentials(settings)):
        return []
    deployed = recorded.named(Kind.SERVICE, Kind.WORKLOADS)
    declared = {*_SOCKETS, *(mount.path for mount in settings.mounts)}
    # The services that need each path, by node.
    needed: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    homed = {spec.name for spec in planned.services if any(not m.read_only for m in needing_home(spec, declared))}
    for stack in (spec for name, spec in planned.specs.items() if only is None or name in only):
        for name, spec in stack.services.items():
            old = deployed[name].outputs if name in deployed else {}
            working = set() if old.get("trouble") else _sources(plain(old.get("mounts")))
            paths = _sources(service_spec.fields_of(spec).get("mounts")) - working - declared
            for node in matching_nodes(ServiceSpec(spec), planned.nodes_as_read) if paths else ():
                disk = settings.nodes[node.name].data
                for path in paths - {disk and disk.mount}:
                    if not stack.hides(path):  # A secret path would be visible as a command argument on the node.
                        needed[node.name][path].append(name)
    members = targets(login for name, login in Logins.recorded(recorded).nodes.items() if name in needed)
    if not members:
        return []
    from proxmox_swarm.host import paths as host  # loads the SSH library

    answers = ask_each(members, lambda node: host.missing_paths(node, sorted(needed[node.node]), TIMEOUT), TIMEOUT)
    missing_on: dict[tuple[str, str], list[str]] = defaultdict(list)
    for member, missing in answers.items():
        for path in missing:
            for service in needed[member][path]:
                missing_on[service, path].append(member)
    return [
        Finding.note(
            f"{service}: {path} does not exist on {', '.join(sorted(nodes))}, so a task there will fail unless this `up` "
            "creates the path. Constrain the service to the nodes that have its data, create the path if there is no data "
            "yet, or use a named volume"
        )
        for (service, path), nodes in sorted(missing_on.items())
        # A service that gets a home runs on a node that has the path.
        if service not in homed or not any(service in needed[node].get(path, ()) for node in answers.keys() - {*nodes})
    ]


def _sources(mounts: dict[str, dict[str, str] | None] | None) -> set[str]:
    """Return the bind mount sources. Skip templates such as ``{{.Task.Slot}}``, which resolve only when a task starts."""
    binds = [mount for mount in (mounts or {}).values() if mount and mount.get("type") == "bind"]
    return {mount["source"] for mount in binds if "{{" not in mount.get("source", "{{")}
