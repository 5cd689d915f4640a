"""The view of a task template: what a service declares for each task, and what a task was created from."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from proxmox_swarm.swarm.engine.constraint import Constraint, NodeKey
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.view import Json, View

#: One second in the engine's unit for durations.
SECOND = 1e9
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


class Resources(NamedTuple):
    """The reservations or limits of one task. 0 means that none is set."""

    nano_cpus: int = 0
    memory_bytes: int = 0


class Reference(NamedTuple):
    """A secret or config that a task gets as ``file``. ``id`` is "" until the service is deployed."""

    kind: Literal["secret", "config"]
    name: str
    id: str
    file: str


class Platform(View):
    """A platform that an image is built for. An empty field allows any value."""

    @property
    def os(self) -> str:
        """The operating system, such as ``linux``."""
        return self._text("OS")

    @property
    def architecture(self) -> str:
        """The architecture, such as ``amd64``."""
        return self._text("Architecture")

    def matches(self, node: Node) -> bool:
        """Return whether the node has this platform (swarmkit manager/scheduler/filter.go, PlatformFilter)."""
        wanted, actual = (_ARCHITECTURES.get(name, name) for name in (self.architecture, node.architecture))
        return wanted in ("", actual) and self.os in ("", node.os)


class RestartPolicy(View):
    """The rule for replacing a task that has ended."""

    @property
    def condition(self) -> str:
        """When a task is replaced: any, on-failure or none."""
        return self._text("Condition") or "any"

    @property
    def delay(self) -> float:
        """The declared seconds before the next task starts, or 0."""
        return self._number("Delay") / SECOND

    @property
    def max_attempts(self) -> int:
        """The number of restarts in one slot, or 0 if there is no limit."""
        return self._number("MaxAttempts")

    @property
    def starts(self) -> int | None:
        """How many times a task is started in one slot, or None if there is no limit."""
        if self.condition == "none":
            return 1
        return self.max_attempts + 1 if self.max_attempts else None


class TaskTemplate(View):
    """The ``TaskTemplate`` of a service's spec, or the ``Spec`` of a task."""

    @property
    def image(self) -> str:
        """The image, or "" if the tasks are not containers."""
        return self._text("ContainerSpec", "Image")

    @property
    def hostname(self) -> str:
        """The container's declared host name, or ""."""
        return self._text("ContainerSpec", "Hostname")

    @property
    def labels(self) -> Mapping[str, str]:
        """The containers' labels."""
        return self._object("ContainerSpec", "Labels")

    @property
    def env(self) -> list[str]:
        """The environment, as ``NAME=value`` entries."""
        return self._list("ContainerSpec", "Env")

    @property
    def added_capabilities(self) -> list[str]:
        """The entries of ``cap_add``."""
        return self._list("ContainerSpec", "CapabilityAdd")

    @property
    def mount_entries(self) -> list[Json]:
        """The mounts in the engine's format. :mod:`proxmox_swarm.swarm.data.mounts` interprets them."""
        return self._list("ContainerSpec", "Mounts")

    @property
    def references(self) -> list[Reference]:
        """The secrets, and then the configs."""
        keys: Mapping[Literal["secret", "config"], str] = {"secret": "Secret", "config": "Config"}
        return [
            Reference(kind, used._text(f"{key}Name"), used._text(f"{key}ID"), used._text("File", "Name"))
            for kind, key in keys.items()
            for used in map(View, self._list("ContainerSpec", f"{key}s"))
        ]

    @property
    def has_health_check(self) -> bool:
        """Whether the template declares a health check. The image may have one of its own."""
        test = self._at("ContainerSpec", "Healthcheck", "Test")
        return test is not None and test[:1] != ["NONE"]

    @property
    def uses_slot(self) -> bool:
        """Whether a template, such as that of the host name, gives each replica an identity by its number."""
        return ".Task.Slot" in str(self._at("ContainerSpec"))

    @property
    def stop_grace_period(self) -> float:
        """The declared seconds between the stop signal and SIGKILL, or 0."""
        return self._number("ContainerSpec", "StopGracePeriod") / SECOND

    @property
    def force_update(self) -> int:
        """The counter whose change restarts all tasks."""
        return self._number("ForceUpdate")

    @property
    def restart(self) -> RestartPolicy:
        """The restart policy."""
        return RestartPolicy(self._object("RestartPolicy"))

    @property
    def reservations(self) -> Resources:
        """The resources that the scheduler sets aside for each task."""
        return self._resources("Reservations")

    @property
    def limits(self) -> Resources:
        """The resources that each task may use."""
        return self._resources("Limits")

    @property
    def constraints(self) -> list[Constraint]:
        """The placement constraints."""
        return [Constraint.parse(text) for text in self._list("Placement", "Constraints")]

    @property
    def platforms(self) -> list[Platform]:
        """The platforms that can run the image. An empty list allows all."""
        return [Platform(entry) for entry in self._list("Placement", "Platforms")]

    @property
    def declares_platforms(self) -> bool:
        """Whether the template has a list of platforms, even an empty one."""
        return self._at("Placement", "Platforms") is not None

    @property
    def spread_over(self) -> list[NodeKey]:
        """The labels of the placement preferences. The scheduler ignores other keys (manager/scheduler/nodeset.go)."""
        spreads = (entry["Spread"] for entry in self._list("Placement", "Preferences") if entry.get("Spread"))
        return [key for spread in spreads if (key := NodeKey.parse(spread["SpreadDescriptor"])).label]

    @property
    def max_per_node(self) -> int:
        """The value of ``max_replicas_per_node``, or 0 if there is no limit."""
        return self._number("Placement", "MaxReplicas")

    def has_same_container(self, other: TaskTemplate) -> bool:
        """Return whether both templates describe the same container: image, command, mounts and so on."""
        return bool(self._at("ContainerSpec") == other._at("ContainerSpec"))

    def _resources(self, kind: str) -> Resources:
        return Resources(self._number("Resources", kind, "NanoCPUs"), self._number("Resources", kind, "MemoryBytes"))
