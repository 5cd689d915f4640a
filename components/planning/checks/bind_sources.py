"""Warn in a preview about bind mounts whose source is missing on a node. The same `up` may still create it."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection

import pulumi.runtime

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.compose.capacity.constraints import matching_nodes
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.locations import ask_each
from proxmox_swarm.swarm.data.mounts import is_within
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services import service_spec

#: The seconds that all nodes have to respond. A slower node is skipped.
TIMEOUT = 5.0
_SOCKET, _DOCKER_ROOT = "/run/docker.sock", "/var/lib/docker"
_ON_EVERY_NODE = (_SOCKET, f"/var{_SOCKET}", "/", "/dev", "/etc", "/proc", "/run", "/sys", "/var/log", "/var/run")
#: The paths that a VM's image may have. The image's /media, /mnt, /opt and /srv are empty.
_IN_IMAGE = re.compile(
    r"/(bin|boot|dev|etc|home|lib|lib64|proc|root|run|sbin|sys|tmp|usr|var)(/.*)?|/(media|mnt|opt|srv)/?"
)


def examine(settings: Settings, planned: Planned, recorded: State, only: Collection[str] | None) -> list[Finding]:
    """Return a warning for each service and missing path.

    A member is contacted only for a new mount, a failing service or a global service, which must run on each node.
    """
    if not (pulumi.runtime.is_dry_run() and has_credentials(settings)):
        return []
    deployed = recorded.named(Kind.SERVICE, Kind.WORKLOADS)
    shared = [mount.path for mount in settings.mounts]
    # The services that need each path, by node.
    needed: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    homed = {spec.name for spec in planned.services if any(not m.read_only for m in needing_home(spec, shared))}
    for stack in (spec for name, spec in planned.specs.items() if only is None or name in only):
        for name, spec in stack.services.items():
            old = deployed[name].outputs if name in deployed else {}
            is_settled = not (old.get("trouble") or ServiceSpec(spec).is_global)
            working = _sources(plain(old.get("mounts"))) if is_settled else set()
            paths = _sources(service_spec.fields_of(spec).get("mounts")) - working - {*_ON_EVERY_NODE, *shared}
            for node in matching_nodes(ServiceSpec(spec), planned.nodes_as_read) if paths else ():
                disk = settings.nodes[node.name].data
                for path in paths - {disk and disk.mount}:
                    is_mounted_later = node.name not in recorded.members and any(is_within(path, one) for one in shared)
                    # A secret path would be visible as a command argument on the node.
                    if not (is_mounted_later or stack.hides(path)):
                        needed[node.name][path].append(name)
    logins = Logins.of(settings, recorded, with_unjoined=True).nodes
    machines = targets(login for name, login in logins.items() if name in needed)
    answers = ask_each(machines, lambda node: _missing_on(node, sorted(needed[node.node])), TIMEOUT) if machines else {}
    everywhere = {spec.name for spec in planned.services if spec.is_global}
    for name in needed.keys() - logins.keys():
        needed[name] = {path: [one for one in users if one in everywhere] for path, users in needed[name].items()}
        answers[name] = _missing_on_new_vm(settings, name, needed[name])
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


def _missing_on(node: Target, paths: list[str]) -> list[str]:
    """Ask a machine which paths it lacks. Without Docker, it gets Docker's folder when `up` installs the engine."""
    from proxmox_swarm.host import paths as host  # loads the SSH library

    missing = host.missing_paths(node, [*paths, _SOCKET], TIMEOUT)
    return [path for path in missing if path != _SOCKET and not (_SOCKET in missing and is_within(path, _DOCKER_ROOT))]


def _missing_on_new_vm(settings: Settings, name: str, paths: Collection[str]) -> list[str]:
    """Return the paths that a VM will certainly lack when it joins. A hook may create any path."""
    node = settings.nodes[name]
    if node.hooks or settings.cluster.hooks or node.adopted:
        return []
    on_disk = [path for path in paths if node.data and is_within(path, node.data.mount)]
    return [path for path in paths if path in on_disk or not _IN_IMAGE.fullmatch(path)]


def _sources(mounts: dict[str, dict[str, str] | None] | None) -> set[str]:
    """Return the bind mount sources. Skip templates such as ``{{.Task.Slot}}``, which resolve only when a task starts."""
    binds = [mount for mount in (mounts or {}).values() if mount and mount.get("type") == "bind"]
    return {mount["source"] for mount in binds if "{{" not in mount.get("source", "{{")}
