"""Pulumi tells a delete nothing of what is declared now; what it has to know is kept here, in the process.

A delete gets last outputs alone: the managers in there are those of the last run, and which versions of a secret are still
wanted is not in there at all. All our resources of a run live in one process, and Pulumi checks those that are declared
before it deletes anything. So their ``check`` says it here, and the delete asks. Where nothing was said (``destroy``), no
manager counts as leaving and no version as declared.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping, Sequence

from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support.base import Props, targets

_managers: Mapping[str, str] | None = None
_away: set[str] = set()
_members: set[str] = set()
_networks: set[str] = set()
_features: set[tuple[str, str, str]] = set()
#: Of each declared node, whether the settings give its VM a start order.
_startup: dict[str, bool] = {}
#: Of each secret or config, by kind and name: its versions, and how many former ones are to be kept.
_versions: dict[tuple[str, str], dict[str, int]] = {}
#: The volumes of each declared stack, by the name that they begin with.
_volumes: dict[str, set[str]] = {}
_lock = threading.Lock()


def declare_managers(managers: Mapping[str, str], away: Collection[str] = ()) -> None:
    """These are the managers from now on, each with its address; ``away`` those that a refresh found out of reach."""
    global _managers, _away
    _managers = dict(managers)
    _away = set(away)


def is_whole_run() -> bool:
    """Whether the run is not limited by ``--target``: Pulumi checks only targets, and the swarm's settings come first."""
    return _managers is not None


def away() -> Collection[str]:
    """The managers that are away, without those whose own turn to be put right was before."""
    return frozenset(_away)


def mark_reconciled(manager: str) -> None:
    """Managers are taken one after the other: whoever comes after this one finds it back, or is not reached."""
    _away.discard(manager)


def leaving(managers: Sequence[Props]) -> list[Target]:
    """Those of recorded managers that are to be none any more. An address that a declared one has now is that one's."""
    declared = _managers
    if declared is None:
        return []
    taken = set(declared.values())
    return [target for target in targets(managers) if target.node not in declared and target.address not in taken]


def declare_member(node: str) -> None:
    """This node is declared."""
    _members.add(node)


def stays(node: str) -> bool:
    """Whether a node is neither removed nor rebuilt: what goes for a rebuild is deleted before its member is checked."""
    return node in _members


def declare_feature(feature: str, node: str, instance: str = "") -> None:
    """Record that a node is declared with a host feature. ``instance`` tells several apart, such as a mount's path."""
    _features.add((feature, node, instance))


def has_feature(feature: str, node: str, instance: str = "") -> bool:
    """Whether a node is declared with a host feature, so that deleting it is part of a replacement."""
    return (feature, node, instance) in _features


def declare_network(name: str) -> None:
    """This network is declared."""
    _networks.add(name)


def has_network(name: str) -> bool:
    """Whether a network is declared, so that deleting it is part of its replacement."""
    return name in _networks


def declare_startup(node: str, declared: bool) -> None:
    """Note whether the settings give this node's VM a start order."""
    _startup[node] = declared


def leaves_startup_alone(node: str) -> bool:
    """Whether the node is declared without a start order, so that one on its VM was set by hand."""
    return _startup.get(node) is False


def declare_version(kind: str, name: str, version: str, keep: int) -> None:
    """This version of a secret or config is wanted, and so many former ones with it."""
    with _lock:
        _versions.setdefault((kind, name), {})[version] = keep


def versions(kind: str, name: str) -> dict[str, int]:
    """The versions that are wanted, each with the number of former ones to keep."""
    with _lock:
        return dict(_versions.get((kind, name), {}))


def declare_volumes(prefix: str, names: Collection[str]) -> None:
    """A stack is declared whose volumes begin with ``prefix``; it owns or mounts those with these names."""
    with _lock:
        _volumes.setdefault(prefix, set()).update(names)


def has_volume_prefix(prefix: str) -> bool:
    """Whether a declared stack's volumes begin with this name."""
    return prefix in _volumes


def volumes() -> set[str]:
    """The volumes that declared stacks own or mount."""
    with _lock:
        return {name for names in _volumes.values() for name in names}
