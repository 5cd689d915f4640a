"""Fake services with their tasks and updates, and node certificates."""

from __future__ import annotations

import copy
import datetime
import functools
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from proxmox_swarm.swarm.engine.object_views import ImageManifest
from proxmox_swarm.swarm.engine.service_view import Service
from tests.unit.swarm.fake.objects import EngineObjects
from tests.unit.swarm.fake.slow_stops import SlowStops

if TYPE_CHECKING:
    from tests.unit.swarm.fake.world import FakeSwarm, Node

#: How long an update takes.
UPDATE_DELAY = 7.0
SEQUENCE = "rpc error: code = Unknown desc = update out of sequence"


class WorldServices:
    """Service setup for tests. ``update_ends`` is the final state of updates."""

    update_ends = "completed"
    #: Task behavior by image: see :class:`Orchestrator`. Unlisted images run normally.
    images: Mapping[str, str] = {}
    #: The seconds that containers need after SIGTERM, by image. Setting it selects :class:`SlowStops`.
    stop_seconds: Mapping[str, float] | None = None
    #: The digests that the registry has.
    digests: Mapping[str, str] = {}
    #: The images that machines have without a pull.
    local_images: Mapping[str, Collection[str]] = {}
    #: Status and message of the registry's refusal, by image or by (machine, image).
    refusals: Mapping[Any, tuple[int, str]] = {}

    def add_service(self: Any, swarm: FakeSwarm, name: str, on: Mapping[str, int], **spec: Any) -> dict[str, Any]:
        """Add a replicated service. ``on`` counts its running tasks by machine, and ``spec`` extends its task template."""
        service = {
            "ID": self.new_id("service"),
            "Version": {"Index": 20},
            "Spec": {
                "Name": name,
                "Mode": {"Replicated": {"Replicas": sum(on.values())}},
                "TaskTemplate": {"ContainerSpec": {"Image": "web"}, "ForceUpdate": 0, "Runtime": "container", **spec},
            },
        }
        swarm.services[service["ID"]] = service
        slots = (machine for machine, count in on.items() for _ in range(count))
        for slot, machine in enumerate(slots, 1):
            node = self.node_of(self[machine])
            assert node is not None
            self.add_task(service, node, slot)
        return service

    def add_task(self: Any, service: dict[str, Any], node: Node | None, slot: int, **change: Any) -> dict[str, Any]:
        """Add a running task, with ``change`` as overrides. A task without a node is added to ``unplaced``."""
        task = {
            "ID": self.new_id("task"),
            "ServiceID": service["ID"],
            "NodeID": node.id if node else "",
            "Slot": slot,
            "DesiredState": "running",
            "CreatedAt": f"{self.now:012.2f}",
            "Spec": copy.deepcopy(service["Spec"]["TaskTemplate"]),
            "Status": {"State": "running", "Timestamp": f"{self.now:012.2f}"},
            **change,
        }
        swarm = next(s for s in self.swarms.values() if service["ID"] in s.services)
        (node.tasks if node else swarm.unplaced).append(task)
        return task


class EngineServices(SlowStops, EngineObjects):
    """The API for services."""

    def services(self: Any, filters: Mapping[str, list[str]] | None = None) -> list[Service]:
        _, swarm = self._manage("services", filters)
        return [Service(copy.deepcopy(one)) for one in list(swarm.services.values()) if _matches(one, **filters or {})]

    def service(self: Any, service_id: str) -> Service:
        _, swarm = self._manage("service", service_id)
        for one in swarm.services.values():
            if service_id in (one["ID"], one["Spec"]["Name"]):
                return Service(copy.deepcopy(one))
        raise self._error(404, f"service {service_id} not found")

    def make(self: Any, kind: str, body: dict[str, Any], *, auth: str = "") -> str:
        if kind != "services":
            return super().make(kind, body, auth=auth)
        _, swarm = self._manage("make", (kind, copy.deepcopy(body), auth))
        with self.world.lock:
            if any(one["Spec"]["Name"] == body["Name"] for one in swarm.services.values()):
                raise self._error(409, "rpc error: code = AlreadyExists desc = name conflicts with an existing object")
            self._check_ports(swarm, body)
            service = {"ID": self.world.new_id("service"), "Version": {"Index": 20}, "Spec": self._stored_spec(body)}
            if any(mode in body["Mode"] for mode in ("ReplicatedJob", "GlobalJob")):
                service["JobStatus"] = {"JobIteration": {}}
            swarm.services[service["ID"]] = service
            self._store_login(swarm, service, auth)
            self._reconcile(swarm, service)
            return str(service["ID"])

    def _check_ports(self: Any, swarm: FakeSwarm, spec: dict[str, Any]) -> None:
        """Only mode host may share a port. Allocated ports count too (swarmkit controlapi, checkPortConflicts)."""
        for other in swarm.services.values():
            endpoints = [other["Spec"].get("EndpointSpec"), other.get("Endpoint")]
            held = [port for end in endpoints for port in (end or {}).get("Ports") or ()]
            for port in (spec.get("EndpointSpec") or {}).get("Ports") or ():
                for other_port in held if other["Spec"]["Name"] != spec["Name"] and port.get("PublishedPort") else ():
                    same = all(port.get(key) == other_port.get(key) for key in ("PublishedPort", "Protocol"))
                    if same and {port.get("PublishMode"), other_port.get("PublishMode")} != {"host"}:
                        text = f"port '{port['PublishedPort']}' is already in use by service '{other['Spec']['Name']}'"
                        raise self._error(400, f"rpc error: code = InvalidArgument desc = {text}")

    def _store_login(self: Any, swarm: FakeSwarm, service: dict[str, Any], auth: str) -> None:
        """Store a registry login, which is never returned. Without one, keep the last (``registryAuthFrom=spec``)."""
        if auth:
            swarm.objects.setdefault("logins", {})[service["ID"]] = auth

    def remove(self: Any, kind: str, name: str) -> None:
        if kind != "services":
            super().remove(kind, name)
            return
        _, swarm = self._manage("remove", (kind, name))
        service = self.service(name).raw
        with self.world.lock:
            del swarm.services[service["ID"]]
            if self.world.stop_seconds is not None:  # swarmkit manager/orchestrator/service.go, SetServiceTasksRemove
                for task in self._tasks_of(swarm, service):
                    self._stop(swarm, task, "remove")
                return
            for node in swarm.nodes.values():
                node.tasks = [task for task in node.tasks if task.get("ServiceID") != service["ID"]]

    def distribution(self: Any, image: str, *, auth: str = "") -> ImageManifest:
        self._call("distribution", (image, auth))
        if refusal := self.world.refusals.get((self.target.node, image)) or self.world.refusals.get(image):
            raise self._error(*refusal)
        if self.world.images.get(image) == "missing":
            raise self._error(403, "errors: denied: requested access to the resource is denied unauthorized")
        platforms = [{"architecture": "amd64", "os": "linux"}, {"architecture": "arm", "os": "linux", "variant": "v7"}]
        return ImageManifest(
            {"Descriptor": {"digest": f"sha256:{self.world.digests.get(image, 'd1')}"}, "Platforms": platforms}
        )

    def has_image(self: Any, image: str) -> bool:
        self._call("has_image", image)
        return image in self.world.local_images.get(self.target.node, ())

    def service_rollback(self: Any, service_id: str, version: int, spec: dict[str, Any]) -> None:
        """Swap the current and the previous spec (swarmkit manager/controlapi/service.go, UpdateService)."""
        _, swarm = self._manage("service_rollback", service_id)
        with self.world.lock:
            service = swarm.services[service_id]
            if version != service["Version"]["Index"]:
                raise self._error(500, SEQUENCE)
            self._check_ports(swarm, spec)
            service["Version"]["Index"] += 1
            service["Spec"], service["PreviousSpec"] = service["PreviousSpec"], service["Spec"]
            self._watch_update(swarm, service, "rollback_started", "rollback_completed")
            self._reconcile(swarm, service)

    def task_logs(self: Any, task_id: str, *, lines: int) -> str:
        self._manage("task_logs", task_id)
        return "starting\n\x1b[31mcannot open /data: SWMTKN-1-secret\x1b[0m\n"

    def service_update(self: Any, service_id: str, version: int, spec: dict[str, Any], *, auth: str = "") -> None:
        _, swarm = self._manage("service_update", (service_id, copy.deepcopy(spec)))
        with self.world.lock:
            service = swarm.services[service_id]
            if self.world.sequence_errors:
                self.world.sequence_errors -= 1
                service["Version"]["Index"] += 1
            if version != service["Version"]["Index"]:
                raise self._error(500, SEQUENCE)
            service["Version"]["Index"] += 1
            self._store_login(swarm, service, auth)
            former, service["Spec"] = service["Spec"], self._stored_spec(spec)
            if "JobStatus" in service:
                service["JobStatus"]["JobIteration"]["Index"] = service["Version"]["Index"]
            service.pop("UpdateStatus", None)
            template = {**service["Spec"]["TaskTemplate"], "ForceUpdate": former["TaskTemplate"]["ForceUpdate"]}
            is_forced = template == former["TaskTemplate"] and template != service["Spec"]["TaskTemplate"]
            if not is_forced or self.world.stop_seconds is not None:
                service["PreviousSpec"] = former
                self._reconcile(swarm, service)
            else:
                service["UpdateStatus"] = {"State": "updating"}
                self.world.events.append((self.world.now + UPDATE_DELAY, lambda: self._spread(swarm, service)))

    def _spread(self: Any, swarm: FakeSwarm, service: dict[str, Any]) -> None:
        """Replace every task, each on the node that has the fewest tasks of the service."""
        eligible = [
            n for n in swarm.nodes.values() if self.world.alive(swarm, n) and n.spec["Availability"] == "active"
        ]
        slots = sorted(t["Slot"] for n in swarm.nodes.values() for t in n.tasks if t["ServiceID"] == service["ID"])
        for node in swarm.nodes.values():
            for task in node.tasks:
                if task["ServiceID"] == service["ID"]:
                    task.update(DesiredState="shutdown", Status={"State": "shutdown"})
        counts: dict[str, int] = {node.id: 0 for node in eligible}
        for slot in slots:
            node = min(eligible, key=lambda n: counts[n.id])
            counts[node.id] += 1
            self.world.add_task(service, node, slot)
        service["UpdateStatus"] = {"State": self.world.update_ends, "Message": "update paused due to failure"}


def _matches(service: dict[str, Any], **filters: list[str]) -> bool:
    """Any prefix of ``id`` and of ``name``, and every ``label``, must match (swarmkit controlapi, ListServices)."""
    assert filters.keys() <= {"id", "name", "label"}
    labels = service["Spec"].get("Labels") or {}
    wanted = dict(entry.partition("=")[::2] for entry in filters.get("label", ()))
    return (
        service["ID"].startswith(tuple(filters.get("id") or [""]))
        and service["Spec"]["Name"].startswith(tuple(filters.get("name") or [""]))
        and all(key in labels and value in ("", labels[key]) for key, value in wanted.items())
    )


@functools.cache
def node_certificate(cluster_id: str, issued: float, expires: float) -> str:
    """Return a swarmkit node certificate with only the fields that the product reads: the swarm ID and the dates."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster_id)])
    validity = [datetime.datetime.fromtimestamp(moment, datetime.UTC) for moment in (issued, expires)]
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(validity[0])
        .not_valid_after(validity[1])
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.PEM).decode()
