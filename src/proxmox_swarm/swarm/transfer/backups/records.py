"""Record in the swarm's labels what has been done with the backups, so that `status` stops asking for it.

The repository cannot hold these records, because a restore must work when it is locked or read-only.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects import swarm_labels
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.move.request import Cluster

_LOADED, _SETTLED = f"{swarm_labels.PREFIX}dump-loaded.", f"{swarm_labels.PREFIX}earlier-backups-settled."


def was_loaded(swarm: SwarmInfo, key: str, recipe: str) -> bool:
    """Return whether this cluster has loaded a dump that this recipe made of the data."""
    return _label(_LOADED, key, recipe) in swarm.labels


def is_settled(swarm: SwarmInfo, key: str) -> bool:
    """Return whether the user has restored, or decided not to restore, an earlier cluster's backup of the data."""
    return _label(_SETTLED, key) in swarm.labels


def loaded(cluster: Cluster, backups: Iterable[Backup]) -> None:
    """Record that the dumps among these backups have loaded."""
    _try(cluster, {_label(_LOADED, one.key, one.dump): one.key for one in backups if one.dump})


def restored(cluster: Cluster, backups: Iterable[Backup]) -> None:
    """Record that these backups have replaced their own data."""
    backups = list(backups)
    loaded(cluster, backups)
    # A backup of the new, empty data does not bring back that of the earlier cluster.
    _try(cluster, {_label(_SETTLED, one.key): one.key for one in backups if not one.in_swarm})


def start_fresh(cluster: Cluster, keys: Iterable[str]) -> None:
    """Record that the user keeps the present data. Raises EngineError, NoManager."""
    swarm_labels.write(cluster.engine, {_label(_SETTLED, key): key for key in keys}, cluster.limit)


def _try(cluster: Cluster, labels: dict[str, str]) -> None:
    try:
        if labels:
            swarm_labels.write(cluster.engine, labels, cluster.limit)
    except OperationError as error:  # The work itself has succeeded.
        cluster.say(f"warning: `status` may ask for this step again: {error}")


def _label(prefix: str, *parts: str) -> str:
    return prefix + hashlib.sha256("\0".join(parts).encode()).hexdigest()[:16]
