"""Record the home node of node-local data, and express it in Swarm's placement.

The records are labels of the swarm's spec, so they outlive nodes and services, and every project reads the same ones.
Each home is mirrored as a label on its node, and the services that use the data have a constraint on that label. A move or
a renamed node therefore changes no service, and a rollback cannot send a service to an old copy.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict, dataclass, replace
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects import swarm_labels

#: The start of a home's label, both in the swarm's spec and on its node.
PREFIX = "proxmox-swarm.data."
_VALUE = "home"
#: The service label that contains the constraint which a job got for its data.
_JOB_LABEL = "proxmox-swarm.follows-data"


@dataclass(frozen=True)
class Home:
    """The node that has the data with this ``key`` (see ``Mount.key``), by the node's name in the settings."""

    key: str
    node: str
    #: The service that has this copy for itself, if other services use the same key on another node.
    service: str = ""
    #: The target of an unfinished move. No node has the label meanwhile, so the data's services cannot run.
    moving_to: str = ""
    #: The nodes on which a move may have left an outdated copy.
    copies: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        object.__setattr__(self, "copies", tuple(self.copies))  # JSON has a list

    def renamed(self, names: Mapping[str, str]) -> Home:
        """Return the home with the new names of renamed nodes."""
        node, moving_to, *copies = (names.get(name, name) for name in (self.node, self.moving_to, *self.copies))
        return replace(self, node=node, moving_to=moving_to, copies=tuple(copies))

    def arrived(self, node: str) -> Home:
        """Return the home after its data has been put on a node."""
        return replace(self, node=node, moving_to="", copies=tuple(sorted({*self.copies, self.node} - {node, ""})))

    @property
    def label(self) -> str:
        """The name of the home's labels. A constraint's key may contain only letters, digits and ``_.-``."""
        readable = re.sub(r"[^\w.-]+", "-", self.key, flags=re.ASCII).strip("-")
        if readable == self.key and not self.service:
            return PREFIX + readable
        digest = hashlib.sha256(f"{self.key}\0{self.service}".encode()).hexdigest()[:8]
        return f"{PREFIX}{readable[-48:]}.{digest}"

    @property
    def constraint(self) -> str:
        """The placement constraint that keeps a service with this data."""
        return _constraint_on(self.label)


def read(engine: EngineApi, deadline: Deadline) -> list[Home]:
    """Return all homes from a manager. Raises EngineError, NoManager, and SwarmError for a damaged record."""
    return of_swarm(retry_until(engine.swarm_inspect, deadline))


def of_swarm(swarm: SwarmInfo) -> list[Home]:
    """Return the homes in a swarm object. Raises SwarmError for a damaged record."""
    found = []
    for label, text in sorted(swarm_labels.records(swarm, PREFIX).items()):
        try:
            found.append(Home(**{name: v for name, v in json.loads(text).items() if name in Home.__annotations__}))
        except (ValueError, TypeError, AttributeError):
            shown = printable(text, keep="", replacement="?")
            raise SwarmError(
                "reading the homes of the swarm's data",
                cause=f"the swarm's label {label} is not a valid record: {shown}",
                hint="Restore that label with the program that changed it, or restore a backup of the swarm.",
            ) from None
    return found


def write(
    engine: EngineApi, changed: Sequence[Home], hosts: Sequence[Target], deadline: Deadline, *, remove: bool = False
) -> None:
    """Record these homes in one step, or ``remove`` them, and then correct their labels on all nodes.

    Writing an unchanged home repairs its label. ``hosts`` identifies the nodes that have no name label yet.
    Raises EngineError, NoManager.
    """
    if not changed:
        return
    labels = {home.label for home in changed}

    def relabel(name: str, node: Node) -> Node:
        wanted = {} if remove else labels_for(name, changed)
        others = {key: value for key, value in node.labels.items() if key not in labels}
        return node.changed(labels={**others, **wanted, **({nodes.NAME_LABEL: name} if wanted else {})})

    with locked(deadline):
        _record(engine, changed, deadline, remove=remove)
        named = [(nodes.name_of(node, hosts), node) for node in nodes.list_nodes(engine, deadline)]
        # Take labels away first, so that no two nodes are a home at the same time.
        for name, node in sorted(named, key=lambda entry: bool(labels_for(entry[0], changed))):
            if labels & node.labels.keys() or labels_for(name, changed):
                none_if_missing(partial(nodes.edit, engine, node.id, partial(relabel, name), deadline))


def rename_node(engine: EngineApi, old: str, new: str, deadline: Deadline) -> None:
    """Replace a node's name in all records. Raises EngineError, NoManager."""
    _record(engine, [home.renamed({old: new}) for home in read(engine, deadline)], deadline)


def locked(deadline: Deadline) -> AbstractContextManager[None]:
    """Lock the homes on this workstation, between reading them and writing what follows from them."""
    return cluster_lock("homes", "recording the home of data", deadline.clock)


def labels_for(node: str, known: Iterable[Home]) -> dict[str, str]:
    """Return the labels that a node must have for these homes."""
    return {home.label: _VALUE for home in known if home.node == node and not home.moving_to}


def without_own_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return a node's labels without those of its homes and its name."""
    return {key: value for key, value in labels.items() if not key.startswith(PREFIX) and key != nodes.NAME_LABEL}


def find(key: str, service: str, known: Iterable[Home]) -> Home | None:
    """Return the home of the copy of this data that a service should use, or None if the data has no home."""
    by_service = {home.service: home for home in known if home.key == key}
    return by_service.get(service) or by_service.get("")


def holding(spec: ServiceSpec, known: Iterable[Home]) -> list[Home]:
    """Return the homes that a live service's constraints keep it on."""
    texts = {constraint.text for constraint in spec.constraints}
    return [home for home in known if home.constraint in texts]


def is_constrained(spec: ServiceSpec) -> bool:
    """Return whether a live service has the constraint of a home."""
    return any(map(_is_of_home, spec.constraints))


def with_constraints(spec: ServiceSpec, held: Iterable[Home] = ()) -> ServiceSpec:
    """Return a service spec with its own constraints and those of exactly these homes.

    A job is bound to the node's name instead. A move takes the home's label away, and the engine then rejects even a
    completed task, which runs the job again (swarmkit manager/orchestrator/constraintenforcer).
    """
    labels, held = dict(spec.labels), list(held)
    own = [constraint.text for constraint in spec.constraints if not _is_of_home(constraint)]
    if (added := labels.pop(_JOB_LABEL, None)) is not None and added in own:
        own.remove(added)
    wanted = [*own, *sorted({home.constraint for home in held})]
    if held and spec.mode == "replicated-job":
        labels[_JOB_LABEL] = _constraint_on(nodes.NAME_LABEL, held[0].node)
        wanted = [*own, labels[_JOB_LABEL]]
    if labels != spec.labels:
        spec = spec.with_labels(labels)
    return spec if wanted == [constraint.text for constraint in spec.constraints] else spec.with_constraints(wanted)


def _constraint_on(label: str, value: str = _VALUE) -> str:
    return f"node.labels.{label}=={value}"


def _is_of_home(constraint: Constraint) -> bool:
    """Return whether a home added this constraint. The same constraint in another spelling is the user's own."""
    label = constraint.key.node_label
    return label.startswith(PREFIX) and constraint.text == _constraint_on(label)


def _record(engine: EngineApi, changed: Sequence[Home], deadline: Deadline, *, remove: bool = False) -> None:
    texts = {home.label: json.dumps({name: v for name, v in asdict(home).items() if v}) for home in changed}
    swarm_labels.write(engine, dict.fromkeys(texts) if remove else texts, deadline)
