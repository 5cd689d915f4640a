"""Services on real engines: every mode converges, each failure is diagnosed, and the next run fixes it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.swarm.services.service_spec import fields_of
from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, ROOT, LabShell

MANAGER, WORKER = "docker-app-1", "docker-infra-1"
SLEEP = "/usr/bin/sleep"
#: On a loaded machine, a command can take longer to fail than the default update monitor time of five seconds.
LONG_MONITOR = {"Parallelism": 1, "Monitor": 60_000_000_000}

MAIN = """
import json
from pathlib import Path

from proxmox_swarm.providers.workloads.service import Service

declared = json.loads(Path("declared.json").read_text())
for name, (fields, options) in declared["services"].items():
    Service(name, fields=fields, network_ids=[], **{"timeout": 300, **options}, **declared["where"])
"""


class Services(LabShell):
    """A separate Pulumi project with only services, which uses the swarm of the main project."""

    def __init__(self, swarm: Project, folder: Path) -> None:
        super().__init__(swarm.folder, folder)
        member = swarm.members()[MANAGER]
        manager = {key: member[key] for key in ("node", "address", "user", "host_key")}
        self.where = {"managers": [manager], "cluster_id": swarm.outputs()["clusterId"]}
        self.declared: dict[str, Any] = {}
        runtime = {"name": "python", "options": {"virtualenv": str(ROOT / ".venv")}}
        (folder / "Pulumi.yaml").write_text(json.dumps({"name": "services", "runtime": runtime}))
        (folder / "__main__.py").write_text(MAIN)
        self.pulumi("stack", "init", "lab")

    def declare(self, **services: tuple[dict[str, Any], dict[str, Any]]) -> None:
        self.declared.update(services)
        text = json.dumps({"where": self.where, "services": self.declared})
        (self.project / "declared.json").write_text(text)

    def up(self, check: bool = True) -> str:
        done = self.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", check=check)
        assert check or done.returncode != 0, done.stdout
        return done.stdout + done.stderr

    def running(self, name: str) -> int:
        """Return the number of running tasks that the engine reports."""
        template = "{{.CurrentState}}"
        listed = self.ssh(ADDRESS[MANAGER], f"docker service ps --format '{template}' {name}")
        return sum(line.startswith("Running") for line in listed.splitlines())


@pytest.fixture(scope="module")
def services(clusters: ClusterFactory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Services]:
    """One manager and one worker."""
    swarm = clusters.up(nodes=dict.fromkeys(name for name in ALL_NODES if name not in (MANAGER, WORKER)))
    swarm.add_image([ADDRESS[MANAGER], ADDRESS[WORKER]])
    yield Services(swarm, tmp_path_factory.mktemp("services"))


def service(
    name: str,
    *command: str,
    mode: dict[str, Any] | None = None,
    image: str = "sleeper",
    options: dict[str, Any] | None = None,
    container: dict[str, Any] | None = None,
    **more: Any,
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the fields and options of a service, in the program's input format."""
    outer = {key: more.pop(key) for key in ("UpdateConfig",) if key in more}
    template = {
        "ContainerSpec": {
            "Image": image,
            "Command": list(command or (SLEEP, "infinity")),
            "StopGracePeriod": 1,
            **(container or {}),
        },
        "RestartPolicy": {"Condition": "any", "Delay": 500_000_000},
        **more,
    }
    spec = {"Name": name, "Mode": mode or {"Replicated": {"Replicas": 1}}, "TaskTemplate": template, **outer}
    return fields_of(spec), options or {}


def test_every_service_mode_converges_and_only_a_manual_change_is_drift(services: Services) -> None:
    healthy = {"Healthcheck": {"Test": ["CMD", SLEEP, "0"], "Interval": 1_000_000_000}}
    once = {"RestartPolicy": {"Condition": "on-failure"}}
    services.declare(
        web=service("web", mode={"Replicated": {"Replicas": 3}}, container=healthy),
        agent=service("agent", mode={"Global": {}}),
        migrate=service(
            "migrate", SLEEP, "0.1", mode={"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 3}}, **once
        ),
        sweep=service("sweep", SLEEP, "0.1", mode={"GlobalJob": {}}, **once),
        spread=service(
            "spread", mode={"Replicated": {"Replicas": 3}}, Placement={"MaxReplicas": 1}, options={"accept": 2}
        ),
        steady=service("steady"),
    )
    output = services.up()
    for line in (
        "web: 3 of 3 running",
        "agent: 2 of 2 running",
        "migrate: 3 of 3 completed",
        "sweep: 2 of 2 completed",
    ):
        assert line in output
    assert "spread: 2 of 3 running" in output
    assert (services.running("web"), services.running("agent"), services.running("spread")) == (3, 2, 2)
    services.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")
    assert services.steps() == {}

    services.ssh(ADDRESS[MANAGER], "docker service scale --detach web=1")
    services.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab")
    shown = services.pulumi("preview", "--diff", "--stack", "lab").stdout
    assert re.search(r"~ replicas *: 1 => 3", shown), shown
    assert re.findall(r"(\d+) to (\w+)$", shown, re.MULTILINE) == [("1", "update")], shown


def test_each_failure_is_reported_with_its_cause_and_the_next_up_fixes_it(services: Services) -> None:
    unhealthy = {"Healthcheck": {"Test": ["CMD", SLEEP, "x"], "Interval": 200_000_000, "Retries": 1}}
    unschedulable = {"Placement": {"Constraints": ["node.labels.disk==nvme"]}}
    services.declare(
        absent=service("absent", image="192.168.2.20:5000/nowhere:1"),
        sick=service("sick", container=unhealthy),
        loop=service("loop", SLEEP, "x"),
        homeless=service("homeless", options={"timeout": 25}, **unschedulable),  # it includes the time to connect
        web=service("web", SLEEP, "x", UpdateConfig={**LONG_MONITOR, "FailureAction": "rollback"}),
        steady=service("steady", SLEEP, "x", UpdateConfig=LONG_MONITOR),
    )
    output = services.up(check=False)
    for text in (
        "service absent: 0 of 1 running: rejected on docker-",
        "service sick: 0 of 1 running: failed on docker-",
        "service loop: 0 of 1 running: failed on docker-",
        'service homeless: .*0 of 1 running: pending: "no suitable node',
        "service web: .*update failed and was rolled back: failed on docker-",
        "service steady: .*update .*: failed on docker-",
        "unhealthy container",
        "invalid time interval",
    ):
        assert re.search(text, output), text
    assert services.running("web") == 3 or services.running("web") == 1

    services.declare(**{name: service(name) for name in ("absent", "sick", "loop", "homeless", "web", "steady")})
    services.up()
    assert {
        name: services.running(name) for name in ("absent", "sick", "loop", "homeless", "web", "steady")
    } == dict.fromkeys(("absent", "sick", "loop", "homeless", "web", "steady"), 1)
    assert services.steps() == {}
