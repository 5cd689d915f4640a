"""The views of a service and of its spec (moby api/types/swarm/service.go)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.template_view import SECOND, TaskTemplate
from proxmox_swarm.swarm.engine.view import Json, SwarmObject, View

Mode = Literal["replicated", "global", "replicated-job", "global-job"]
#: Service modes by their keys in the engine's spec.
MODES: dict[str, Mode] = {
    "Replicated": "replicated",
    "Global": "global",
    "ReplicatedJob": "replicated-job",
    "GlobalJob": "global-job",
}
#: The Docker stack that a service, network, secret or config belongs to, as set by `docker stack deploy`.
STACK = "com.docker.stack.namespace"
#: The label of a held service; see :mod:`proxmox_swarm.swarm.services.one_writer`. It records the replaced policies.
HELD = "proxmox-swarm.held"
#: The constraint of a held service, which no node meets.
HOLD = "node.labels.proxmox-swarm.held==released"
_POLICIES = ("UpdateConfig", "RollbackConfig")
_AS_ROLLBACK = {"updating": "rollback_started", "paused": "rollback_paused"}


@dataclass(frozen=True)
class Port:
    """A published port. ``published`` is 0 if the engine assigns it. Comparisons ignore the container's ``target``."""

    published: int
    protocol: str = "tcp"
    on_host: bool = False
    target: int = field(default=0, compare=False)

    @staticmethod
    def of(entry: Json) -> Port:
        """Return the port for an entry of the engine's ``Ports`` lists."""
        published, target = entry.get("PublishedPort") or 0, entry.get("TargetPort") or 0
        return Port(published, entry.get("Protocol") or "tcp", entry.get("PublishMode") == "host", target)

    @property
    def number(self) -> str:
        """The published port with its protocol, such as ``80/tcp``."""
        return f"{self.published}/{self.protocol}"

    def conflicts_with(self, other: Port) -> bool:
        """Return whether the engine refuses two services with these ports (swarmkit controlapi, checkPortConflicts)."""
        return self.number == other.number and not (self.on_host and other.on_host)

    def __str__(self) -> str:
        """Return the port as ``80/tcp`` or ``80/tcp (host)``."""
        return f"{self.number} (host)" if self.on_host else self.number


class UpdatePolicy(View):
    """A service's ``update_config`` or ``rollback_config``."""

    @property
    def parallelism(self) -> int:
        """The number of tasks that are replaced at a time, or 0 for all. It is 1 for a service without a policy."""
        return self._number("Parallelism") if self.raw else 1

    @property
    def starts_first(self) -> bool:
        """Whether a new task starts before the old one stops."""
        return self._text("Order") == "start-first"

    @property
    def delay(self) -> float:
        """The seconds between two groups of tasks."""
        return self._number("Delay") / SECOND

    @property
    def monitor(self) -> float:
        """The declared seconds during which a new task's exit fails the update, or 0."""
        return self._number("Monitor") / SECOND

    @property
    def failure_action(self) -> str:
        """What the engine does when the update fails: pause, continue or rollback."""
        return self._text("FailureAction") or "pause"


class ServiceSpec(View):
    """A declared or live spec. The ``with_`` methods return a new spec that shares the unchanged parts."""

    @property
    def name(self) -> str:
        """The service's full name."""
        return self._text("Name")

    @property
    def labels(self) -> Mapping[str, str]:
        """The service's labels, which a Compose file declares under ``deploy``."""
        return self._object("Labels")

    @property
    def stack(self) -> str:
        """The Docker stack that the service belongs to, or ""."""
        return self.labels.get(STACK, "")

    @property
    def mode(self) -> Mode:
        """The service's mode."""
        return next((mode for key, mode in MODES.items() if key in self._object("Mode")), "replicated")

    @property
    def is_job(self) -> bool:
        """Whether the tasks run to completion."""
        return self.mode in ("replicated-job", "global-job")

    @property
    def is_global(self) -> bool:
        """Whether the service or job has one task on each eligible node."""
        return self.mode in ("global", "global-job")

    @property
    def replicas(self) -> int:
        """The number of tasks of a replicated service. It is 1 in the other modes."""
        return self._count("Replicated", "Replicas", 1)

    @property
    def max_concurrent(self) -> int:
        """The number of tasks that a replicated job may run at a time."""
        return self._count("ReplicatedJob", "MaxConcurrent", 1)

    @property
    def total_completions(self) -> int:
        """The number of tasks that a replicated job must complete."""
        return self._count("ReplicatedJob", "TotalCompletions", self.max_concurrent)

    @property
    def template(self) -> TaskTemplate:
        """What the service declares for each task."""
        return TaskTemplate(self._object("TaskTemplate"))

    @property
    def image(self) -> str:
        """The template's image."""
        return self.template.image

    @property
    def constraints(self) -> list[Constraint]:
        """The template's placement constraints."""
        return self.template.constraints

    @property
    def networks(self) -> list[str]:
        """The attached networks: names in a declared spec, ids in a live one. Old clients put them at the top level."""
        return [entry["Target"] for entry in self._list("TaskTemplate", "Networks") or self._list("Networks")]

    @property
    def has_virtual_ip(self) -> bool:
        """Whether the service has an address of its own in each network, unlike with ``endpoint_mode: dnsrr``."""
        return self._text("EndpointSpec", "Mode") != "dnsrr"

    @property
    def ports(self) -> list[Port]:
        """All published ports."""
        return [Port.of(entry) for entry in self._list("EndpointSpec", "Ports")]

    @property
    def fixed_ports(self) -> list[Port]:
        """The published ports, except those whose number the engine assigns."""
        return [port for port in self.ports if port.published]

    @property
    def host_ports(self) -> list[Port]:
        """The fixed ports that each task occupies on its node."""
        return [port for port in self.fixed_ports if port.on_host]

    @property
    def uses_ingress(self) -> bool:
        """Whether a port is published through the routing mesh, which attaches the service to the ingress network."""
        return any(not port.on_host for port in self.ports)

    @property
    def update_policy(self) -> UpdatePolicy:
        """How an update replaces the tasks."""
        return UpdatePolicy(self._object("UpdateConfig"))

    @property
    def rollback_policy(self) -> UpdatePolicy:
        """How a rollback replaces the tasks."""
        return UpdatePolicy(self._object("RollbackConfig"))

    def is_same_version(self, other: ServiceSpec) -> bool:
        """Return whether both specs have the same template and ports. A restart does not make a new version."""
        same_template = self.with_force_update(0).template == other.with_force_update(0).template
        return same_template and self._at("EndpointSpec") == other._at("EndpointSpec")

    @property
    def is_held(self) -> bool:
        """Whether the service is stopped until its containers have exited."""
        return HELD in self.labels

    @property
    def is_held_for_rollback(self) -> bool:
        """Whether the service is held, and the write that releases it is a rollback."""
        return self.is_held and bool(json.loads(self.labels[HELD])["rollback"])

    def held(self, *, rollback: bool = False) -> ServiceSpec:
        """Return the spec that stops all tasks at once, and starts none."""
        spec = self.released()
        record = json.dumps({"rollback": rollback, **{key: spec.raw.get(key) for key in _POLICIES}}, sort_keys=True)
        spec = spec.with_constraints([*spec.constraints, HOLD]).with_labels({**spec.labels, HELD: record})
        at_once = {"Parallelism": 0, "FailureAction": "continue", "Order": "stop-first"}
        return ServiceSpec({**spec.raw, **dict.fromkeys(_POLICIES, at_once)})

    def released(self) -> ServiceSpec:
        """Return the spec as it was before it was held."""
        if not self.is_held:
            return self
        labels = dict(self.labels)
        record = json.loads(labels.pop(HELD))
        spec = self.with_constraints(one for one in self.constraints if one.text != HOLD).with_labels(labels)
        restored = {**spec.raw, **{key: record[key] for key in _POLICIES}}
        return ServiceSpec({key: value for key, value in restored.items() if value is not None})

    def with_labels(self, labels: Mapping[str, str]) -> ServiceSpec:
        """Return the spec with exactly these labels."""
        return self._with(dict(labels), "Labels")

    def with_replicas(self, replicas: int) -> ServiceSpec:
        """Return the spec of a replicated service with this number of tasks."""
        return self._with({"Replicated": {"Replicas": replicas}}, "Mode")

    def with_constraints(self, constraints: Iterable[Constraint | str]) -> ServiceSpec:
        """Return the spec with exactly these constraints. Empty placement fields are omitted, as the engine does."""
        placement = {**self._object("TaskTemplate", "Placement"), "Constraints": [str(one) for one in constraints]}
        return self._with({key: value for key, value in placement.items() if value}, "TaskTemplate", "Placement")

    def with_image(self, image: str, platforms: Iterable[Json] = ()) -> ServiceSpec:
        """Return the spec with another image, and with the image's platforms if any are given."""
        spec, listed = self._with(image, "TaskTemplate", "ContainerSpec", "Image"), list(platforms)
        return spec._with(listed, "TaskTemplate", "Placement", "Platforms") if listed else spec

    def with_force_update(self, count: int) -> ServiceSpec:
        """Return the spec with this value of the counter that restarts all tasks."""
        return self._with(count, "TaskTemplate", "ForceUpdate")

    def without_restarts(self) -> ServiceSpec:
        """Return the spec with a restart policy that never replaces a task."""
        return self._with("none", "TaskTemplate", "RestartPolicy", "Condition")

    def halted(self) -> ServiceSpec:
        """Return the spec of a replicated job that starts no task."""
        return self.with_max_concurrent(0)

    def with_max_concurrent(self, count: int) -> ServiceSpec:
        """Return the spec of a replicated job that runs this number of tasks at a time."""
        return self._with({"MaxConcurrent": count, "TotalCompletions": self.total_completions}, "Mode", "ReplicatedJob")

    def starting_first(self) -> ServiceSpec:
        """Return the spec with the order start-first for updates and rollbacks, except where it declares another."""
        if self._text("UpdateConfig", "Order") == "stop-first":
            return self
        policies = {
            key: {"Parallelism": 1, **self._object(key), "Order": self._text(key, "Order") or "start-first"}
            for key in _POLICIES
        }
        return ServiceSpec({**self.raw, **policies})

    def without_ports(self, ports: Iterable[Port]) -> ServiceSpec:
        """Return the spec without these published ports."""
        removed = set(ports)
        kept = [entry for entry in self._list("EndpointSpec", "Ports") if Port.of(entry) not in removed]
        return self._with(kept, "EndpointSpec", "Ports")

    def _with(self, value: object, *path: str) -> ServiceSpec:
        *parents, key = path
        changed = {**self._object(*parents), key: value}
        return self._with(changed, *parents) if parents else ServiceSpec(changed)

    def _count(self, mode: str, key: str, default: int) -> int:
        count = self._at("Mode", mode, key)
        return default if count is None else int(count)


class UpdateStatus(View):
    """The progress of a service's last update or rollback."""

    @property
    def state(self) -> str:
        """One of updating, paused, completed and rollback_started, _paused, _completed; "" if no task was replaced."""
        return self._text("State")

    @property
    def in_progress(self) -> bool:
        """Whether an update or a rollback is replacing tasks."""
        return self.state in ("updating", "rollback_started")

    @property
    def is_paused(self) -> bool:
        """Whether an update or a rollback has stopped after a failure."""
        return self.state in ("paused", "rollback_paused")

    @property
    def is_rollback(self) -> bool:
        """Whether the last update was rolled back, or is being rolled back."""
        return self.state.startswith("rollback")

    @property
    def message(self) -> str:
        """The engine's description of the state."""
        return self._text("Message")

    @property
    def started_at(self) -> str:
        """The start time in RFC 3339 format, or ""."""
        return self._text("StartedAt")

    @property
    def completed_at(self) -> str:
        """The end time in RFC 3339 format, or ""."""
        return self._text("CompletedAt")


class Service(SwarmObject):
    """A service in the swarm."""

    @property
    def spec(self) -> ServiceSpec:
        """The current spec."""
        return ServiceSpec(self._object("Spec"))

    @property
    def name(self) -> str:
        """The service's full name."""
        return self.spec.name

    @property
    def previous_spec(self) -> ServiceSpec | None:
        """The spec that a rollback would restore, or None."""
        previous = self._object("PreviousSpec")
        return ServiceSpec(previous).released() if previous else None

    @property
    def was_held(self) -> bool:
        """Whether the service was held before its last write. The engine's own rollback would hold it again."""
        return ServiceSpec(self._object("PreviousSpec")).is_held

    @property
    def update(self) -> UpdateStatus:
        """The progress of the last update. The engine knows the rollback of a held service only as an update."""
        status = UpdateStatus(self._object("UpdateStatus"))
        if ServiceSpec(self._object("PreviousSpec")).is_held_for_rollback and not self.spec.is_held:
            state = status.state if status.is_rollback else _AS_ROLLBACK.get(status.state, "rollback_completed")
            return UpdateStatus({**status.raw, "State": state})
        return status

    @property
    def job_iteration(self) -> int:
        """The number of a job's current run."""
        return self._number("JobStatus", "JobIteration", "Index")

    @property
    def allocated_ports(self) -> list[Port]:
        """The ports that the swarm holds for the service. They lag behind the spec."""
        return [Port.of(entry) for entry in self._list("Endpoint", "Ports")]

    def with_spec(self, spec: ServiceSpec) -> Service:
        """Return the service as it would be with another spec."""
        return Service({**self.raw, "Spec": spec.raw})

    @property
    def history(self) -> Json:
        """What the next write overwrites: the previous spec, and the time and result of the last change."""
        return {key: self.raw.get(key) for key in ("PreviousSpec", "UpdatedAt", "UpdateStatus")}

    def with_history(self, history: Json) -> Service:
        """Return the service with an earlier :attr:`history`."""
        return Service({**self.raw, **history})

    def with_previous_spec(self, spec: ServiceSpec) -> Service:
        """Return the service as it would be with another previous spec."""
        return Service({**self.raw, "PreviousSpec": spec.raw})

    def without_update(self) -> Service:
        """Return the service without the status of its last update, so that only its tasks decide its health."""
        return Service({**self.raw, "UpdateStatus": None})
