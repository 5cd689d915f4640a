"""A fake swarm for moves: text as the data on its disks, and a scheduler that enforces constraints."""

from __future__ import annotations

import re
import shlex
import stat
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run
from proxmox_swarm.swarm.transfer.move.procedure import move
from proxmox_swarm.swarm.transfer.move.request import Request
from proxmox_swarm.swarm.transfer.volume_data import DataPath, Measurement
from tests.unit.swarm.fake.world import FakeEngine, World

GIB = 1 << 30
SERVICE = "com.docker.swarm.service.name"


class Engine(FakeEngine):
    """An engine that leaves the tasks to :meth:`Shop.schedule`."""

    def service_update(self, service_id: str, version: int, spec: Json, *, auth: str = "") -> None:
        service = self.world.swarm_of(self.world["m"]).services[service_id]
        previous = service["Spec"]
        super().service_update(service_id, version, spec, auth=auth)
        service["PreviousSpec"] = previous

    def _reconcile(self, *_: object) -> None:
        pass

    def _spread(self, _: object, service: Json) -> None:
        service["UpdateStatus"] = {"State": "completed"}


class Shop:
    """Manager m, and workers a and b. It also implements ``VolumeData``. ``on_step`` is called before each request."""

    def __init__(self) -> None:
        self.world = world = World(["m", "a", "b"])
        self.store = world.build(["m"], ["a", "b"])
        world.engine = lambda target: Engine(world, target)
        self.hosts, self.swarm = world.targets("m", "a", "b"), Swarm(world.targets("m"), self.store.id, world)
        self.engine = world.engine(world.target("m"))
        self.nodes = {name: world.node_of(world[name]) for name in "mab"}
        self.data: dict[tuple[str, str], str] = {}
        self.staged: dict[DataPath, str] = {}
        self.disks: dict[str, dict[str, Any]] = {name: {"free": 50 * GIB} for name in "mab"}
        self.crashes_on = ""
        #: Seconds that a container needs to stop. It then appends "." to its data, as a database writes its last pages.
        self.stopping = 1.0
        self.output: list[str] = []
        self.on_step: Callable[[str], None] = lambda call: None
        world.on_call = lambda node, call: self._step(call)

    def put(self, node: str, key: str, text: str) -> None:
        self.data[node, key] = text
        if key.startswith("/"):
            self.world[node].folders[key] = bool(text)
        else:
            self.world[node].volumes.setdefault(key, {"Driver": "local"})["empty"] = not text

    def record(self, *changed: Home) -> None:
        homes.write(self.engine, changed, self.hosts, self.swarm.deadline(60))

    def add(self, name: str, *keys: str, on: str = "a", held: bool = True, **template: Any) -> Json:
        """Run a service with one replica. New data has the text "x"."""
        used = [{"Type": "bind" if key[0] == "/" else "volume", "Source": key, "Target": f"/{key}"} for key in keys]
        own = [Home(key, on) for key in keys if held]
        self.record(*own)
        for key in keys:
            self.put(on, key, self.data.get((on, key), "x"))
        service = self.world.add_service(
            self.store, name, {}, ContainerSpec={"Image": "db", "Mounts": used}, **template
        )
        service["Spec"] = homes.with_constraints(Service(service).spec, own).with_replicas(1).raw
        self._start(service, self.world.add_task(service, self.nodes[on], 1), on)
        return service

    def container(self, node: str, name: str, *keys: str, service: str = "", writes: bool = True) -> None:
        used = [{"Type": "bind", "Source": k} if k[0] == "/" else {"Type": "volume", "Name": k} for k in keys]
        used = [{**mount, "Destination": "/data", "RW": writes} for mount in used]
        listed = {"Names": [f"/{name}"], "State": "running", "Labels": {SERVICE: service}, "Mounts": used}
        self.world[node].containers.append(listed)

    def move(self, name: str = "data", to: str = "b", **options: Any) -> str:
        self.output.clear()
        move(self.swarm, self.hosts, Request("prod", name, to, **options), self.output.append, self)
        return re.sub(r"\d{8}-\d{6}", "TIME", "\n".join(self.output))

    def refused(self, *arguments: str, **options: Any) -> str:
        """Return the error of a move that must neither stop a service nor change any data."""
        before = dict(self.data), self.running(), self.homes()
        with pytest.raises(OperationError) as raised:
            self.move(*arguments, **options)
        assert (self.data, self.running(), self.homes()) == before
        return str(raised.value)

    def follow(self, message: str, word: str = "") -> None:
        """Run the first `volumes move` command in a message that contains ``word``."""
        name, _, to, *rest = shlex.split(next(c for c in re.findall(r"volumes move ([^`]+)`", message) if word in c))
        mode = next((mode for mode in ("empty", "existing") if f"--{mode}" in rest), "copy")
        self.move(name, to, mode=mode, source=rest[1] if rest[0] == "--from" else "")

    def homes(self) -> dict[str, str]:
        return {
            home.key: "" if home.moving_to else home.node
            for home in homes.of_swarm(SwarmInfo({"Spec": self.store.spec}))
        }

    def running(self) -> dict[str, str]:
        return {one["Labels"][SERVICE]: n for n in "mab" if self.world[n].online for one in self.world[n].containers}

    def kept(self, node: str) -> list[str]:
        return [text for (on, key), text in self.data.items() if on == node and ".before-move-" in key]

    def wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self.world.pass_time(1)
            self.schedule()

    def tasks(self, service: Json) -> list[Json]:
        placed = [task for node in self.store.nodes.values() for task in node.tasks]
        own = (task for task in (*placed, *self.store.unplaced) if task["ServiceID"] == service["ID"])
        return sorted(own, key=lambda task: (task["DesiredState"] != "shutdown", task["CreatedAt"]))

    def schedule(self) -> None:
        """Do what swarmkit's manager/orchestrator does in constraintenforcer, restart/restart.go and IsTaskDirty."""
        shown = {node.id: self.engine._node_view(self.store, node) for node in self.store.nodes.values()}
        for service in self.store.services.values():
            spec, task = Service(service).spec, self.tasks(service)[-1]
            template, node = spec.template.raw, shown.get(task["NodeID"])
            policy, fits = template.get("RestartPolicy", {}), node is not None and may_run(spec, node)
            is_live = task["DesiredState"] in ("ready", "running")
            if task["Spec"] != template and (task["Spec"]["ForceUpdate"] != template["ForceUpdate"] or not fits):
                self._stop(service, task, "shutdown")
                self.world.add_task(service, None, 1, Status={"State": "pending"})
            elif is_live and node:
                crashes = node.hostname == self.crashes_on
                if crashes or (not fits and node.is_active):
                    self._stop(service, task, "failed" if crashes else "rejected")
                    if policy.get("Condition") != "none":
                        due = self.world.now + policy.get("Delay", 5e9) / 1e9
                        self.world.add_task(
                            service, None, 1, DesiredState="ready", Status={"State": "pending"}, due=due
                        )
            elif is_live and task.get("due", 0) <= self.world.now:
                task["DesiredState"] = "running"
                for name in [name for name, one in self.nodes.items() if is_schedulable(spec, shown[one.id])][:1]:
                    self.store.unplaced.remove(task)
                    self.nodes[name].tasks.append(task)
                    self._start(service, task, name)

    def _start(self, service: Json, task: Json, node: str) -> None:
        task.update(NodeID=self.nodes[node].id, Status={"State": "running"})
        name, keys = service["Spec"]["Name"], [mount.key for mount in mounts.of_service(Service(service).spec)]
        assert self.running().get(name) != node, "two containers write to the same data"
        self.container(node, f"{name}.1", *keys, service=name)
        task["container"] = node, self.world[node].containers[-1]

    def _stop(self, service: Json, task: Json, state: str) -> None:
        task.update(DesiredState="shutdown", Status={"State": state})
        node, container = task.pop("container", ("", None))

        def exit_container() -> None:
            self.world[node].containers.remove(container)
            for mount in mounts.data_of(Service(service).spec):
                self.put(node, mount.key, self.data.get((node, mount.key), "") + ".")

        if node and self.world[node].online:
            self.world.events.append((self.world.now + self.stopping, exit_container))

    def _step(self, call: str) -> None:
        with self.world.lock:
            self.schedule()
            self.on_step(call)

    def measure(self, data: DataPath, *, contents: bool = False, meter: object = None) -> Measurement:
        self._step("measure")
        self.world.reach(data.node)
        key = data.node.node, str(data)
        text, owner = self.data.get(key, ""), (stat.S_IFDIR, 0, 0) if key in self.data else ()
        digest = text if contents else str(len(text))
        sizes = len(text), len(text), len(text) * GIB
        return Measurement(*sizes, sha256=digest, path=str(data), owner=owner, **self.disks[data.node.node])

    def copy(self, source: Target, data: Measurement, to: DataPath, say: Callable[[str], None]) -> None:
        text, self.staged[to] = self.data[source.node, data.path], "incomplete"
        self._step("copy")
        self.staged[to] = text

    def place(self, to: DataPath, sha256: str, labels: Mapping[str, str], aside: str, meter: object = None) -> bool:
        self._step("place")
        previous = self.data.get((to.node.node, str(to)), "")
        if self.staged.get(to, previous) != sha256:
            return False
        if to in self.staged:
            if previous and aside:
                self.put(to.node.node, f"{to}{aside}-{len(self.data)}", previous)
            self.put(to.node.node, str(to), self.staged.pop(to))
        return True

    def empty(self, to: DataPath, owner: Sequence[int], aside: str) -> None:
        self.staged[to] = ""
        self.place(to, "", {}, aside)

    def clear(self, to: DataPath) -> None:
        self._step("clear")
        self.staged.pop(to, None)
