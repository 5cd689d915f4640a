"""Turn Pulumi's resource events into progress steps that are named after a node or service."""

from __future__ import annotations

import json
import re
from collections.abc import Callable

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.common.steps import BOARD, LEAVING, Step, progress_line
from proxmox_swarm.state import Kind, Resource, Urn
from proxmox_swarm.state.resource import Json
from proxmox_swarm.state.urn import DYNAMIC, PROXMOX

#: The labels of a running and a finished step, by the last part of the resource's type and the operation.
STEP_LABELS = {
    ("File", "create"): ("downloading the image", "image downloaded"),
    ("VmLegacy", "create"): ("creating the VM", "VM created"),
    ("VmLegacy", "update"): ("changing the VM", "VM changed"),
    ("VmLegacy", "import"): ("importing the VM", "VM imported"),
    ("VmLegacy", "delete"): ("deleting the VM", "VM deleted"),
    ("HostState", "create"): ("booting", "booted"),
    ("HostState", "update"): ("applying host settings", "host settings applied"),
    ("Cluster", "create"): ("initializing", "initialized"),
    ("Member", "create"): ("joining the swarm", "joined the swarm"),
    ("Member", "update"): ("updating the node", "node updated"),
    ("Member", "delete"): ("taking the node out of service", "taken out of service"),
    ("Images", "create"): ("preparing the built images", "images ready"),
    ("Images", "update"): ("preparing the built images", "images ready"),
    ("Service", "create"): ("starting tasks", "service deployed"),
    ("Service", "update"): ("updating tasks", "service updated"),
}
#: The other resource types that get their own progress lines, with the noun for each.
NOUNS = {
    "Service": "service",
    "Network": "network",
    "Secret": "secret",
    "Config": "config",
    "Firewall": "firewall",
    "VmFirewall": "VM firewall",
    "Mount": "mount",
    "Ldap": "LDAP login",
    "RouteWait": "wait for the network",
    "VirtualIp": "virtual IP",
    "GlusterServer": "GlusterFS server",
    "GlusterVolume": "GlusterFS volume",
}
#: The nouns of the types whose steps are shown only while they run.
MINOR_NOUNS: dict[str, str] = {
    Kind.AFTER_UP: "hook",
    Kind.AUTOLOCK: "autolock setting",
    Kind.BEFORE_JOIN: "hook",
    Kind.CA_ROTATION: "root CA",
    Kind.CLAIM: "reservation of the VM ID",
    Kind.CLUSTER: "swarm",
    Kind.CLUSTER_SETTINGS: "swarm settings",
    Kind.DEPARTURE: "membership in the swarm",
    Kind.EXTERNAL: "list of external objects",
    Kind.IMAGE: "VM image",
    Kind.SNIPPET: "cloud-init file",
    Kind.FIREWALL_PEER: "firewall rules",
    Kind.FIRST_BOOT: "first-boot settings",
    Kind.GENERATED: "generated value",
    Kind.HA: "HA entry",
    f"{PROXMOX}index/harule:Harule": "HA rule",
    Kind.HOST_CLAIM: "reservation of the host",
    Kind.HOST_STATE: "host settings",
    Kind.IMAGES: "built images",
    Kind.IN_SWARM: "hook",
    Kind.RESTORED_STATE: "Raft state",
    Kind.SAVED_STATE: "copy of the Raft state",
    Kind.TOKEN_ROTATION: "join tokens",
    Kind.UNDECLARED: "list of undeclared nodes",
    Kind.VOLUMES: "list of volumes",
}
VERBS = {
    "create": ("creating", "created"),
    "update": ("updating", "updated"),
    "delete": ("removing", "removed"),
    "import": ("importing", "imported"),
}
#: The resource types whose removal is also printed as a permanent line in a terminal.
REMOVED = {
    "Service": "service",
    "Network": "network",
    "Secret": "secret",
    "Config": "config",
    "Member": "node",
    "VmLegacy": "VM",
}
#: The labels of the refresh steps that can be slow.
READS = {"VmLegacy": "reading the VM", "HostState": "reading host settings", "Member": "reading the node"}
PREPARING = ("preparing the host", "host prepared")
TAKING_OVER = ("taking over", "taken over")
DRAINING = ("draining, then leaving the swarm", "drained, left the swarm")


def resource_in(step: Json) -> Resource:
    """Return the resource of an engine event's step: as it will be, or for a deletion as it was."""
    return Resource({**(step.get("new") or step.get("old") or {}), "urn": step["urn"], "type": step.get("type")})


def noun_of(resource: Resource) -> str:
    """Return the noun for a resource in progress lines."""
    kind = resource.short_type
    return (
        REMOVED.get(kind) or NOUNS.get(kind) or re.sub(r"(?<=[a-z])(?=[A-Z])", " ", kind.removesuffix("Legacy")).lower()
    )


class ResourceSteps:
    """A listener that updates the progress board during one Pulumi run. ``say`` gets a line for each removal."""

    def __init__(self, say: Callable[[str], None], *, changes: bool = True) -> None:
        """Create the listener. Pass ``changes=False`` for a preview, whose steps change nothing."""
        self._say, self._changes = say, changes
        #: each running step with its result, by URN
        self._running: dict[Urn, tuple[Step, str]] = {}
        #: the kind and name of each object that a create step finds already there
        self._existing: set[tuple[str, str]] = set()

    def feed(self, line: str | bytes) -> None:
        """Process one line of the event log."""
        self.take(json.loads(line))

    def take(self, event: Json) -> None:
        """Process one event."""
        if started := event.get("resourcePreEvent"):
            self._start(started["metadata"])
        elif finished := event.get("resOutputsEvent"):
            self._finish(finished["metadata"])
        elif failure := event.get("resOpFailedEvent"):
            self._running.pop(failure["metadata"]["urn"], None)
            BOARD.end(failure["metadata"]["urn"], failed=True)
        elif (found := event.get("effect")) and (effect := Effect.of(found)).topic is Topic.TAKEOVER:
            self._existing.add((effect.kind, effect.name))

    def note(self, subject: str, message: str) -> None:
        """Show a provider's message about a node or service as the current activity of its step."""
        urns = [urn for urn in self._running if urn.type.startswith(DYNAMIC) and urn.name == subject]
        for urn in urns:
            step, _ = self._running[urn]
            if message != LEAVING:
                step.doing = message
            elif urn.type == Kind.MEMBER:
                step.doing, self._running[urn] = DRAINING[0], (step, DRAINING[1])

    def _start(self, metadata: Json) -> None:
        resource = resource_in(metadata)
        operation, kind, urn = metadata["op"].partition("-")[0], resource.short_type, resource.urn
        if resource.is_component or resource.is_builtin or _is_retained(metadata):
            return
        noun = f"the {MINOR_NOUNS.get(resource.type) or noun_of(resource)}"
        if operation == "refresh" and (kind in READS or kind in NOUNS):
            doing, result = READS.get(kind, f"reading {noun}"), ""
        elif operation in VERBS and self._changes:
            verb, done = VERBS[operation]
            doing, result = STEP_LABELS.get(
                (kind, operation), (f"{verb} {noun}", f"{noun.removeprefix('the ')} {done}")
            )
            if (kind, operation) == ("HostState", "create") and resource.on_existing_host:
                doing, result = PREPARING
            key = ("swarm", "") if kind == "Cluster" else (REMOVED.get(kind), resource.name)
            if metadata["op"] == "create" and key in self._existing:
                doing, result = TAKING_OVER
        else:
            return
        # Our other resources only record values and finish at once. Every resource of a user's program gets a line.
        is_managed = resource.is_dynamic or resource.in_cluster
        major = (kind, operation) in STEP_LABELS or kind in NOUNS or not is_managed
        subject = resource.name if kind == "VmLegacy" else resource.node or resource.name
        step = Step(
            "swarm" if kind == "Cluster" else subject, doing, minor=not (result and major), changes=bool(result)
        )
        self._running[urn] = step, result
        BOARD.start(urn, step)

    def _finish(self, metadata: Json) -> None:
        resource = resource_in(metadata)
        urn, kind = resource.urn, resource.short_type
        step, result = self._running.pop(urn, (None, ""))
        removed = self._changes and metadata["op"] == "delete" and kind in REMOVED and not _is_retained(metadata)
        if step is not None and not step.changes:  # a refresh that finds the resource missing ends as "delete" too
            removed = False
        BOARD.end(urn, result, silent=removed)
        if removed:
            detail = f": {result}" if result == DRAINING[1] else ": deleted" if kind == "VmLegacy" else ""
            seconds = BOARD.clock() - step.started if step else 0
            self._say(progress_line("removed", f"{REMOVED[kind]} {resource.name}{detail}", seconds))


def _is_retained(metadata: Json) -> bool:
    """Return whether a deletion only drops the resource from the state."""
    return metadata["op"].startswith("delete") and Resource(metadata.get("old") or {}).retained
