"""Find the swarm of the declared managers, or initialize a swarm if none of them is in one. Idempotent."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import (
    EngineError,
    ForeignSwarm,
    HostError,
    NoManager,
    OperationError,
    SplitDeclaration,
    SwarmError,
    SwarmLocked,
)
from proxmox_swarm.swarm.engine.local import LocalSwarm, with_port
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm, remember
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.ports import MANAGEMENT
from proxmox_swarm.swarm.engine.retry import READ_TIMEOUT, retry_until

#: Seconds to wait for unresponsive managers when other managers already have a working swarm.
STRAGGLER_TIMEOUT = 5.0


@dataclass(frozen=True)
class InitOptions:
    """The options that only ``swarm init`` can set, and the initial ``spec`` (omitted fields get Docker's defaults).

    ``data_path`` maps the names of managers to their separate addresses for overlay traffic, if they have one.
    """

    address_pool: tuple[str, ...] = ()
    subnet_size: int = 24
    data_path_port: int = 4789
    data_path: Mapping[str, str] = field(default_factory=dict)
    spec: Json = field(default_factory=dict)


@dataclass(frozen=True)
class ClusterFacts:
    """The swarm that was found or created. ``init_node`` is the manager that reported or created it."""

    cluster_id: str
    ca_digest: str
    created: bool
    init_node: str
    address_pool: tuple[str, ...] = ()
    subnet_size: int = 0
    data_path_port: int = 0


@dataclass(frozen=True)
class ClusterView:
    """The result of reading the swarm.

    ``verdict`` is ``ok``, ``unreachable`` (no manager serves requests) or ``locked`` (none serves requests, and at least
    one is locked). ``ca_digest`` is empty unless the verdict is ``ok``.
    """

    verdict: Literal["ok", "unreachable", "locked"]
    detail: str
    ca_digest: str
    facts: ClusterFacts | None
    error: OperationError | None = None

    def require(self) -> ClusterFacts:
        """Return the facts, or raise the error that prevented reading them."""
        if self.facts is None:
            raise self.error or NoManager("reading the swarm", cause=self.detail)
        return self.facts


@dataclass(frozen=True)
class _Probe:
    target: Target
    engine: EngineApi
    local: LocalSwarm | None = None
    cluster_id: str = ""
    error: OperationError | None = None

    @property
    def manages(self) -> bool:
        """Whether the node is a working manager of a swarm."""
        return self.local is not None and self.local.manages

    @property
    def settled(self) -> bool:
        """Whether the engine reported a stable state, which waiting will not change."""
        return self.local is not None and self.local.state in ("inactive", "active", "locked") and not self.local.error


def find_or_init(
    managers: Sequence[Target], init: InitOptions, *, deadline: float, access: Access = SSH
) -> ClusterFacts:
    """Return the swarm that the declared managers belong to, or create a swarm on the first manager.

    A swarm is created only if every declared manager responds within ``deadline`` seconds and none is in a swarm.
    Raises SwarmError (SplitDeclaration, ForeignSwarm, NoManager, SwarmLocked) and HostError.
    """
    name = "init " + " ".join(sorted(target.address for target in managers))
    with cluster_lock(name, "finding or initialising the swarm", access.clock):
        limit = Deadline.after(deadline, access.clock)
        probes = _probe_all(access, managers, limit)
        found = _find_swarm(probes)
        if found is not None:
            facts = _facts(found, created=False, deadline=limit)
            _require_same_init_options(facts, init, found.target)
            return facts
        first = probes[0]
        init_error = _init(first, init)
        if init_error is not None:
            # Init is not atomic: it may have created the swarm and then failed to apply the spec.
            recheck = _probe(access, first.target)
            if not recheck.manages:
                raise init_error
        initialized = limit.poll(lambda: p if (p := _probe(access, first.target)).manages else None)
        if initialized is None:
            raise SwarmError(
                "initialising the swarm",
                target=str(first.target),
                cause=f"the node is not a working manager after {deadline:.0f} s",
                hint="Check `journalctl -u docker` on that node, then run `up` again.",
            )
        return _facts(initialized, created=True, deadline=limit)


def read_cluster(swarm: Swarm) -> ClusterView:
    """Read the swarm from any manager. If none responds, return that as the verdict, with the reason in ``detail``."""
    deadline = swarm.deadline(READ_TIMEOUT)
    try:
        manager = swarm.manager(deadline)
        facts = _read_facts(manager.engine, manager.target, created=False, deadline=deadline)
    except OperationError as error:
        states = map_parallel(lambda target: get_local_swarm_info(swarm.access, target), list(swarm.managers))
        locked = any(local is not None and local.state == "locked" for local in states)
        return ClusterView("locked" if locked else "unreachable", str(error).partition("\n")[0], "", None, error)
    return ClusterView("ok", "", facts.ca_digest, facts)


def _probe(access: Access, target: Target) -> _Probe:
    engine = access.engine(target)
    try:
        local = engine.info()
        cluster_id = local.cluster_id
        if local.state != "inactive" and not cluster_id:
            # On workers and on managers without a quorum, only the certificate contains the swarm id.
            cluster_id = access.cluster_on_disk(target, local.root)
    except OperationError as error:
        return _Probe(target, engine, error=error)
    return _Probe(target, engine, local, cluster_id)


def _probe_all(access: Access, managers: Sequence[Target], deadline: Deadline) -> list[_Probe]:
    """Poll all managers in parallel until their states are stable. Wait only briefly once a working manager is found."""
    stragglers = Deadline.after(min(STRAGGLER_TIMEOUT, deadline.left), deadline.clock)
    probes = map_parallel(lambda target: _probe(access, target), list(managers))
    while not all(probe.settled for probe in probes):
        if deadline.over or (stragglers.over and any(probe.manages for probe in probes)):
            break
        deadline.clock.sleep(0.2)
        pending = [probe.target for probe in probes if not probe.settled]
        renewed = {probe.target: probe for probe in map_parallel(lambda target: _probe(access, target), pending)}
        probes = [renewed.get(probe.target, probe) for probe in probes]
    return probes


def _find_swarm(probes: Sequence[_Probe]) -> _Probe | None:
    """Return a working manager, or None if a new swarm should be created. Raise an error if neither is safe."""
    swarms: dict[str, list[_Probe]] = {}
    for probe in probes:
        if probe.local is not None and probe.local.state != "inactive" and probe.cluster_id:
            swarms.setdefault(probe.cluster_id, []).append(probe)
    if len(swarms) > 1:
        raise SplitDeclaration(
            "looking for the swarm of the declared managers",
            cause="the managers are in different swarms: "
            + "; ".join(f"{', '.join(str(p.target) for p in found)} in {key}" for key, found in swarms.items()),
            hint="Decide which swarm to keep. Remove the other managers from their swarm, or from the settings.",
        )
    working = next((probe for probe in probes if probe.manages), None)
    if working is not None:
        return working
    locked = next((p for p in probes if p.local is not None and p.local.state == "locked"), None)
    if locked is not None:
        raise SwarmLocked(
            "looking for the swarm of the declared managers",
            target=str(locked.target),
            cause="the swarm is locked",
            hint="Run `proxmox-swarm unlock`, or `docker swarm unlock` on each manager; then run `up` again.",
        )
    if swarms:
        cluster_id, members = next(iter(swarms.items()))
        addresses = sorted({a for p in members if p.local is not None for a in p.local.managers})
        states = "; ".join(f"{p.target}: {_state(p)}" for p in probes)
        if any(p.local is not None and (p.local.control or p.local.error) for p in members):
            raise NoManager(
                f"looking for a working manager of swarm {cluster_id}",
                cause=states,
                hint="Bring a majority of the managers back online, then run `up` again. No new swarm was created.",
            )
        raise ForeignSwarm(
            "looking for the swarm of the declared managers",
            cause=f"{', '.join(str(p.target) for p in members)}: worker of swarm {cluster_id}, whose managers are at "
            f"{', '.join(addresses) or 'unknown addresses'}",
            hint="Declare those managers as well, or remove the nodes from that swarm first.",
        )
    unsettled = [probe for probe in probes if not probe.settled]
    if unsettled:
        raise NoManager(
            "initialising the swarm",
            cause="; ".join(f"{p.target}: {_state(p)}" for p in unsettled),
            hint="A new swarm is created only when every declared manager responds, because one of them may already be "
            "in a swarm. Start each listed node or remove it from the settings, then run `up` again.",
        )
    return None


def _state(probe: _Probe) -> str:
    if probe.local is None:
        return probe.error.cause.partition("\n")[0] if probe.error is not None else "no answer"
    return f"{probe.local.state} {probe.local.error}".strip()


def _init(first: _Probe, options: InitOptions) -> OperationError | None:
    address = with_port(first.target.address, MANAGEMENT)
    body = {
        "ListenAddr": address,
        "AdvertiseAddr": address,
        "DataPathAddr": options.data_path.get(first.target.node, ""),
        "DataPathPort": options.data_path_port,
        "DefaultAddrPool": list(options.address_pool),
        "SubnetSize": options.subnet_size,
        "ForceNewCluster": False,
        "Availability": "active",
        "Spec": options.spec,
    }
    try:
        first.engine.swarm_init(body)
    except (EngineError, HostError) as error:
        return error
    return None


def _require_same_init_options(facts: ClusterFacts, init: InitOptions, where: Target) -> None:
    """Raise SwarmError if the settings differ from the swarm's init options, which can never be changed."""
    different = []
    if init.address_pool and facts.address_pool and sorted(init.address_pool) != sorted(facts.address_pool):
        different.append(f"addressPool: [{', '.join(facts.address_pool)}]")
    if facts.subnet_size and init.subnet_size != facts.subnet_size:
        different.append(f"subnetSize: {facts.subnet_size}")
    if init.data_path_port != facts.data_path_port:
        different.append(f"dataPathPort: {facts.data_path_port}")
    if different:
        raise SwarmError(
            f"taking over swarm {facts.cluster_id}",
            target=str(where),
            cause=f"the swarm was initialised with {', '.join(different)}, which cannot be changed",
            hint="Set the same values under `cluster`. Nothing was changed.",
        )


def _facts(probe: _Probe, *, created: bool, deadline: Deadline) -> ClusterFacts:
    facts = _read_facts(probe.engine, probe.target, created=created, deadline=deadline)
    remember(facts.cluster_id, probe.target)
    return facts


def _read_facts(engine: EngineApi, target: Target, *, created: bool, deadline: Deadline) -> ClusterFacts:
    swarm = retry_until(engine.swarm_inspect, deadline)
    return ClusterFacts(
        cluster_id=swarm.id,
        ca_digest=ca_digest36(swarm.root_ca),
        created=created,
        init_node=target.node,
        address_pool=swarm.address_pool,
        subnet_size=swarm.subnet_size,
        data_path_port=swarm.data_path_port,
    )
