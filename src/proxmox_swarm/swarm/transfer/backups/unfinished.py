"""Find and remove what a killed restore has left: the services that load its dumps, and its staged copies.

Each staged copy is recorded in a label of the swarm before it is made, so that no node has to be searched.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.remote.volume_data import STAGING_SUFFIX
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import LEADER_TIMEOUT, retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects import swarm_labels
from proxmox_swarm.swarm.objects.labels import LOADS_DUMP
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, DataPath, VolumeData

_PREFIX = "proxmox-swarm.staged."
#: Seconds for which the container of a removed service may still add files to its copy.
STOP_TIMEOUT = 15.0


def record(swarm: Swarm, path: DataPath) -> None:
    """Record that a path gets a staged copy. Raises OperationError."""
    deadline = swarm.deadline(LEADER_TIMEOUT)
    records = {_label(path): json.dumps([path.node.node, path.path, path.volume])}
    swarm_labels.write(swarm.manager(deadline).engine, records, deadline)


def notes(swarm: SwarmInfo, services: Sequence[Service]) -> list[str]:
    """Return the notes of `status`. It cannot tell a command that was killed from one that is running."""
    found = [f"the service {one.name}" for one in services if LOADS_DUMP in one.spec.labels]
    found += [_describe(*staged) for staged in _records(swarm).values()]
    text = "a restore or a verification is running, or was interrupted. In that case, `proxmox-swarm up` removes"
    return [printable(f"{text} {', '.join(found)}")] if found else []


def remove(swarm: Swarm, hosts: Sequence[Target], data: VolumeData = SSH_DATA) -> Iterator[str]:
    """Remove all loading services and staged copies, and describe each. Raises OperationError."""
    deadline = swarm.deadline(LEADER_TIMEOUT)
    engine, by_name = swarm.manager(deadline).engine, {host.node: host for host in hosts}
    for service in retry_until(engine.services, deadline):
        if LOADS_DUMP in service.spec.labels:
            none_if_missing(partial(engine.remove, "services", service.id))
            yield f"removed {service.name}, which an interrupted command left"
    for label, (node, path, volume) in _records(retry_until(engine.swarm_inspect, deadline)).items():
        if node not in by_name:
            swarm_labels.write(engine, {label: None}, swarm.deadline(LEADER_TIMEOUT))
        elif clear(swarm, DataPath(by_name[node], path, volume), data):
            yield printable(f"removed {_describe(node, path, volume)}, which an interrupted restore left")


def clear(swarm: Swarm, path: DataPath, data: VolumeData) -> bool:
    """Remove a staged copy and its record. Return False if its node has not removed it. Raises OperationError."""

    def attempt() -> bool | None:
        with suppress(CommandFailed):
            data.clear(path)
            return True
        return None

    with suppress(HostError):
        if swarm.deadline(STOP_TIMEOUT).poll(attempt, 2.0):
            deadline = swarm.deadline(LEADER_TIMEOUT)
            swarm_labels.write(swarm.manager(deadline).engine, {_label(path): None}, deadline)
            return True
    return False


def _label(path: DataPath) -> str:
    return _PREFIX + hashlib.sha256(repr((path.node.node, path.path)).encode()).hexdigest()[:12]


def _records(swarm: SwarmInfo) -> dict[str, tuple[str, str, str]]:
    found = {}
    for label, text in swarm_labels.records(swarm, _PREFIX).items():
        with suppress(ValueError, TypeError):
            node, path, volume = json.loads(text)
            found[label] = node, path, volume
    return found


def _describe(node: str, path: str, volume: str) -> str:
    return f"the copy {volume or path}{STAGING_SUFFIX} on {node}"
