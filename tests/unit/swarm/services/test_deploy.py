"""Deploying one service: convergence, failure reasons, drift and removal."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

ON_D = {"Placement": {"Constraints": ["node.hostname==d"]}}


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


def declared(image: str = "web:1", mode: dict[str, Any] | None = None, stack: str = "", **more: Any) -> dict[str, Any]:
    """Return service fields. Extra keys go into the task template, except for top-level keys of the spec."""
    container = {"Image": image, **more.pop("ContainerSpec", {})}
    outer = {key: more.pop(key) for key in ("UpdateConfig", "EndpointSpec") if key in more}
    return fields_of(
        {
            "Name": more.pop("Name", "lemp_web"),
            "Labels": {STACK: stack} if stack else {},
            "Mode": mode or {"Replicated": {"Replicas": 2}},
            "TaskTemplate": {"ContainerSpec": container, **more},
            **outer,
        }
    )


class Deployer:
    """Deploys as a provider does, and keeps what it would record."""

    def __init__(self, world: World, swarm: FakeSwarm) -> None:
        self.world, self.swarm = world, swarm
        self.fields: dict[str, Any] = {}
        self.written: deploy.Written = {}

    def __call__(self, fields: dict[str, Any], *, timeout: float = 120, **options: Any) -> ServiceStatus:
        self.fields = fields
        deadline = Deadline.after(timeout, self.world.clock)
        targets = self.world.targets("a", "b")
        self.written, waiting = deploy.write(
            Swarm(targets, self.swarm.id, self.world), fields, deadline=deadline, **options
        )
        return waiting.wait()[1]

    def observe(self, **options: Any) -> deploy.Observed:
        found = deploy.observe(
            Swarm(self.world.targets("a", "b"), self.swarm.id, self.world), self.fields, self.written, **options
        )
        assert found is not None
        return found

    def live(self, name: str = "lemp_web") -> dict[str, Any]:
        return next(service for service in self.swarm.services.values() if service["Spec"]["Name"] == name)


@pytest.fixture
def deployer(world: World, swarm: FakeSwarm) -> Deployer:
    return Deployer(world, swarm)


def task_nodes(deployer: Deployer) -> dict[str, str]:
    """The node of each task that runs."""
    return {
        task["ID"]: node.id
        for node in deployer.swarm.nodes.values()
        for task in node.tasks
        if task["DesiredState"] == "running"
    }


def writes(world: World) -> list[str]:
    return [name for _, name, _ in world.calls if name in ("make", "service_update", "remove")]


@pytest.mark.parametrize(
    ("mode", "image", "progress"),
    [
        ({"Replicated": {"Replicas": 3}}, "web:1", ["3 of 3"]),
        ({"Global": {}}, "web:1", ["5 of 5"]),
        ({"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 2}}, "job:1", ["2 of 2"]),
        ({"GlobalJob": {}}, "job:1", ["5 of 5"]),
    ],
)
def test_deploy_waits_for_a_service_of_any_mode(
    world: World, deployer: Deployer, mode: dict[str, Any], image: str, progress: list[str]
) -> None:
    world.images = {"job:1": "ends"}
    start_time = world.now
    golden.check(deployer(declared(image, mode)).progress, *progress)
    assert world.now - start_time < 8
    assert deployer.observe() == deploy.Observed(deployer.fields)


def test_a_tag_becomes_a_digest_and_platforms_and_neither_is_drift(world: World, deployer: Deployer) -> None:
    deployer(declared("registry:5000/web"))
    template = deployer.live()["Spec"]["TaskTemplate"]
    assert template["ContainerSpec"]["Image"] == "registry:5000/web:latest@sha256:d1"
    assert template["Placement"]["Platforms"] == [
        {"Architecture": "amd64", "OS": "linux"},
        {"Architecture": "", "OS": "linux"},
    ]
    world.digests = {"registry:5000/web": "d2"}
    deployer({**deployer.fields, "labels": {"a": "b"}}, renew=False)
    assert deployer.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].endswith("d1")
    deployer(deployer.fields)
    assert deployer.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].endswith("d2")


def test_a_manually_created_service_is_adopted_without_a_restart(
    world: World, swarm: FakeSwarm, deployer: Deployer
) -> None:
    """Neither an equivalent spec nor a missing digest restarts its tasks. The next real change adds the digest."""
    created = world.add_service(swarm, "lemp_web", {"d": 1, "e": 1}, ContainerSpec={"Image": "web:1", "DNSConfig": {}})
    running = [task["ID"] for node in swarm.nodes.values() for task in node.tasks]
    deployer(declared(stack="lemp", Placement={}, Resources={"Limits": {}}), renew=False, repair=True)
    assert [task["ID"] for node in swarm.nodes.values() for task in node.tasks] == running
    live = deployer.live()["Spec"]
    assert live["Labels"] == {STACK: "lemp"}
    assert live["TaskTemplate"] == created["Spec"]["TaskTemplate"]
    assert deployer.observe() == deploy.Observed(deployer.fields)
    deployer(declared(stack="lemp", ContainerSpec={"Hostname": "x"}), renew=False)
    assert deployer.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:1@sha256:d1"


def test_a_job_that_docker_has_deployed_does_not_run_again_when_it_is_taken_over(
    world: World, deployer: Deployer
) -> None:
    once = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
    world.images = {"web:1@sha256:d1": "ends", "web:1": "ends"}
    deployer(declared(mode=once))
    ran = deployer.live()
    deployer(declared(mode=once, stack="lemp"), renew=False)
    assert deployer.live() == ran
    assert deployer.observe() == deploy.Observed(deployer.fields)


def test_an_update_without_a_restart_is_not_monitored(world: World, deployer: Deployer) -> None:
    deployer(declared())
    start_time = world.now
    deployer({**deployer.fields, "labels": {"a": "b"}}, renew=False)
    assert world.now - start_time < 1


def test_a_lower_limit_per_node_moves_only_the_tasks_beyond_it(world: World, deployer: Deployer) -> None:
    only = {"Constraints": ["node.role==worker"]}
    deployer(declared(mode={"Replicated": {"Replicas": 5}}, Placement=only))
    before = task_nodes(deployer)
    assert sorted(Counter(before.values()).values()) == [2, 3]
    crowded = declared(mode={"Replicated": {"Replicas": 5}}, Placement={**only, "MaxReplicas": 2})
    golden.check(deployer(crowded, accept=4).progress, "4 of 5")
    after = task_nodes(deployer)
    assert set(Counter(after.values()).values()) == {2}
    assert after.items() <= before.items()


def test_a_service_that_runs_intermittently_has_not_converged(world: World, deployer: Deployer) -> None:
    """A service in a crash loop, deployed once more while a task of it happens to run."""
    world.images = {"web:1": "crashes"}
    with pytest.raises(ServiceNotConverged):
        deployer(declared())
    for node in deployer.swarm.nodes.values():
        for task in node.tasks[-1:]:
            task.update(DesiredState="running", Status={"State": "running"})
            world.events.append((world.now + 3, lambda task=task: task.update(Status={"State": "failed", "Err": "x"})))
    with pytest.raises(ServiceNotConverged):
        deployer(declared(), timeout=30)


def test_a_missing_image_fails_early_with_the_registry_error(world: World, deployer: Deployer) -> None:
    world.images = {"nowhere:1": "missing"}
    start_time = world.now
    with pytest.raises(ServiceNotConverged) as raised:
        deployer(declared("nowhere:1"), timeout=300)
    assert world.now - start_time < 15
    error = raised.value
    assert "lemp_web" in error.action
    golden.check(error.cause, "0 of 2", "rejected", "No such image: nowhere:1")
    assert "errors: denied" in error.cause, "the registry's answer"
    golden.check(error.hint)
    assert "\n" not in error.cause, "no container ran, so there is no output"


@pytest.mark.parametrize("why", ["unknown", "unreachable"])
def test_the_registry_is_not_quoted_if_the_engine_explains_the_pull_failure(
    world: World, deployer: Deployer, why: str
) -> None:
    world.images = {"nowhere:1": why}
    with pytest.raises(ServiceNotConverged, match="rejected on") as raised:
        deployer(declared("nowhere:1"), timeout=300)
    assert "errors: denied" not in raised.value.cause, "the engine has already reported it"
    assert golden.mentions(raised.value.cause, "nowhere:1")
    golden.check(raised.value.hint)


def test_a_missing_bind_source_fails_early_with_the_node_and_path(world: World, deployer: Deployer) -> None:
    world.images = {"web:1": "unmounted"}
    start_time = world.now
    with golden.raises(ServiceNotConverged, "bind source path") as raised:
        deployer(declared(**ON_D), timeout=300)
    assert world.now - start_time < 20
    golden.check(raised.value.hint, "d", "/srv/shop")


@pytest.mark.parametrize("behavior", ["crashes", "unhealthy"])
def test_a_crash_loop_is_reported_with_its_last_output(world: World, deployer: Deployer, behavior: str) -> None:
    world.images = {"web:1": behavior}
    start_time = world.now
    with pytest.raises(ServiceNotConverged, match="task: non-zero exit") as raised:
        deployer(declared(), timeout=300)
    assert world.now - start_time < 20
    golden.check(raised.value.hint)
    assert raised.value.cause.endswith("\n  | starting\n  | cannot open /data: SWMTKN-…")


def test_a_command_that_exits_by_itself_is_a_failure(world: World, deployer: Deployer) -> None:
    world.images = {"web:1": "returns"}
    with golden.raises(ServiceNotConverged, "0 of 2", "complete"):
        deployer(declared(), timeout=300)


def test_a_service_may_crash_until_the_rest_of_its_stack_runs(world: World, deployer: Deployer) -> None:
    world.images = {"web:1": f"crashes until {world.now + 30}"}
    fields = declared(stack="lemp")
    database = declared("db:1", stack="lemp", Name="lemp_db", Placement={"Constraints": ["node.labels.db==yes"]})
    deploy.write(Swarm(world.targets("a"), deployer.swarm.id, world), database, deadline=Deadline.after(9, world.clock))
    pending = deployer.swarm.unplaced[0]
    pending["Status"] = {"State": "preparing"}  # a large image
    golden.check(deployer(fields).progress, "2 of 2")


def test_a_failed_update_is_reported_and_its_policy_is_obeyed(world: World, deployer: Deployer) -> None:
    world.images = {"web:2": "crashes"}
    deployer(declared())
    with golden.raises(ServiceNotConverged, "paused", "task: non-zero exit (1)"):
        deployer(declared("web:2", UpdateConfig={"FailureAction": "pause"}))
    deployer(declared())
    with golden.raises(ServiceNotConverged, "task: non-zero exit (1)"):
        deployer(declared("web:2", UpdateConfig={"Parallelism": 1, "FailureAction": "rollback"}))
    assert deployer(declared("web:3")).healthy


def test_tasks_without_a_node_are_an_error_at_the_deadline_unless_enough_others_run(
    world: World, deployer: Deployer
) -> None:
    fields = declared(mode={"Replicated": {"Replicas": 7}}, Placement={"MaxReplicas": 1})
    with golden.raises(ServiceNotConverged, "5 of 7", "pending", "no suitable node"):
        deployer(fields, timeout=20)
    golden.check(deployer(fields, accept=5).progress, "5 of 7")
    assert deployer.observe(accept=5).trouble == ""
    golden.check(deployer.observe().trouble, "5 of 7")


def test_a_node_lost_during_the_deployment_is_not_a_failure(world: World, deployer: Deployer) -> None:
    world.events.append((world.now + 0.3, lambda: setattr(world["a"], "online", False)))
    assert deployer(
        declared(mode={"Replicated": {"Replicas": 1}}, Placement={"Constraints": ["node.hostname==d"]})
    ).healthy
    assert not world["a"].online


@pytest.mark.parametrize("refused", [False, True])
def test_an_update_does_not_wait_for_a_task_on_a_node_that_is_lost(
    world: World, deployer: Deployer, monkeypatch: pytest.MonkeyPatch, refused: bool
) -> None:
    """With ``refused``, another service now uses a port that the previous spec needs."""
    mode, anywhere = {"Replicated": {"Replicas": 2}}, {"Constraints": ["node.hostname!=a", "node.hostname!=b"]}
    deployer(declared(mode=mode, Placement=anywhere))
    lost: list[str] = []

    def lose() -> None:
        preparing = [n for n in deployer.swarm.nodes.values() for t in n.tasks if t["Status"]["State"] == "preparing"]
        world[preparing[0].hostname].online = False
        lost.append(preparing[0].hostname)

    before = deployer.live()["Spec"]
    engine = type(world.engine(world.target("a")))
    write = engine.service_update

    def disturbed(self: Any, service_id: str, version: int, spec: dict[str, Any], *, auth: str = "") -> None:
        if refused and spec == before:
            raise EngineError(
                400, "rpc error: code = InvalidArgument desc = port '80' is already in use by service 'x'"
            )
        write(self, service_id, version, spec, auth=auth)
        world.sequence_errors = int(bool(lost and spec == before))  # conflict when restoring the declared spec

    monkeypatch.setattr(engine, "service_update", disturbed)
    world.events.append((world.now + 0.3, lose))
    changed = declared(mode=mode, Placement=anywhere, ContainerSpec={"Env": ["COLOUR=grey"]})
    start_time = world.now
    assert deployer(changed).healthy
    assert lost and world.now - start_time < 30
    assert deployer.observe().fields == changed
    assert refused or deployer.live()["PreviousSpec"] == before, "a rollback needs this version"


@pytest.mark.parametrize("event", ["election", "off"])
def test_a_deployment_tolerates_an_election_or_a_manager_failure(world: World, deployer: Deployer, event: str) -> None:
    """At each call in turn, an election starts or the called machine loses power."""
    calls, failing = [0], 1

    def disturb(node: str, call: str) -> None:
        calls[0] += 1
        if calls[0] == failing and event == "election":
            world.leaderless_until = world.now + 8
        elif calls[0] == failing:
            world[node].online = False

    while calls[0] >= failing - 1:
        calls[0] = 0
        world.on_call = disturb
        fields = declared(f"web:{failing}", mode={"Replicated": {"Replicas": 1}}, **ON_D)
        assert deployer(fields).healthy, f"{event} at call {failing}"
        world.on_call = lambda node, call: None
        for machine in world.machines.values():
            machine.online = True
        world.pass_time(20)
        failing += 1
    assert failing > 10


def test_a_job_runs_again_only_if_its_spec_changes(world: World, deployer: Deployer) -> None:
    world.images = {"migrate:1": "ends"}
    world.engine(world.target("a")).make("networks", {"Name": "x", "Driver": "overlay", "Ingress": False})
    once = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
    more = {"Networks": [{"Target": "x", "Aliases": ["migrate"]}], "Resources": {"Limits": {"MemoryBytes": 9}}}
    fields = declared("migrate:1", once, **more, ContainerSpec={"Env": ["A=1", "B=2"]})
    deployer(fields)
    first_writes = writes(world)
    deployer(fields)  # as after a run that was killed
    assert writes(world) == first_writes
    for count, changed in enumerate(
        [
            declared("migrate:1", once, **more, ContainerSpec={"Env": ["A=1"]}),
            declared("migrate:1", once, Networks=more["Networks"], ContainerSpec={"Env": ["A=1"]}),
            declared("migrate:1", once, ContainerSpec={"Env": ["A=1"]}),
            declared("migrate:1", {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}}),
        ],
        1,
    ):
        deployer(changed)
        assert writes(world) == [*first_writes, *["service_update"] * count]


def test_an_update_in_progress_continues_and_keeps_its_rollback(world: World, deployer: Deployer) -> None:
    """This happens after a killed run. Writing the same spec again would make it the rollback target."""
    deployer(declared())
    before = deployer.live()["Spec"]
    changed = declared("web:2")
    with pytest.raises(ServiceNotConverged):
        deployer(changed, timeout=1)
    assert deployer(changed).healthy
    assert deployer.live()["PreviousSpec"] == before
    assert writes(world) == ["make", "service_update"]


def test_a_service_that_fails_after_its_update_is_written_again(world: World, deployer: Deployer) -> None:
    """A failed task invalidates the last update's success. Killed tasks of an earlier spec do not."""
    deployer(declared())
    deployer(declared("web:2"))
    known = writes(world)
    killed = next(t for n in deployer.swarm.nodes.values() for t in n.tasks if t["DesiredState"] != "running")
    killed["Status"] = {"State": "failed", "Err": "task: non-zero exit (137)"}
    deployer(declared("web:2"))
    assert writes(world) == known
    killed["Spec"] = deployer.live()["Spec"]["TaskTemplate"]
    deployer(declared("web:2"))
    assert writes(world) == [*known, "service_update"]


def test_a_service_with_no_replicas_has_converged(world: World, deployer: Deployer) -> None:
    deployer(declared(mode={"Replicated": {"Replicas": 1}}))
    golden.check(deployer(declared(mode={"Replicated": {"Replicas": 0}})).progress, "0 of 0")


def test_a_mode_change_recreates_the_service(world: World, deployer: Deployer) -> None:
    deployer(declared())
    deployer(declared(mode={"Global": {}}))
    assert writes(world) == ["make", "remove", "make"]


def test_a_conflict_with_another_writer_is_retried(world: World, deployer: Deployer) -> None:
    deployer(declared())
    world.sequence_errors = 3
    assert deployer(declared("web:2")).healthy
    assert deployer.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:2@sha256:d1"


def test_a_manual_change_is_drift_of_its_field_until_it_is_undone(world: World, deployer: Deployer) -> None:
    engine = world.engine(world.target("a"))
    ids = {name: engine.make("networks", {"Name": name, "Driver": "overlay", "Ingress": False}) for name in ("x", "y")}
    fields = declared(Networks=[{"Target": "x"}], ContainerSpec={"TTY": False})
    deployer(fields)
    live = deployer.live()["Spec"]
    live["Mode"]["Replicated"]["Replicas"] = 5
    live["TaskTemplate"]["ForceUpdate"] = 3  # as after a rebalance
    deployer.fields = drifted = deployer.observe().fields or {}
    assert drifted == {**fields, "replicas": 5}
    live["Mode"]["Replicated"]["Replicas"] = 2
    live["TaskTemplate"]["Networks"].append({"Target": ids["y"]})
    live["TaskTemplate"]["ContainerSpec"]["Image"] = "web:9"
    deployer.fields = drifted = deployer.observe().fields or {}
    assert drifted == {**fields, "image": "web:9", "networks": {"x": {}, "y": {}}}
    live["TaskTemplate"]["Networks"].pop()
    live["TaskTemplate"]["ContainerSpec"]["Image"] = "web:1@sha256:d1"
    assert deployer.observe().fields == fields


def test_secrets_are_found_by_name_and_a_missing_one_is_named(world: World, deployer: Deployer) -> None:
    secret = {"SecretName": "db-1", "File": {"Name": "db", "UID": "0", "GID": "0", "Mode": 292}}
    fields = declared(ContainerSpec={"Secrets": [secret]})
    with golden.raises(SwarmError, "lemp_web", "a", "docker secret create db-1"):
        deployer(fields)
    created = world.engine(world.target("a")).make("secrets", {"Name": "db-1", "Data": "eA=="})
    deployer(fields)
    assert deployer.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"] == created


def test_removing_a_service_is_idempotent(world: World, deployer: Deployer) -> None:
    deployer(declared())
    for _ in range(2):
        deploy.remove(Swarm(world.targets("a"), deployer.swarm.id, world), "lemp_web")
    assert deployer.observe().fields is None


def test_nothing_is_observed_when_no_manager_answers(world: World, deployer: Deployer) -> None:
    deployer(declared())
    for name in "abc":
        world[name].online = False
    assert deploy.observe(Swarm(world.targets("a", "b"), deployer.swarm.id, world), deployer.fields, {}) is None


def test_a_new_service_has_converged_once_healthy_or_after_some_seconds(world: World, deployer: Deployer) -> None:
    """A long update monitor period does not delay a new service."""
    slow = {"Monitor": 30_000_000_000}
    durations = []
    for name, container in (("lemp_a", {"Healthcheck": {"Test": ["CMD", "true"]}}), ("lemp_b", {})):
        start_time = world.now
        deployer(declared(Name=name, ContainerSpec=container, UpdateConfig=slow))
        durations.append(world.now - start_time)
    assert durations[0] + 4 < durations[1] < 25
