"""The fake swarm of the moves, with a repository, with jobs, and with services that are scaled to 0."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from unittest import mock

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import STACK, Service
from proxmox_swarm.swarm.objects.placement import is_schedulable
from proxmox_swarm.swarm.services.rollout import watch
from proxmox_swarm.swarm.services.rollout.health import compute_statuses
from proxmox_swarm.swarm.transfer.backups import restore
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.selection import Restore
from proxmox_swarm.swarm.transfer.backups.staging import Staging
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import DataPath
from tests.unit.swarm.transfer.move.shop import SERVICE, Shop

HOUR = 3600


@dataclass
class Agent:
    shop: SavedShop
    host: Target

    def adopt(self, key: str, backup: Backup) -> None:
        self.shop.series[key] = backup.series


class SavedShop(Shop):
    """``log`` has each start of a container and each end of a job, in order. It also stands in for ``Agents``."""

    def __init__(self) -> None:
        super().__init__()
        watch._watches.clear()  # Each shop has the same swarm ID, and a clock of its own.
        self.saved: dict[Backup, str] = {}
        self.series: dict[str, str] = {}
        self.volume_labels: dict[str, Mapping[str, str]] = {}
        self.log: list[str] = []
        self.failing_jobs: set[str] = set()
        self.job_seconds = 2.0
        self.after: dict[str, list[str]] = {}
        self.stacks: set[str] = set()
        self.networks: dict[str, str] = {}
        self._scaled_down: set[str] = set()

    def service(self, name: str, *keys: str, stack: str = "shop", networks: Sequence[str] = (), **more: Any) -> Json:
        """Run a service of a Docker stack. It mounts its first data at /0, its second at /1, and so on."""
        service = self.add(name, *keys, **more)
        self._describe(service, stack, networks)
        self.tasks(service)[-1]["Spec"] = {**service["Spec"]["TaskTemplate"]}
        return service

    def job(
        self,
        name: str,
        *keys: str,
        hours_ago: float = 1,
        stack: str = "shop",
        networks: Sequence[str] = (),
        **more: Any,
    ) -> Json:
        """Add a job that has completed on node a."""
        used = [{"Type": "bind" if key[0] == "/" else "volume", "Source": key} for key in keys]
        container = {"Image": "app", "Mounts": used, "Env": more.get("env", [])}
        job = self.world.add_service(self.store, name, {}, ContainerSpec=container, RestartPolicy={"Condition": "none"})
        job["Spec"]["Mode"] = more.get("mode", {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}})
        job["JobStatus"] = {"JobIteration": {"Index": 0}}
        status = {"State": "complete", "Timestamp": _timestamp(hours_ago)}
        self.world.add_task(job, self.nodes["a"], 0, DesiredState="complete", Status=status, JobIteration={"Index": 0})
        self._describe(job, stack, networks)
        job["Spec"]["Labels"] |= more.get("labels", {})
        return job

    def _describe(self, service: Json, stack: str, networks: Sequence[str]) -> None:
        template = service["Spec"]["TaskTemplate"]
        service["Spec"]["Labels"] = {STACK: stack}
        for index, mount in enumerate(template["ContainerSpec"]["Mounts"]):
            mount.update(Target=f"/{index}", VolumeOptions={"Labels": {STACK: stack}})
        for name in (name for name in networks if name not in self.networks):
            self.networks[name] = self.engine.make("networks", {"Name": name, "Driver": "overlay", "Ingress": False})
        alias = service["Spec"]["Name"].removeprefix(f"{stack}_")
        template["Networks"] = [{"Target": self.networks[name], "Aliases": [alias]} for name in networks]

    def save(self, key: str, text: str = "saved", hours_ago: float = 10, node: str = "a", **more: Any) -> Backup:
        more = {"in_swarm": True, "created": 1.0, "stack": "" if key[0] == "/" else "shop", "series": key, **more}
        backup = Backup(f"{len(self.saved) + 1:08d}", key, time.time() - hours_ago * HOUR, "/", node=node, **more)
        self.saved[backup] = text
        return backup

    def restore(
        self, name: str = "shop", to: str = "", confirm: Callable[[str], None] | None = None, **more: Any
    ) -> str:
        def download(staging: Staging, timeout: float) -> str:
            path = self.stage(staging.path, ())
            self._step("download")
            self.staged[staging.path] = next(text for one, text in self.saved.items() if one.id == staging.backup.id)
            return path

        self.output.clear()
        with mock.patch.object(restore, "Agents", lambda *_: self), mock.patch.object(Staging, "run", download):
            request = Restore("prod", name, to, after=self.after, **more)
            self.stacks = restore.restore(self.cluster(), request, confirm, self)
        return re.sub(r"\d{8}-\d{6}", "TIME", "\n".join(self.output))

    def cluster(self) -> Cluster:
        return Cluster(self.swarm, self.hosts, self.output.append)

    def refuses(self, *arguments: str, **options: Any) -> OperationError:
        """Return the error of a restore that must neither stop a service nor change any data."""
        before = dict(self.data), self.running(), self.homes(), list(self.log)
        with pytest.raises(OperationError) as raised:
            self.restore(*arguments, **options)
        assert (self.data, self.running(), self.homes(), self.log) == before
        assert not self.staged
        return raised.value

    def unhealthy(self) -> list[str]:
        now = self.cluster().before
        return [one.name for one in compute_statuses(now.services, now.tasks, now.nodes) if not one.healthy]

    def previous(self) -> list[str]:
        return sorted(text for (_, key), text in self.data.items() if ".before-restore-" in key)

    def backups(self) -> list[Backup]:
        return sorted(self.saved, key=lambda backup: backup.time)

    def require(self, node: str) -> Agent:
        return Agent(self, self.world.target(node))

    def stage(self, to: DataPath, owner: Sequence[int]) -> str:
        self._step("stage")
        self.staged[to] = "incomplete"
        return f"{to.path}.proxmox-swarm-arriving"

    def install(self, to: DataPath, labels: Mapping[str, str], aside: str) -> bool:
        self._step("install")
        for container in self.world[to.node.node].containers:
            used = [mount.get("Name") or mount["Source"] for mount in container["Mounts"]]
            assert str(to) not in used, "the data is replaced under a container"
        previous, self.volume_labels[str(to)] = self.data.get((to.node.node, str(to))), labels
        if previous and aside:
            self.put(to.node.node, f"{to}{aside}-{len(self.data)}", previous)
        self.put(to.node.node, str(to), self.staged.pop(to))
        return bool(previous)

    def schedule(self) -> None:
        """Add what swarmkit's manager/orchestrator does in replicated/services.go, global/global.go and jobs/."""
        every, ordinary = self.store.services, {}
        for service in every.values():
            spec, tasks = Service(service).spec, self.tasks(service)
            wanted = [task for task in tasks if task["DesiredState"] in ("ready", "running")]
            if spec.is_job:
                self._schedule_job(service)
            elif wanted and (not spec.replicas or (spec.is_global and not self._node_for(service))):
                self._scale_down(service, wanted[0])
            elif spec.replicas and service["ID"] in self._scaled_down:
                if node := self._node_for(service):  # Nothing waits for the container of a task that was removed.
                    self._scaled_down.remove(service["ID"])
                    self._start(service, self.world.add_task(service, self.nodes[node], 1), node)
            elif wanted:
                ordinary[service["ID"]] = service
        self.store.services = ordinary
        try:
            super().schedule()
        finally:
            self.store.services = every

    def tasks(self, service: Json) -> list[Json]:
        return [task for task in super().tasks(service) if task["DesiredState"] != "remove"]

    def _node_for(self, service: Json) -> str:
        views = {name: self.engine._node_view(self.store, self.nodes[name]) for name in "abm"}
        return next((name for name, node in views.items() if is_schedulable(Service(service).spec, node)), "")

    def _scale_down(self, service: Json, task: Json) -> None:
        """A removed task runs until its container exits. The constraint enforcer rejects a task at once."""
        self._scaled_down.add(service["ID"])
        self._stop(service, task, "rejected")
        if not Service(service).spec.is_global:
            task.update(DesiredState="remove", Status={"State": "running"})
            self.world.events.append(
                (self.world.now + self.stopping, lambda: task.update(Status={"State": "shutdown"}))
            )

    def _schedule_job(self, job: Json) -> None:
        spec, iteration = Service(job).spec, dict(job["JobStatus"]["JobIteration"])
        has_task = any(task["JobIteration"] == iteration for task in self.tasks(job))
        for task in (task for task in self.tasks(job) if task["JobIteration"] != iteration):
            assert task["Status"]["State"] != "running", "a running job is stopped"
            task["DesiredState"] = "remove"
        if has_task or not spec.max_concurrent or not (node := self._node_for(job)):
            return
        task = self.world.add_task(job, self.nodes[node], 0, DesiredState="complete", JobIteration=iteration)
        self.container(node, f"{spec.name}.0", *(mount.key for mount in mounts.of_service(spec)), service=spec.name)
        container = self.world[node].containers[-1]

        def end() -> None:
            self.world[node].containers.remove(container)
            failed = {"State": "failed", "Err": "task: non-zero exit (1)"} if spec.name in self.failing_jobs else {}
            task["Status"] = {"State": "complete", "Timestamp": _timestamp(0), **failed}
            self.log.append(f"{spec.name} {task['Status']['State']} on {node}")

        self.world.events.append((self.world.now + self.job_seconds, end))

    def _start(self, service: Json, task: Json, node: str) -> None:
        name = service["Spec"]["Name"]
        assert all(one["Labels"][SERVICE] != name for one in self.world[node].containers), "two containers write"
        super()._start(service, task, node)
        self.log.append(name)


def _timestamp(hours_ago: float) -> str:
    return f"{datetime.fromtimestamp(time.time() - hours_ago * HOUR, UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
