"""Random changes to a declaration, or manual changes to the swarm. They depend only on the random source.

Each kind is a function from that source and a declaration to a :class:`Change`, or None where it does not apply.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from tests.chaos.declaration import Declaration, Node
from tests.chaos.moments import Step

#: The maximum number of drained or paused nodes: services need nodes to run on.
MAX_INACTIVE = 2
SPARE = Node("default", "pve02", 4400, 60, "worker", cpu=2, memory=1, labels={"spare": "yes"})
SPARES = {"spare-1": SPARE, "spare-2": replace(SPARE, host="pve03", id=4401, ip=61)}
#: Removing a node deletes its data disk, and the probe's data is on those disks.
REMOVABLE = (*SPARES, "swarmpit-mgmt")


@dataclass(frozen=True)
class Change:
    """A change: its description, the resulting declaration, the affected nodes and its steps in ``up``.

    ``manual_edits`` are (node, shell script) pairs that run as root before ``up``. ``rejoins`` are the nodes that have
    a new node ID afterwards.
    """

    description: str
    declared: Declaration
    nodes: tuple[str, ...]
    steps: tuple[Step, ...]
    manual_edits: tuple[tuple[str, str], ...] = ()
    rejoins: tuple[str, ...] = ()


Kind = Callable[[Random, Declaration], Change | None]


def _updates(*nodes: str, kind: str = "swarm:Member") -> tuple[Step, ...]:
    return tuple(Step(kind, name, "updating") for name in nodes)


def label(rng: Random, current: Declaration) -> Change:
    """Set, change or remove a label on one or two nodes."""
    after, words = current, []
    names = rng.sample(sorted(current.nodes), rng.choice((1, 2)))
    for name in names:
        labels = dict(current.nodes[name].labels)
        if "tier" in labels and rng.random() < 0.4:
            del labels["tier"]
        else:
            labels["tier"] = rng.choice([tier for tier in ("a", "b", "c", "d") if tier != labels.get("tier")])
        after = after.node(name, labels=labels)
        words.append(f"{name} tier={labels.get('tier', '(none)')}")
    return Change(f"label {', '.join(words)}", after, tuple(names), _updates(*names))


def availability(rng: Random, current: Declaration) -> Change:
    """Drain, pause or reactivate a node."""
    inactive = sorted(name for name, node in current.nodes.items() if node.availability != "active")
    names = inactive if len(inactive) >= MAX_INACTIVE else sorted(current.nodes)
    name = rng.choice(names)
    value = "active" if name in inactive else rng.choice(("drain", "pause"))
    return Change(f"{value} {name}", current.node(name, availability=value), (name,), _updates(name))


def roles(rng: Random, current: Declaration) -> Change | None:
    """Promote two workers, demote two managers, or do one of each."""
    ups, downs = sorted(set(current.workers) - set(SPARES)), sorted(current.managers)
    kinds: list[tuple[int, int]] = [(1, 1), (2, 0) if len(downs) < 5 else (0, 2)]
    promotions, demotions = rng.choice(kinds)
    choices = []
    for up, down in itertools.product(
        itertools.combinations(ups, promotions), itertools.combinations(downs, demotions)
    ):
        after = current
        for name in up:
            after = after.node(name, role="manager")
        for name in down:
            after = after.node(name, role="worker")
        if after.has_valid_managers():
            choices.append((up, down, after))
    if not choices:
        return None
    up, down, after = rng.choice(choices)
    words = [*(f"promote {name}" for name in up), *(f"demote {name}" for name in down)]
    return Change(", ".join(words), after, up + down, _updates(*up, *down))


def rebuild(rng: Random, current: Declaration) -> Change:
    """Rebuild one or two machines by raising their generation."""
    names = rng.sample(sorted(current.nodes), rng.choice((1, 1, 2)))
    after = current
    for name in names:
        after = after.node(name, generation=current.nodes[name].generation + 1)
    steps = tuple(
        Step(kind, name, operation)
        for name in names
        for kind, operation in (
            ("swarm:Member", "deleting"),
            ("vmLegacy:VmLegacy", "deleting"),
            ("vmLegacy:VmLegacy", "creating"),
            ("swarm:HostState", "creating"),
            ("swarm:Member", "creating"),
        )
    )
    return Change(f"rebuild {', '.join(names)}", after, tuple(names), steps, rejoins=tuple(names))


def hardware(rng: Random, current: Declaration) -> Change:
    """Change a node's CPU or memory, which needs a power cycle."""
    name = rng.choice(sorted(current.nodes))
    node = current.nodes[name]
    change: dict[str, Any] = rng.choice(({"cpu": 6 - node.cpu}, {"memory": 1.25 if node.memory == 1 else 1}))
    words = ", ".join(f"{key} {value}" for key, value in change.items())
    steps = (*_updates(name), Step("vmLegacy:VmLegacy", name, "updating"))
    return Change(f"{words} for {name}", current.node(name, **change), (name,), steps)


def daemon(rng: Random, current: Declaration) -> Change:
    """Change a key of daemon.json that needs either a reload or a restart of dockerd."""
    key, values = rng.choice((("default-shm-size", ("96M", "128M")), ("max-concurrent-downloads", (4, 5))))
    value = values[0] if current.daemon.get(key) != values[0] else values[1]
    after = replace(current, daemon={**current.daemon, key: value})
    names = sorted(current.nodes)
    steps = tuple(Step("swarm:HostState", name, "updating") for name in names)
    return Change(f"daemon.json {key}={value}", after, tuple(names), steps)


def members(rng: Random, current: Declaration) -> Change | None:
    """Add or remove a worker."""
    absent = sorted(name for name in SPARES if name not in current.nodes)
    present = sorted(name for name in REMOVABLE if name in current.workers)
    if absent and (not present or rng.random() < 0.5):
        name = rng.choice(absent)
        after = replace(current, nodes={**current.nodes, name: SPARES[name]})
        creating = ("swarm:Claim", "vmLegacy:VmLegacy", "swarm:HostState", "swarm:Member")
        steps = tuple(Step(kind, name, "creating") for kind in creating)
        return Change(f"add {name}", after, (name,), steps, rejoins=(name,))
    if not present:
        return None
    name = rng.choice(present)
    steps = tuple(Step(kind, name, "deleting") for kind in ("swarm:Member", "vmLegacy:VmLegacy"))
    return Change(f"remove {name}", current.without(name), (name,), steps)


def cluster(rng: Random, current: Declaration) -> Change:
    """Change a cluster-wide setting."""
    key, values = rng.choice(
        (
            ("taskHistory", (3, 4)),
            ("snapshotInterval", (5000, 6000)),
            ("certificateExpiry", ("60d", "70d")),
            ("labels", ({"site": "one"}, {"site": "two"})),
        )
    )
    value = values[0] if current.cluster.get(key) != values[0] else values[1]
    after = replace(current, cluster={**current.cluster, key: value})
    return Change(f"cluster {key}={value}", after, (), (Step("swarm:ClusterSettings", "managers", "updating"),))


def manual_edits(rng: Random, current: Declaration) -> Change:
    """Make a manual change that the next ``up`` must revert."""
    name = rng.choice(sorted(current.nodes))
    manager = rng.choice(sorted(current.managers))
    worker = rng.choice(sorted(set(current.workers) - set(SPARES)))
    leave = "docker swarm leave --force" if current.nodes[name].role == "manager" else "docker swarm leave"
    available = "pause" if current.nodes[name].availability == "active" else "active"
    edits: tuple[tuple[str, tuple[tuple[str, str], ...], tuple[str, ...], tuple[Step, ...], tuple[str, ...]], ...] = (
        ("labels edited", ((manager, f"docker node update --label-add tier=hand {name}"),), (name,), _updates(name), ()),
        (f"set to {available}", ((manager, f"docker node update --availability {available} {name}"),), (name,),
         _updates(name), ()),
        ("promoted", ((manager, f"docker node promote {worker}"),), (worker,), _updates(worker), ()),
        ("made to leave", ((name, leave),), (name,), _updates(name), (name,)),
        ("removed from the list", ((manager, f"docker node rm --force {worker}"),), (worker,), _updates(worker),
         (worker,)),
        ("daemon.json edited", ((name, "echo '{}' > /etc/docker/daemon.json"),), (name,),
         _updates(name, kind="swarm:HostState"), ()),
    )  # fmt: skip
    description, scripts, names, steps, rejoins = rng.choice(edits)
    return Change(f"by hand: {names[0]} {description}", current, names, steps, scripts, rejoins)


KINDS: tuple[Kind, ...] = (
    label, availability, roles, rebuild, hardware, daemon, members, cluster, manual_edits,
)  # fmt: skip
#: The weight of each kind. Changes to machines and managers are the most likely to fail.
WEIGHTS = (2, 2, 4, 4, 2, 2, 3, 1, 3)


def draw(rng: Random, current: Declaration) -> Change:
    """Draw a change of any kind, or sometimes a combination of two."""
    first = _one(rng, current)
    if rng.random() < 0.25:
        second = _one(rng, first.declared)
        # Manual edits run before `up`, when the other change has not been applied yet.
        if not set(first.nodes) & set(second.nodes) and not second.manual_edits:
            return Change(
                f"{first.description} + {second.description}",
                second.declared,
                first.nodes + second.nodes,
                first.steps + second.steps,
                first.manual_edits,
                first.rejoins + second.rejoins,
            )
    return first


def _one(rng: Random, current: Declaration) -> Change:
    while True:
        change = rng.choices(KINDS, WEIGHTS)[0](rng, current)
        if change is not None:
            return change


def as_json(change: Change) -> str:
    """Serialize a change for comparison."""
    return json.dumps([change.description, change.declared.settings(), change.manual_edits], sort_keys=True)
