"""An in-memory swarm: machines and engines that behave like moby, with a clock that only calls and waits advance.

It reproduces measured engine behavior: error codes and messages, asynchronous role changes, nodes that go down some
time after their machine, ghost nodes, removed nodes that stay active, and versions that change without a second writer.
"""

from __future__ import annotations

import copy
import hashlib
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host.facts import Disk, HostFacts
from proxmox_swarm.host.probes import Results
from proxmox_swarm.host.storage import PathFacts
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine import node_view
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.ports import PortSpec
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.status.report import GIB
from tests.unit.swarm.fake.services import EngineServices, WorldServices, node_certificate
from tests.unit.swarm.fake.tasks import without_placement

#: The number of missed heartbeats after which a node is down.
MISSED_HEARTBEATS = 3
ELECTION = 12.0
ROLE_DELAY = 0.4
#: A node renews its certificate some time after a root rotation has begun.
RENEWAL = 2.0
NOT_A_MANAGER = "This node is not a swarm manager. Use docker swarm init or join."
NO_LEADER = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few are online."
TIMED_OUT = "Timeout was reached before node joined. The attempt to join the swarm will continue in the background."
BAD_TOKEN = "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster"
LOCKED = "Swarm is encrypted and needs to be unlocked before it can be used."
SEQUENCE = "rpc error: code = Unknown desc = update out of sequence"


INITIAL_SPEC: dict[str, Any] = {
    "Name": "default",
    "Labels": {},
    "Orchestration": {"TaskHistoryRetentionLimit": 5},
    "Raft": {"SnapshotInterval": 10000, "ElectionTick": 10, "HeartbeatTick": 1},
    "Dispatcher": {"HeartbeatPeriod": 5_000_000_000},
    "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000},
}


@dataclass
class Node:
    """A node object in a swarm's store."""

    id: str
    hostname: str
    address: str
    spec: dict[str, Any]
    in_raft: bool
    issuer: str = ""
    version: int = 10
    last_beat: float = field(default=0.0, compare=False)
    created: float = field(default=0.0, compare=False)
    changed: float = field(default=0.0, compare=False)
    tasks: list[dict[str, Any]] = field(default_factory=list)
    engine_labels: dict[str, str] = field(default_factory=dict)


@dataclass
class FakeSwarm:
    """The Raft store of one swarm."""

    id: str
    pem: str
    nodes: dict[str, Node] = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    spec: dict[str, Any] = field(default_factory=dict)
    version: int = 5
    pool: list[str] = field(default_factory=list)
    services: dict[str, dict[str, Any]] = field(default_factory=dict)
    unplaced: list[dict[str, Any]] = field(default_factory=list)  # tasks that no node was found for
    objects: dict[str, dict[str, dict[str, Any]]] = field(default_factory=dict)  # by kind and id
    unlock_key: str = ""
    next_pem: str = ""  # the new CA during a root rotation
    forced: int = 0

    def token(self, role: str) -> str:
        return f"SWMTKN-1-{ca_digest36(self.pem)}-{self.secrets[role]}"


@dataclass
class Machine:
    """A host with an engine. ``certificate`` is what is on its disk: (swarm id, node id, role)."""

    target: Target
    engine_id: str
    online: bool = True
    state: str = "inactive"
    certificate: tuple[str, str, str] | None = None
    expired: bool = False
    engine_up: bool = True
    unit: str = "active"  # the state of dockerd's systemd unit
    last_log_line: str = ""  # the last line of a dockerd that does not start
    error: str = "rpc error: code = Unavailable desc = connection error"  # reported in state "error"
    hostname: str = ""  # set if it was changed after the first boot
    restarted: bool = False  # dockerd restarted its swarm component, and now permanently reports "error"
    disks: tuple[Disk, ...] = (Disk("/", 50 * GIB, 40 * GIB),)
    issued: float = 0.0
    expires: float = 90 * 86400.0
    lock: str = ""  # the unlock key that encrypts its key file
    #: The number of upcoming unlocks that leave it without a network agent (moby, UnlockSwarm races with agentClose).
    lost_unlocks: int = 0
    network_agent: bool = True
    last_online: float = 0.0
    volumes: dict[str, dict[str, Any]] = field(default_factory=dict)
    folders: dict[str, bool] = field(default_factory=dict)  # the paths that exist, and whether each has content
    file_systems: dict[str, str] = field(default_factory=dict)  # types by mount point; "data" is the data disk
    containers: list[dict[str, Any]] = field(
        default_factory=list
    )  # the running ones, as GET /containers/json lists them
    detected_address: str = (
        ""  # the address that the engine detects if the machine lacks the requested advertise address
    )
    advertised_address: str = ""  # the address in docker-state.json, if the machine's address has changed
    saved_certificate: tuple[str, str, str] | None = None  # a certificate on the disk of an engine that is in no swarm


class World(WorldServices):
    """All machines and swarms. ``sequence_errors`` is the number of upcoming writes that fail with a conflict."""

    def __init__(self, names: Sequence[str]) -> None:
        self.now = 1000.0
        self.lock = threading.RLock()
        self.clock = Clock(lambda: self.now, self.pass_time)
        self.machines: dict[str, Machine] = {}
        self.swarms: dict[str, FakeSwarm] = {}
        self.events: list[tuple[float, Callable[[], None]]] = []
        self.calls: list[tuple[str, str, Any]] = []
        #: With ``stop_seconds``: the running containers by task, the images of two that wrote to the same data at once,
        #: and the images of the jobs that were stopped before their end.
        self.containers: dict[str, dict[str, Any]] = {}
        self.second_writers: list[tuple[str, str]] = []
        self.stopped_jobs: list[str] = []
        self.sequence_errors = 0
        self.thread_waits = 0
        self.leader = ""  # the leader's machine name, if the test needs one
        self.lost_responses = 0  # the number of swarm updates that are applied but return an error
        self.ignores_updates = False  # whether engines accept swarm updates without applying them
        self.closed: list[str] = []
        self.secret_data: list[str] = []  # the data of every secret that was created
        self.engine_version = "29.8.2"
        #: Called before each engine request, with the node name and the method name.
        self.on_call: Callable[[str, str], None] = lambda node, call: None
        self.leaderless_until = 0.0  # the end of the current election
        self.detection_delay = 0.0  # seconds for which the leader still lists an offline manager as reachable
        self.allows_quorum_loss = False  # real engines refuse a demotion that they know would lose the quorum
        self.serial = 0
        for index, name in enumerate(names):
            self.add(name, f"10.0.0.{index + 1}")

    # Test setup and faults

    def add(self, name: str, address: str) -> Target:
        target = Target(name, address, "ansible", f"ssh-ed25519 {name}")
        self.machines[address] = Machine(target, self.new_id("engine"))
        return target

    def __getitem__(self, name: str) -> Machine:
        return next(m for m in self.machines.values() if m.target.node == name)

    def target(self, name: str) -> Target:
        return self[name].target

    def targets(self, *names: str) -> list[Target]:
        return [self.target(name) for name in names]

    def rebuild(self, name: str) -> None:
        """Replace the machine with a new one at the same address."""
        machine = self[name]
        self.machines[machine.target.address] = Machine(machine.target, self.new_id("engine"))

    def restart(self, name: str) -> None:
        """Restart dockerd. With autolock enabled, a manager is then locked."""
        machine = self[name]
        machine.online = True
        if machine.certificate is not None:
            machine.state = "locked" if machine.lock else "active"
            node = self.node_of(machine)
            if node is not None and machine.certificate[2] == "manager" and node.spec["Role"] == "worker":
                # It restarted after leaving Raft but before getting its worker certificate, so it rejoins Raft.
                node.in_raft = True

    def build(self, managers: Sequence[str], workers: Sequence[str] = ()) -> FakeSwarm:
        """Create a settled swarm of these machines, and clear the recorded calls."""
        first = self.engine(self.target(managers[0]))
        first.swarm_init({"AdvertiseAddr": f"{self.target(managers[0]).address}:2377"})
        swarm = self.swarm_of(self[managers[0]])
        for name in [*managers[1:], *workers]:
            role = "manager" if name in managers else "worker"
            self.engine(self.target(name)).swarm_join(
                {
                    "AdvertiseAddr": f"{self.target(name).address}:2377",
                    "RemoteAddrs": [f"{self.target(managers[0]).address}:2377"],
                    "JoinToken": swarm.token(role),
                }
            )
            self.pass_time(3)
        self.calls.clear()
        return swarm

    def pass_time(self, seconds: float) -> None:
        if threading.current_thread() is not threading.main_thread():
            self.thread_waits += 1
            if self.thread_waits % 10 == 0:
                time.sleep(0.001)  # a waiting thread must not use up the fake time of the working thread
        with self.lock:
            end = self.now + seconds
            while due := sorted((e for e in self.events if e[0] <= end), key=lambda e: e[0])[:1]:
                self.now = max(self.now, due[0][0])
                self.events.remove(due[0])
                due[0][1]()
            self.now = end
            quorate = {name for name, swarm in self.swarms.items() if self.quorate(swarm)}
            for machine in self.machines.values():
                machine.last_online = self.now if machine.online else machine.last_online
                node = self.node_of(machine)
                if node is not None and machine.certificate[0] in quorate:
                    node.last_beat = self.now
                    self._sync_node(self.swarms[machine.certificate[0]], node, machine)
            for swarm in self.swarms.values():
                self._end_root_rotation(swarm)

    def _sync_node(self, swarm: FakeSwarm, node: Node, machine: Machine) -> None:
        """Give a node a certificate from the current CA and, if it is a manager, the unlock key."""
        machine.lock = swarm.unlock_key if machine.certificate[2] == "manager" else ""
        if not swarm.next_pem:
            node.issuer = swarm.pem

    def _end_root_rotation(self, swarm: FakeSwarm) -> None:
        if swarm.next_pem and all(node.issuer == swarm.next_pem for node in swarm.nodes.values()):
            swarm.pem, swarm.next_pem = swarm.next_pem, ""
            swarm.secrets = {role: self.new_id("secret") for role in swarm.secrets}
            swarm.version += 1

    def renew(self, swarm: FakeSwarm) -> None:
        """Issue certificates from the new CA to online nodes, and to the others when they return."""
        for node in swarm.nodes.values():
            if swarm.next_pem and self.alive(swarm, node):
                node.issuer = swarm.next_pem
        if swarm.next_pem:
            self.events.append((self.now + RENEWAL, lambda: self.renew(swarm)))

    # State queries

    def new_id(self, kind: str) -> str:
        self.serial += 1
        return hashlib.sha256(f"{kind} {self.serial}".encode()).hexdigest()[:25]

    def swarm_of(self, machine: Machine) -> FakeSwarm:
        return self.swarms[machine.certificate[0]]

    def node_of(self, machine: Machine) -> Node | None:
        """Return the node object that this machine sends heartbeats for."""
        if not machine.online or machine.state != "active" or machine.certificate is None:
            return None
        return self.swarms[machine.certificate[0]].nodes.get(machine.certificate[1])

    def machine_of(self, swarm: FakeSwarm, node: Node) -> Machine | None:
        for machine in self.machines.values():
            if (held := machine.certificate) and held[1] == node.id and held[0] == swarm.id:
                return machine
        return None

    def alive(self, swarm: FakeSwarm, node: Node) -> bool:
        machine = self.machine_of(swarm, node)
        return machine is not None and self.node_of(machine) is node

    def reachable(self, swarm: FakeSwarm, node: Node) -> bool:
        """A Raft member counts as reachable if any manager of the swarm responds at its address (moby#34722)."""
        machine = self.machines.get(node.address)
        return (
            machine is not None
            and (machine.online or self.now - machine.last_online < self.detection_delay)
            and machine.state == "active"
            and machine.certificate is not None
            and machine.certificate[0] == swarm.id
            and machine.certificate[2] == "manager"
        )

    def quorate(self, swarm: FakeSwarm) -> bool:
        members = [n for n in swarm.nodes.values() if n.in_raft]
        return sum(self.alive(swarm, n) for n in members) >= majority(len(members)) if members else False

    # Access

    def engine(self, target: Target) -> FakeEngine:
        return FakeEngine(self, target)

    def cluster_on_disk(self, target: Target, root: str) -> str:
        certificate = self.reach(target).certificate
        return certificate[0] if certificate else ""

    def role_on_disk(self, target: Target, root: str) -> str:
        certificate = self.reach(target).certificate
        return certificate[2] if certificate else ""

    def host_facts(self, target: Target, mounts: Sequence[str]) -> HostFacts:
        machine = self.reach(target)
        pem = ""
        if machine.certificate is not None:
            pem = node_certificate(machine.certificate[0], self.now + machine.issued, self.now + machine.expires)
        return HostFacts(self.now, machine.disks, pem, machine.unit, machine.last_log_line)

    def probe(self, target, probes):
        self.reach(target)
        return Results()

    def path_facts(self, target: Target, paths: Sequence[str]) -> list[PathFacts]:
        """A volume has content unless its entry says ``empty``."""
        machine, found = self.reach(target), []
        volumes = {f"/var/lib/docker/volumes/{name}/_data": not v.get("empty") for name, v in machine.volumes.items()}
        content = machine.folders | volumes
        for path in paths:
            point = max((one for one in machine.file_systems if f"{path}/".startswith(f"{one}/")), default="")
            kind = machine.file_systems.get(point, "ext4")
            found.append(
                PathFacts(kind.replace("data", "ext4"), kind == "data", path in content, not content.get(path))
            )
        return found

    def set_hostname(self, target: Target, name: str) -> None:
        """An agent describes its node to the managers every 20 s (swarmkit agent/agent.go, nodeUpdatePeriod)."""
        machine = self.reach(target)
        machine.hostname = name
        if node := self.node_of(machine):
            self.events.append((self.now + 20, lambda: setattr(node, "hostname", machine.hostname)))

    def closed_ports(self, joiner: Target, manager: Target, peers: Sequence[str], spec: PortSpec) -> list[str]:
        return list(self.closed)

    def stop_engine(self, target: Target) -> None:
        self.reach(target).engine_up = False
        if self.leader == target.node:
            self.leader, others = "", [m for m in self.machines.values() if m.engine_up and m.certificate]
            elected = next(m.target.node for m in others if m.certificate and m.certificate[2] == "manager")
            self.events.append((self.now + ELECTION, lambda: setattr(self, "leader", elected)))

    def start_engine(self, target: Target) -> None:
        machine = self.reach(target)
        if machine.lock and not machine.engine_up:
            machine.state = "locked"
        machine.engine_up = True

    def runs_network_agent(self, target: Target) -> bool:
        return self.reach(target).network_agent

    def addresses(self, target: Target) -> list[str]:
        machine = self.reach(target)
        return [machine.target.address, *filter(None, [machine.detected_address])]

    def leave_as_same_node(self, target: Target, root: str) -> None:
        machine = self.reach(target)
        machine.saved_certificate, machine.certificate, machine.state = machine.certificate, None, "inactive"

    def forget_node(self, target: Target, root: str) -> None:
        self.reach(target).saved_certificate = None

    def reach(self, target: Target) -> Machine:
        machine = self.machines.get(target.address)
        if machine is None or not machine.online:
            raise Unreachable("connecting by SSH", target=str(target), cause="no answer", hint="Check it.")
        return machine


class FakeEngine(EngineServices):
    """The engine at an address. It implements :class:`EngineApi`, including moby's quirks."""

    def __init__(self, world: World, target: Target) -> None:
        self.world = world
        self.target = target

    @property
    def where(self) -> str:
        return str(self.target)

    def _call(self, name: str, detail: Any = None) -> Machine:
        self.world.on_call(self.target.node, name)
        with self.world.lock:
            self.world.calls.append((self.target.node, name, detail))
            self.world.pass_time(0.01)
            machine = self.world.reach(self.target)
            if not machine.engine_up:
                raise Unreachable(f"asking for {name}", target=self.where, cause="Cannot connect to the Docker daemon")
            return machine

    def _error(self, status: int, text: str) -> EngineError:
        return EngineError(status, text, target=self.where)

    def _manage(self, name: str, detail: Any = None) -> tuple[Machine, FakeSwarm]:
        machine = self._call(name, detail)
        if machine.state == "locked":
            raise self._error(503, LOCKED)
        if machine.state != "active" or machine.certificate[2] != "manager":
            raise self._error(503, NOT_A_MANAGER)
        swarm = self.world.swarm_of(machine)
        if not self.world.quorate(swarm) or machine.certificate[1] not in swarm.nodes:
            self.world.pass_time(5)
            raise self._error(500, NO_LEADER)
        if self.world.now < self.world.leaderless_until:
            raise self._error(500, NO_LEADER)
        return machine, swarm

    def info(self) -> LocalSwarm:
        machine = self._call("info")
        swarm: dict[str, Any] = {
            "LocalNodeState": "error" if machine.restarted and machine.state == "active" else machine.state,
            "NodeID": "",
            "NodeAddr": "",
            "ControlAvailable": False,
            "Error": machine.error if machine.state == "error" else "",
        }
        if machine.certificate and machine.state != "inactive":
            cluster, node_id, role = machine.certificate
            store = self.world.swarms[cluster]
            # An engine that is locked, or whose swarm component failed, reports no node ID (measured with 26.1).
            swarm["NodeID"] = "" if machine.state in ("locked", "error") else node_id
            if machine.expired:
                swarm["Error"] = "error while loading TLS certificate: certificate not valid after 2026-01-01"
            swarm["NodeAddr"] = machine.advertised_address or machine.detected_address or machine.target.address
            swarm["RemoteManagers"] = [
                {"NodeID": n.id, "Addr": f"{n.address}:2377"} for n in store.nodes.values() if n.in_raft
            ]
            node = store.nodes.get(node_id)
            left_raft = node is not None and node.spec["Role"] == "worker" and not node.in_raft
            if role == "manager" and machine.state == "active" and not left_raft:
                swarm["ControlAvailable"] = True
                if self.world.now < self.world.leaderless_until:
                    swarm["Error"] = NO_LEADER
                elif self.world.quorate(store) and node_id in store.nodes:
                    swarm["Cluster"] = {"ID": cluster}
                else:
                    self.world.pass_time(20)
                    swarm["Error"] = NO_LEADER
        return local_swarm(
            {
                "Name": machine.hostname or machine.target.node,
                "ID": machine.engine_id,
                "Swarm": swarm,
                "DockerRootDir": "/var/lib/docker",
            }
        )

    def version(self) -> dict[str, Any]:
        self._call("version")
        return {"Version": "29.8.2", "ApiVersion": "1.52"}

    def swarm_inspect(self) -> SwarmInfo:
        _, swarm = self._manage("swarm_inspect")
        return SwarmInfo(
            {
                "ID": swarm.id,
                "Version": {"Index": swarm.version},
                "Spec": copy.deepcopy(swarm.spec),
                "RootRotationInProgress": bool(swarm.next_pem),
                "TLSInfo": {"TrustRoot": swarm.pem, "CertIssuerPublicKey": swarm.next_pem or swarm.pem},
                "JoinTokens": {"Manager": swarm.token("manager"), "Worker": swarm.token("worker")},
                "DefaultAddrPool": swarm.pool,
                "SubnetSize": 24,
                "DataPathPort": 4789,
            }
        )

    def swarm_init(self, body: dict[str, Any]) -> str:
        machine = self._call("swarm_init", body)
        with self.world.lock:
            if machine.state != "inactive":
                raise self._error(503, "This node is already part of a swarm.")
            swarm = FakeSwarm(
                self.world.new_id("swarm"),
                f"pem {self.world.serial}",
                secrets={"manager": "m" * 25, "worker": "w" * 25},
                pool=list(body.get("DefaultAddrPool") or ["10.0.0.0/8"]),
                spec=copy.deepcopy(INITIAL_SPEC),
            )
            self.world.swarms[swarm.id] = swarm
            return self._add_node(machine, swarm, "manager", "active").id

    def swarm_join(self, body: dict[str, Any]) -> None:
        machine = self._call("swarm_join", body)
        with self.world.lock:
            if machine.state != "inactive":
                raise self._error(503, "This node is already part of a swarm.")
            remote = self.world.machines.get(body["RemoteAddrs"][0].rpartition(":")[0])
            if remote is None or not remote.online:
                machine.state = "pending"
                self.world.pass_time(20)
                raise self._error(503, TIMED_OUT)
            if remote.state != "active" or remote.certificate[2] != "manager":
                self.world.pass_time(10)
                raise self._error(503, "connect: connection refused")
            swarm = self.world.swarm_of(remote)
            role = next((r for r in ("manager", "worker") if swarm.token(r) == body["JoinToken"]), None)
            if role is None:
                self.world.pass_time(10)
                raise self._error(400, BAD_TOKEN)
            machine.advertised_address = ""
            if machine.saved_certificate:  # swarmkit node/node.go, loadSecurityConfig
                machine.certificate, machine.saved_certificate, machine.state = (
                    machine.saved_certificate,
                    None,
                    "active",
                )
                return
            self._add_node(machine, swarm, role, body.get("Availability") or "active")

    def _add_node(self, machine: Machine, swarm: FakeSwarm, role: str, availability: str) -> Node:
        node = Node(
            self.world.new_id("node"),
            machine.hostname or machine.target.node,
            machine.detected_address or machine.target.address,
            {"Role": role, "Availability": availability, "Labels": {}},
            in_raft=role == "manager",
            issuer=swarm.next_pem or swarm.pem,
            last_beat=self.world.now,
            created=self.world.now,
            changed=self.world.now,
        )
        swarm.nodes[node.id] = node
        machine.state = "active"
        machine.certificate = (swarm.id, node.id, role)
        machine.lock = swarm.unlock_key if role == "manager" else ""
        return node

    def swarm_leave(self, *, force: bool = False) -> None:
        machine = self._call("swarm_leave", force)
        if machine.state == "inactive":
            raise self._error(503, "This node is not part of a swarm")
        if machine.certificate and machine.certificate[2] == "manager" and not force and machine.state == "active":
            raise self._error(
                503, "You are attempting to leave the swarm on a node that is participating as a manager."
            )
        machine.state, machine.certificate, machine.lock = "inactive", None, ""

    def swarm_unlock_key(self) -> str:
        return self._manage("swarm_unlock_key")[1].unlock_key

    def swarm_unlock(self, key: str) -> None:
        machine = self._call("swarm_unlock")
        if machine.state != "locked":
            raise self._error(409, "swarm is not locked")
        if key != machine.lock:
            raise self._error(401, "invalid key provided")
        machine.state = "active"
        machine.network_agent, machine.lost_unlocks = not machine.lost_unlocks, max(machine.lost_unlocks - 1, 0)
        if machine.certificate[2] == "manager" and not self.world.quorate(self.world.swarm_of(machine)):
            self.world.pass_time(10)
            raise Unreachable("unlocking", target=self.where, cause="no answer in 10 s")

    def swarm_update(self, version: int, spec: dict[str, Any], **rotate: bool) -> None:
        _, swarm = self._manage("swarm_update", spec)
        if self._conflict(swarm) or version != swarm.version:
            raise self._error(500, SEQUENCE)
        if self.world.ignores_updates:
            return
        swarm.spec, swarm.version = copy.deepcopy(spec), swarm.version + 1
        for role, flag in (("worker", "rotateWorkerToken"), ("manager", "rotateManagerToken")):
            if rotate.get(flag):
                swarm.secrets[role] = self.world.new_id("secret")
        locks = (spec.get("EncryptionConfig") or {}).get("AutoLockManagers")
        if not locks:
            swarm.unlock_key = ""
        elif not swarm.unlock_key or rotate.get("rotateManagerUnlockKey"):
            swarm.unlock_key = f"SWMKEY-1-{self.world.new_id('key')}"
        forced = (spec.get("CAConfig") or {}).get("ForceRotate") or 0
        if forced != swarm.forced:
            swarm.forced, swarm.next_pem = forced, f"pem {self.world.new_id('ca')}"
            self.world.events.append((self.world.now + RENEWAL, lambda: self.world.renew(swarm)))
        if self.world.lost_responses:
            self.world.lost_responses -= 1
            raise self._error(500, "rpc error: code = DeadlineExceeded desc = context deadline exceeded")

    def nodes(self) -> list[node_view.Node]:
        _, swarm = self._manage("nodes")
        return [self._node_view(swarm, node) for node in swarm.nodes.values()]

    def node(self, node_id: str) -> node_view.Node:
        _, swarm = self._manage("node", node_id)
        return self._node_view(swarm, self._find(swarm, node_id))

    def _find(self, swarm: FakeSwarm, node_id: str) -> Node:
        if node_id not in swarm.nodes:
            raise self._error(404, f"node {node_id} not found")
        return swarm.nodes[node_id]

    def _conflict(self, stored: FakeSwarm | Node) -> bool:
        if self.world.sequence_errors:
            self.world.sequence_errors -= 1
            stored.version += 1
            return True
        return False

    def _state(self, swarm: FakeSwarm, node: Node) -> str:
        down_after = MISSED_HEARTBEATS * swarm.spec["Dispatcher"]["HeartbeatPeriod"] / 1e9
        if self.world.alive(swarm, node) or self.world.now - node.last_beat < down_after:
            return "ready"
        return "down"

    def _node_view(self, swarm: FakeSwarm, node: Node) -> node_view.Node:
        raw: dict[str, Any] = {
            "ID": node.id,
            "Version": {"Index": node.version},
            "CreatedAt": _timestamp(node.created),
            "UpdatedAt": _timestamp(max(node.changed, node.last_beat)),
            "Spec": copy.deepcopy(node.spec),
            "Description": {
                "Hostname": node.hostname,
                "Platform": {"Architecture": "x86_64", "OS": "linux"},
                "Engine": {"EngineVersion": self.world.engine_version, "Labels": dict(node.engine_labels)},
                "TLSInfo": {"CertIssuerPublicKey": node.issuer},
            },
            "Status": {"State": self._state(swarm, node), "Addr": node.address},
        }
        if node.in_raft:
            reachable = "reachable" if self.world.reachable(swarm, node) else "unreachable"
            machine = self.world.machine_of(swarm, node)
            leads = machine is not None and machine.target.node == self.world.leader
            raw["ManagerStatus"] = {"Addr": f"{node.address}:2377", "Reachability": reachable, "Leader": leads}
        return node_view.Node(raw)

    def node_update(self, node_id: str, version: int, spec: dict[str, Any]) -> None:
        _, swarm = self._manage("node_update", (node_id, copy.deepcopy(spec)))
        with self.world.lock:
            node = self._find(swarm, node_id)
            if self._conflict(node) or version != node.version:
                raise self._error(500, SEQUENCE)
            for key in ("Role", "Availability"):
                if not spec.get(key):
                    raise self._error(400, f'invalid {key}: ""')
            if spec["Role"] == "worker" and node.spec["Role"] == "manager":
                self._may_demote(swarm, node)
            changed = spec["Role"] != node.spec["Role"]
            node.spec, node.version = copy.deepcopy(spec), node.version + 1
            node.changed = self.world.now
            if self.world.stop_seconds is not None:
                self._node_changed(swarm, node)
            elif spec["Availability"] == "drain" and self.world.alive(swarm, node):
                node.tasks = [
                    {**task, "Status": {"State": "shutdown"}} if task.get("ends") else task for task in node.tasks
                ]
            if changed:
                self.world.events.append((self.world.now + ROLE_DELAY, lambda: self._raft(swarm, node, spec["Role"])))

    def _may_demote(self, swarm: FakeSwarm, node: Node) -> None:
        raft = [n for n in swarm.nodes.values() if n.in_raft]
        if not node.in_raft:
            raise self._error(404, "can't find manager in raft memberlist")
        if len(raft) == 1:
            raise self._error(400, "attempting to demote the last manager of the swarm")
        left = [n for n in raft if n is not node and self.world.alive(swarm, n)]
        if len(left) < majority(len(raft) - 1) and not self.world.allows_quorum_loss:
            raise self._error(400, "can't remove member from the raft: this would result in a loss of quorum")

    def _raft(self, swarm: FakeSwarm, node: Node, role: str) -> None:
        node.in_raft = role == "manager"
        node.version += 1
        # The node gets its new certificate some time later.
        self.world.events.append((self.world.now + ROLE_DELAY, lambda: self._certify(swarm, node, role)))

    def _certify(self, swarm: FakeSwarm, node: Node, role: str) -> None:
        machine = self.world.machine_of(swarm, node)
        if machine is None or node.spec["Role"] != role:
            return
        if machine.online and machine.state == "active":
            machine.certificate = (swarm.id, node.id, role)
        else:  # an offline engine requests the certificate when it returns
            self.world.events.append((self.world.now + 1, lambda: self._certify(swarm, node, role)))

    def node_remove(self, node_id: str, *, force: bool = False) -> None:
        _, swarm = self._manage("node_remove", (node_id, force))
        node = self._find(swarm, node_id)
        if node.in_raft and node.spec["Role"] == "manager":
            raise self._error(400, f"node {node_id} is a cluster manager and is a member of the raft cluster.")
        if self._state(swarm, node) == "ready" and not force:
            raise self._error(400, f"node {node_id} is not down and can't be removed")
        del swarm.nodes[node_id]

    def tasks(self, filters: Mapping[str, list[str]]) -> list[Task]:
        _, swarm = self._manage("tasks", dict(filters))
        placed = [{"NodeID": node.id, **task} for node in swarm.nodes.values() for task in node.tasks]
        keys = {"node": "NodeID", "service": "ServiceID", "id": "ID"}
        # The engine looks up each service and node first, and an empty list is no filter (moby daemon/cluster/tasks.go).
        filters = {key: values for key, values in filters.items() if values}
        ids = {name: one["ID"] for one in swarm.services.values() for name in (one["ID"], one["Spec"]["Name"])}
        for kind, known in (("service", ids), ("node", swarm.nodes)):
            if missing := [name for name in filters.get(kind, ()) if name not in known]:
                raise self._error(404, f"{kind} {missing[0]} not found")
        if "service" in filters:
            filters["service"] = [ids[name] for name in filters["service"]]
        # Tasks of standalone containers are listed only on request (moby daemon/cluster/tasks.go).
        runtimes = filters.get("runtime") or ["container"]
        placed = [task for task in placed if task.get("Spec", {}).get("Runtime", "container") in runtimes]
        filters = {key: value for key, value in filters.items() if key != "runtime"}
        if filters.get("_up-to-date"):
            services = {service_id: service["Spec"]["TaskTemplate"] for service_id, service in swarm.services.items()}
            placed = [
                t for t in placed if without_placement(t["Spec"]) == without_placement(services.get(t["ServiceID"], {}))
            ]
            filters = {key: value for key, value in filters.items() if key != "_up-to-date"}
        return [
            Task(copy.deepcopy(task))
            for task in [*(swarm.unplaced if "container" in runtimes else ()), *placed]
            if all(task.get(keys[key], "") in wanted for key, wanted in filters.items())
        ]


def _timestamp(seconds: float) -> str:
    """Format a timestamp as the engine does."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def in_world(function, world):
    """Wrap a function that takes a ``Swarm`` first, so that it reaches ``world`` instead of SSH."""
    return lambda swarm, *args, **options: function(replace(swarm, access=world), *args, **options)
