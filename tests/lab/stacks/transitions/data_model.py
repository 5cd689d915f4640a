"""Services with one mount each, and seeded sequences of edits and node events. Nothing here imports the product."""

from __future__ import annotations

import copy
import random
from dataclasses import dataclass, field

MANAGER, WITH_DISK, WITHOUT_DISK = NODES = ("docker-app-1", "docker-infra-1", "swarmpit-mgmt")
STACK, IMAGE, IMAGE_WITH_VOLUME = "app", "busybox:1.37.0", "192.168.2.20:5000/with-volume:1"

#: The kinds of mount, grouped by documented guarantee. These have a home; `neighbor` shares the volume of `named`.
LOCAL = ("named", "neighbor", "bind", "data-bind", "driver-bind")
#: These are lost with their task, which must be announced.
PER_TASK = ("anonymous", "image")
#: These may be lost without notice. `cache` is a volume with `proxmox-swarm.volumes: anywhere`.
DISPOSABLE = ("tmpfs", "driver-tmpfs", "system", "cache")
KINDS = (*LOCAL, *PER_TASK, *DISPOSABLE, "shared")
#: Every node has the subfolders 1 to SOURCES in each of these.
FOLDERS = {"bind": "/srv/bind", "data-bind": "/var/lib/data/bind", "driver-bind": "/srv/driver"}
SHARED_FOLDER, SOURCES = "/mnt/nas", 9

#: The events that happen without Pulumi, and those that `up` applies. `resize` restarts the VM.
INCIDENTS, CHANGES = ("outage", "restart", "drain"), ("rebuild", "resize", "removal")

#: The seconds that a slow container needs after SIGTERM. Swarm waits for 60.
SLOW_STOP = 70
#: The kinds that may stop slowly: one with a home, and one that a drain starts on another node.
SLOW_KINDS = ("named", "shared")
#: Each container writes its name to /data/writer.KIND every second, and reports a name that another has put in between.
WRITER = """
mine=/data/writer.$KIND; left=100000; trap 'left=$STOP' TERM; echo $HOSTNAME > $mine
while [ $left -gt 0 ]; do
  sleep 1 & wait; left=$((left - 1)); other=$(cat $mine); echo $HOSTNAME > $mine
  if [ -n "$other" -a "$other" != $HOSTNAME ]; then echo $other-beside-$HOSTNAME > /data/beside.$KIND; fi
done
""".replace("$", "$$")
#: The job logs its start and its end. It runs until a file named after its release exists.
JOB = """
cd /data; trap 'echo stopped $RELEASE >> jobs; exit 1' TERM; echo start $RELEASE >> jobs
until [ -e finish.$RELEASE ]; do sleep 1 & wait; done; echo end $RELEASE >> jobs
""".replace("$", "$$")
#: What begins while the job runs.
DURING_JOB = ("deploy", "drain")


@dataclass
class Service:
    name: str
    pin: str | None = None
    source: int = 1
    release: int = 1
    stop: int = 0


@dataclass
class Model:
    #: One service for each kind of mount.
    services: dict[str, Service]
    #: The settings of each declared node.
    nodes: dict[str, dict] = field(default_factory=lambda: {node: {} for node in NODES})

    #: The release of the job, which is in a stack of its own.
    job: int = 0

    def name(self, kind):
        return f"{STACK}_{self.services[kind].name}"

    def key(self, kind):
        """Return the path or volume name of a service's data."""
        kind = "named" if kind == "neighbor" else kind
        source = self.services[kind].source
        return f"{FOLDERS[kind]}/{source}" if kind in FOLDERS else f"{STACK}_{kind}-data{source}"

    def compose(self):
        services, volumes = {}, {}
        for kind, service in self.services.items():
            mounts, declared = self._mounts(kind)
            volumes |= declared
            services[service.name] = {
                "image": IMAGE_WITH_VOLUME if kind == "image" else IMAGE,
                "command": ["sh", "-c", WRITER],
                "stop_grace_period": "2m" if service.stop else "10s",
                "environment": {"KIND": kind, "RELEASE": str(service.release), "STOP": str(service.stop)},
                "volumes": mounts,
                "deploy": {
                    "endpoint_mode": "dnsrr",
                    "labels": {"proxmox-swarm.volumes": "anywhere"} if kind == "cache" else {},
                    "placement": {"constraints": [f"node.hostname == {service.pin}"] if service.pin else []},
                    "restart_policy": {"delay": "1s"},
                    "update_config": {"monitor": "1s"},
                },
            }
        return {"services": services, "volumes": volumes}

    def job_compose(self):
        job = {
            "image": IMAGE,
            "command": ["sh", "-c", JOB],
            "environment": {"RELEASE": str(self.job)},
            "volumes": [f"{SHARED_FOLDER}:/data"],
            "deploy": {"mode": "replicated-job", "endpoint_mode": "dnsrr", "restart_policy": {"condition": "none"}},
        }
        return {"services": {"migrate": job}}

    def _mounts(self, kind):
        key = self.key(kind)
        options = {
            "driver-bind": {"type": "none", "o": "bind", "device": key},
            "driver-tmpfs": {"type": "tmpfs", "device": "tmpfs"},
        }
        if kind in options:
            volume = f"{kind}-data{self.services[kind].source}"
            return [f"{volume}:/data"], {volume: {"driver_opts": options[kind]}}
        if kind in ("named", "neighbor", "cache"):
            volume = key.removeprefix(f"{STACK}_")
            return [f"{volume}:/data"], {volume: {}}
        mounts = {
            "anonymous": ["/data"],
            "image": [],
            "tmpfs": [{"type": "tmpfs", "target": "/data"}],
            "system": ["/run/lock:/data"],
            "shared": [f"{SHARED_FOLDER}:/data"],
        }
        return mounts.get(kind, [f"{key}:/data"]), {}


def survives_rebuild(kind, node):
    return node == WITH_DISK and kind in ("named", "neighbor", "data-bind")


@dataclass(frozen=True)
class Step:
    """Moves and an incident, and then one `up` for a change of a node and all edits."""

    number: int
    before: Model
    after: Model
    #: The kinds whose data is first moved to the incident's node. New data would otherwise all be on one node.
    moves: list[str]
    #: Each is an event and its node.
    incident: tuple[str, str]
    change: tuple[str, str]
    edits: list[str]
    #: What begins while the job runs, before the moves.
    during_job: str

    @property
    def plain(self):
        """Whether the step uses plain `pulumi up`."""
        return self.number % 3 == 0

    @property
    def transitions(self):
        return [f"{self.during_job} during a job", " of ".join(self.incident), " of ".join(self.change), *self.edits]


def steps(seed, count, edits=4):
    """Return steps 1 to `count`. The first four have every event, and a longer run starts like a shorter one."""
    rng = random.Random(seed)
    model = Model({kind: Service(kind) for kind in KINDS})
    own = random.Random(f"{seed} writers")  # These choices do not shift those of the node events.
    model.services[slow := own.choice(SLOW_KINDS)].stop = SLOW_STOP
    during_job = _shuffled(own, DURING_JOB)
    incidents, changes, found = _shuffled(rng, INCIDENTS), _shuffled(rng, CHANGES), []
    for number in range(1, count + 1):
        before, model = model, copy.deepcopy(model)
        incident = next(incidents)
        # Without its only manager, the swarm schedules nothing.
        node = rng.choice([node for node in before.nodes if node != MANAGER or incident != "outage"])
        movable = [kind for kind in LOCAL if kind != "neighbor" and not before.services[kind].pin]
        moves = rng.sample(movable, min(2, len(movable)))
        change = _change_node(rng, model, changes, node)
        staying = [node for node in model.nodes if node in before.nodes]
        applied = [_edit(rng, model, kind, staying, number) for kind in rng.sample(KINDS, edits)]
        if number % 2:
            model.services[slow].release += 1
            applied.append(f"slow stop: {slow}")
        model.job += 2
        found.append(Step(number, before, model, moves, (incident, node), change, applied, next(during_job)))
    return found


def _shuffled(rng, events):
    while True:
        yield from rng.sample(events, len(events))


def _change_node(rng, model, changes, with_data):
    for node in NODES:
        if node not in model.nodes:
            model.nodes[node] = {}
            return "addition", node
    event = next(changes)
    node = rng.choice([node for node in (*NODES, with_data, with_data) if node != MANAGER or event != "removal"])
    keys = model.nodes[node]
    if event == "rebuild":
        keys["generation"] = keys.get("generation", 1) + 1
    elif event == "resize":
        keys["memory"] = 1.5 if keys.get("memory") == 1.25 else 1.25
    else:
        del model.nodes[node]
        for service in model.services.values():
            service.pin = None if service.pin == node else service.pin
    return event, node


def _edit(rng, model, kind, nodes, number):
    service, choices = model.services[kind], ["release", "rename"]
    if kind != "neighbor":
        choices += ["unpin", "unpin", "pin"] if service.pin else ["pin"]
        choices += ["new source"] if kind in LOCAL and service.source < SOURCES else []
    edit = rng.choice(choices)
    if edit == "release":
        service.release += 1
    elif edit == "rename":
        service.name = f"{kind}{number}"
    elif edit == "new source":
        service.source += 1
    else:
        service.pin = rng.choice([node for node in nodes if node != service.pin]) if edit == "pin" else None
    return f"{edit}: {kind}" + (f" to {service.pin}" if edit == "pin" else "")
