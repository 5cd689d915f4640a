"""Preserve a swarm while its only manager is rebuilt. The new machine starts as the same node, as after a reboot.

The Raft state is copied while dockerd runs, so a rebuild that is refused later causes no downtime. dockerd is stopped
just before the machine is deleted, and only if the swarm still matches the copy. Each step can be repeated.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import RebuildRefused, SwarmError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import unfinished_tasks
from proxmox_swarm.swarm.membership import drain
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles
from proxmox_swarm.swarm.services.images import is_built

#: The largest archive in bytes. Pulumi encrypts and writes its whole state at every step, so a large secret is slow.
MAX_SIZE = 32 << 20
#: Seconds for the requests to a working manager.
REQUEST_TIMEOUT = 30.0
ADD_MANAGERS = (
    "Add two managers first: with three managers, the others keep the Raft state while one is rebuilt. "
    "Nothing was changed."
)


@dataclass(frozen=True)
class LiveSwarm:
    """The live swarm at the time of the copy, as the manager reported it.

    ``digest`` covers everything that users can change in the swarm. ``ready`` are the ids of the ready nodes. ``tasks``
    are the tasks on the manager, and ``services`` are the healthy services that had a task there.
    """

    digest: str = ""
    unlock_key: str = field(default="", repr=False)
    ready: Sequence[str] = ()
    tasks: Sequence[str] = ()
    services: Sequence[str] = ()


@dataclass(frozen=True)
class Copy:
    """A manager's identity and Raft state, including the swarm's secrets and keys. ``taken`` is in UTC."""

    archive: bytes = field(repr=False)
    taken: str
    running: LiveSwarm

    @property
    def sha256(self) -> str:
        """The digest of the archive."""
        return hashlib.sha256(self.archive).hexdigest()

    def text(self) -> str:
        """Serialize the copy to a string that :meth:`of` can parse."""
        archive = base64.b64encode(self.archive).decode()
        return json.dumps({"archive": archive, "taken": self.taken, "running": asdict(self.running)})

    @classmethod
    def of(cls, text: str) -> Copy:
        """Parse a string that :meth:`text` returned."""
        found = json.loads(text)
        return cls(base64.b64decode(found["archive"]), found["taken"], LiveSwarm(**found["running"]))


def save(
    target: Target, *, mark: bool, earlier: Copy | None = None, access: Access = SSH, files: StateFiles = SSH_FILES
) -> Copy | None:
    """Copy the manager's Raft state, or return None if the machine has none. dockerd may be running, locked or broken.

    With ``mark``, :func:`is_waiting` is true until :func:`restore`. If the engine is stopped, the unlock key comes from
    the ``earlier`` copy. Raises RebuildRefused, HostError, EngineError.
    """
    disk = files.look(target)
    if disk.position is None:
        return None
    if disk.recovering or not disk.attached:
        raise _refused(target, "a recovery on this node has not finished", "Run `proxmox-swarm recover` again first.")
    if mark:
        _hold_services(access, target)
    # Read the swarm before copying the files. A change in between then makes `stop` refuse, instead of being lost.
    running = _read_running(access, target) or LiveSwarm(unlock_key=earlier.running.unlock_key if earlier else "")
    archive = files.copy(target, disk.root, mark=mark).data
    if len(archive) > MAX_SIZE:
        cause = f"the swarm's Raft state is {len(archive) >> 20} MiB, and at most {MAX_SIZE >> 20} MiB can be saved"
        raise _refused(target, cause, ADD_MANAGERS)
    return Copy(archive, cluster_time.utc().isoformat(timespec="seconds"), running)


def is_waiting(target: Target, *, files: StateFiles = SSH_FILES) -> bool:
    """Return whether this is the machine that was copied, and its rebuild is still pending. Raises HostError."""
    return files.is_marked(target, files.look(target).root)


def is_finished(target: Target, *, files: StateFiles = SSH_FILES) -> bool:
    """Return whether the machine has Raft state and no pending rebuild, so no copy is needed. Raises HostError."""
    disk = files.look(target)
    return disk.position is not None and disk.attached and not files.is_marked(target, disk.root)


def stop(target: Target, copy: Copy, *, access: Access = SSH, files: StateFiles = SSH_FILES) -> None:
    """Stop dockerd and its containers on the copied machine. A timer restarts dockerd if the machine is not deleted.

    Raises RebuildRefused if the swarm was changed after the copy; HostError, EngineError.
    """
    try:
        if not is_waiting(target, files=files):  # a replacement machine that never received the state
            return
    except HostError:
        return
    current = _read_running(access, target)
    if current is not None and current.digest != copy.running.digest:
        cause = f"the swarm was changed after its state was saved at {copy.taken}"
        raise _refused(target, cause, "Run `up` again to save the current state. Nothing was changed.")
    access.stop_engine(target)


def restore(target: Target, copy: Copy, *, timeout: float, access: Access = SSH, files: StateFiles = SSH_FILES) -> bool:
    """Start the swarm on the machine, from the copy unless it has its own Raft state. Return whether the copy was used.

    With autolock, the engine is unlocked if the copy contains the key. Raises SwarmError, HostError.
    """
    disk = files.look(target)
    empty = disk.position is None
    if empty:
        files.put(target, disk.root, Packed(copy.archive, copy.sha256), attached=True)
    else:
        files.resume(target, disk.root)
    local = await_engine(target, timeout, access=access)
    if local is not None and local.state == "locked" and copy.running.unlock_key:
        autolock.unlock(access, target, copy.running.unlock_key)
        local = await_engine(target, timeout, access=access)
    if local is None or local.state == "inactive":
        raise SwarmError(
            "starting the swarm from its saved state",
            target=str(target),
            cause=f"the node is not a working manager after {timeout:.0f} s",
            hint="Check `journalctl -u docker` on that node, then run `up` again. The saved state is kept.",
        )
    return empty


def await_engine(target: Target, timeout: float, *, access: Access = SSH) -> LocalSwarm | None:
    """Wait until a starting engine is a working manager, locked or in no swarm. Return its state, or None on timeout."""

    def settled() -> LocalSwarm | None:
        local = get_local_swarm_info(access, target)
        return local if local is not None and (local.manages or local.state in ("locked", "inactive")) else None

    return Deadline.after(timeout, access.clock).poll(settled, 0.5)


def await_workload(target: Target, copy: Copy, *, timeout: float, access: Access = SSH) -> None:
    """Wait until the workers have reconnected and the old machine's tasks are replaced. Raises SwarmError."""
    local = get_local_swarm_info(access, target)
    if local is None or not local.manages:
        return
    engine, deadline = access.engine(target), Deadline.after(timeout, access.clock)
    missing: list[str] = []

    def is_recovered() -> bool | None:
        listed = nodes.list_nodes(engine, deadline)
        missing[:] = [
            f"node {node.hostname} is {node.state}"
            for node in listed
            if node.id in copy.running.ready and not node.is_ready
        ]
        old = [task for task in unfinished_tasks(engine, local.node_id, deadline) if task.id in copy.running.tasks]
        missing.extend(f"task {task.id} of the old machine is not replaced" for task in old)
        return not missing or None

    if deadline.poll(is_recovered, 0.5) is None:
        raise SwarmError("waiting for the swarm", target=str(target), cause="; ".join(missing))
    # The new machine gets its built images later in the run.
    built = {service.id for service in retry_until(engine.services, deadline) if is_built(service.spec.image)}
    drain.await_services(engine, set(copy.running.services) - built, target, deadline)


def _hold_services(access: Access, target: Target) -> None:
    """Keep the only manager's services with their data. The restored swarm would otherwise start them on any node."""
    local = get_local_swarm_info(access, target)
    if local is not None and local.manages and len(local.managers) == 1:
        swarm, engine = Swarm([target], local.cluster_id, access), access.engine(target)
        if node := nodes.get(engine, local.node_id, swarm.deadline(REQUEST_TIMEOUT)):
            drain.prepare(swarm, engine, node, target)


def _read_running(access: Access, target: Target) -> LiveSwarm | None:
    """Read the live swarm, or return None if the node is no working manager. Raises RebuildRefused if it has peers."""
    local = get_local_swarm_info(access, target)
    if local is None or not local.control:
        return None
    if others := [address for address in local.managers if address != local.node_address]:
        # Raft does not allow a member to lose entries that it has acknowledged to the others.
        cause = f"this node is declared as the only manager, but the swarm has other managers at {', '.join(others)}"
        raise _refused(
            target, cause, "Declare those managers, or first remove them in a separate `up`. Nothing was changed."
        )
    if not local.manages:
        return None
    engine, deadline = access.engine(target), Deadline.after(REQUEST_TIMEOUT, access.clock)
    return LiveSwarm(
        digest=retry_until(lambda: _digest(engine), deadline),
        unlock_key=retry_until(engine.swarm_unlock_key, deadline),
        ready=[node.id for node in nodes.list_nodes(engine, deadline) if node.is_ready],
        tasks=[task.id for task in unfinished_tasks(engine, local.node_id, deadline)],
        services=sorted(drain.healthy_services_on(engine, local.node_id, deadline)),
    )


def _digest(engine: EngineApi) -> str:
    """Return a digest of the swarm's objects and keys. Tasks are omitted, because the swarm derives them from services."""
    listed = [*engine.nodes(), *engine.services(), *engine.stored_files("secrets"), *engine.stored_files("configs")]
    swarm = engine.swarm_inspect()
    content = {
        "specs": {item.id: item.raw_spec for item in listed},
        "networks": sorted(item.id for item in engine.networks() if item.is_swarm_scoped),
        "swarm": [swarm.raw_spec, swarm.join_tokens, engine.swarm_unlock_key()],
    }
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


def _refused(target: Target, cause: str, hint: str) -> RebuildRefused:
    return RebuildRefused("rebuilding the only manager", target=str(target), cause=cause, hint=hint)
