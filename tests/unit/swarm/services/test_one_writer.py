"""No command starts a task on the data of a container that is still stopping, and none stops a running job."""

import pytest

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.plan.model import Step
from proxmox_swarm.plan.services import of_services
from proxmox_swarm.providers.workloads import service_writers
from proxmox_swarm.providers.workloads.service import ServiceProvider
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import STACK, Service
from proxmox_swarm.swarm.membership import maintenance, manual_drain
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.services import deploy, handover, image_update, restart, undo
from proxmox_swarm.swarm.services.images import ResolvedImage
from proxmox_swarm.swarm.services.one_writer import Writer
from proxmox_swarm.swarm.services.rollout import rollback, stuck_update
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from proxmox_swarm.swarm.services.running_jobs import JobIsRunning
from tests import golden
from tests.unit.swarm.fake.slow_stops import image_of
from tests.unit.swarm.services.test_deploy import ON_D, Deployer, declared, writes

ONE, GLOBAL = {"Replicated": {"Replicas": 1}}, {"Global": {}}
JOB = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}
#: The mode and the data of a service, and its number of tasks.
SHAPES = {
    "single": (ONE, "db", 1),
    "slots": ({"Replicated": {"Replicas": 2}}, "db-{{.Task.Slot}}", 2),
    "global": (GLOBAL, "db", 2),
}


class Killed(BaseException):
    """The end of a command that gets no chance to clean up."""


def db(image, shape="single", grace=180, source=None, **more):
    mode, default, _ = SHAPES[shape]
    source = default if source is None else source
    mounts = [{"Type": "bind" if "/" in source else "volume", "Source": source, "Target": "/data"}] if source else []
    container = {"Mounts": mounts, "StopGracePeriod": grace * 10**9}
    on = {"Placement": {"Constraints": ["node.role==worker"]}} if shape == "global" or "/" in source else ON_D
    return declared(image, more.pop("mode", mode), ContainerSpec=container, **{**on, **more})


@pytest.fixture
def run(world, monkeypatch):
    """Deploys to a swarm in which each `db` image needs 100 s to stop. Homes are left out, so that tasks can move."""
    monkeypatch.setattr("proxmox_swarm.swarm.services.homing.needing_home", lambda _: [])
    for module in ("rollout.converge", "rollout.rollback", "one_writer"):
        monkeypatch.setattr(f"proxmox_swarm.swarm.services.{module}.POLL", 2.0)
    deployer = Deployer(world, world.build(["a", "b"], ["d", "e"]))
    world.stop_seconds = {f"db:{tag}": 100 for tag in range(5)}
    world.images = {"db:bad": "crashes"}
    deployer.handle = Swarm(world.targets("a", "b"), deployer.swarm.id, world)
    deployer.engine = world.engine(world.target("a"))
    return deployer


def running(world):
    assert world.second_writers == []
    return sorted(image_of(task) for task in world.containers.values())


def roll_back(run):
    steps = [step for step in undo.plan(run.handle, ["lemp_web"], {}).steps if step.verdict == "back"]
    return [result.ok for result in undo.run(run.handle, steps, 60, lambda _: None)]


def kill_after(world, seconds, command):
    end = world.now + seconds

    def on_call(_node, _call):
        if world.now > end:
            raise Killed

    world.on_call = on_call
    with pytest.raises(Killed):
        command()
    world.on_call = lambda _node, _call: None


def test_the_engine_alone_starts_a_second_writer_after_a_minute(world, run):
    run(db("db:1"))
    live = run.engine.service("lemp_web")
    run.engine.service_update(live.id, live.version, live.spec.with_image("db:2").raw)
    world.pass_time(59)
    assert world.second_writers == []
    world.pass_time(2)
    assert world.second_writers == [("db:1", "db:2")]


@pytest.mark.parametrize("shape", SHAPES)
def test_an_update_and_its_rollback_wait_beyond_the_deadline_and_leave_no_drift(world, run, shape):
    run(db("db:1", shape))
    assert run(db("db:2", shape), timeout=30).healthy
    assert running(world) == ["db:2"] * SHAPES[shape][2]
    assert run.observe() == deploy.Observed(run.fields)
    assert roll_back(run) == [True]
    assert running(world) == ["db:1"] * SHAPES[shape][2]
    assert [step.verdict for step in undo.plan(run.handle, ["lemp_web"], {}).steps] == ["done"]


@pytest.mark.parametrize("shape", SHAPES)
def test_a_restart_and_an_image_update_wait(world, run, shape):
    run(db("db:1", shape))
    first = {*world.containers}
    assert restart.restart(run.handle, "lemp_web", timeout=30).healthy
    assert running(world) == ["db:1"] * SHAPES[shape][2] and first.isdisjoint(world.containers)
    assert image_update.roll_out(run.handle, "lemp_web", ResolvedImage("db:2", []), timeout=30).healthy
    assert running(world) == ["db:2"] * SHAPES[shape][2]


@pytest.mark.parametrize("shape", ["slots", "global"])
def test_tasks_that_stop_in_time_are_still_replaced_in_turn(world, run, shape):
    run(db("db:1", shape))
    world.stop_seconds, counts = {"db:1": 40}, []
    world.calls.clear()
    world.on_call = lambda *_: counts.append(sum(t["DesiredState"] == "running" for t in world.containers.values()))
    run(db("db:2", shape), timeout=30)
    assert (running(world), min(counts), writes(world)) == (["db:2"] * 2, 1, ["service_update"])


def test_a_rolling_rollback_is_watched_too(world, run):
    run(db("quick:1", "slots"))
    run(db("db:2", "slots"))
    assert roll_back(run) == [True]
    assert running(world) == ["quick:1"] * 2
    assert [step.verdict for step in undo.plan(run.handle, ["lemp_web"], {}).steps] == ["done"]


@pytest.mark.parametrize(
    "more",
    [{"grace": 50}, {"source": ""}, {"source": "/var/run/docker.sock"}, {"UpdateConfig": {"Order": "start-first"}}],
    ids=["short grace", "no data", "no lasting data", "start-first"],
)
def test_other_services_get_one_write(world, run, more):
    run(db("db:1", **more))
    world.calls.clear()
    run(db("db:2", **more))
    assert writes(world) == ["service_update"]


def test_a_change_that_restarts_nothing_stops_nothing(world, run):
    run(db("db:1"))
    first = {*world.containers}
    run({**db("db:1"), "labels": {"a": "b"}, "constraints": ["node.role==worker"]})
    assert {*world.containers} == first


@pytest.mark.parametrize("new", [{"grace": 5}, {"Placement": {"Constraints": ["node.hostname==e"]}}])
def test_the_old_tasks_grace_period_counts_also_if_the_task_moves(world, run, new):
    run(db("db:1", source="/mnt/db", **ON_D))
    first = {*world.containers}
    run(db("db:1", source="/mnt/db", **{**ON_D, **new}))
    assert running(world) == ["db:1"] and first.isdisjoint(world.containers)


@pytest.mark.parametrize("action", ["", "rollback"])
@pytest.mark.parametrize("mode", [ONE, GLOBAL])
def test_a_failed_update_returns_to_the_previous_version(world, run, mode, action):
    policy = {"UpdateConfig": {"Parallelism": 1, "FailureAction": action}} if action else {}
    run(db("db:1", mode=mode, **policy))
    with pytest.raises(ServiceNotConverged) as raised:
        run(db("db:bad", mode=mode, **policy))
    assert (running(world), raised.value.serving is None) == (["db:1"], False)
    golden.check(raised.value.hint)
    assert Service(run.live()).update.is_rollback and not Service(run.live()).spec.is_held


def test_a_spec_that_the_engine_rejects_leaves_the_old_version_running(world, run, monkeypatch):
    run(db("db:0"))
    run(db("db:1"))
    update = type(run.engine).service_update

    def rejecting(engine, service_id, version, spec, **options):
        if "db:2" in str(spec):
            raise EngineError(400, "invalid", target="a")
        update(engine, service_id, version, spec, **options)

    monkeypatch.setattr(type(run.engine), "service_update", rejecting)
    with pytest.raises(SwarmError):
        run(db("db:2"))
    world.pass_time(10)
    assert running(world) == ["db:1"]
    assert (roll_back(run), running(world)) == ([True], ["db:0"])


@pytest.mark.parametrize("image", ["db:2", "db:1"], ids=["repeated", "reverted"])
@pytest.mark.parametrize("pause", [0, 200])
@pytest.mark.parametrize("mode", [ONE, GLOBAL])
def test_the_next_run_finishes_a_killed_one(world, run, mode, pause, image):
    run(db("db:1", mode=mode))
    before = run.fields
    kill_after(world, 20, lambda: run(db("db:2", mode=mode)))
    world.pass_time(pause)
    run.fields = before
    seen = run.observe()
    assert seen.fields == before
    golden.check(seen.trouble, "`up`")
    assert run(db(image, mode=mode)).healthy
    assert running(world) == [image]


@pytest.mark.parametrize("image", ["db:2", "db:3"])
def test_the_next_run_takes_over_a_rolling_update_in_time(world, run, image):
    run(db("db:1", "slots"))
    kill_after(world, 30, lambda: run(db("db:2", "slots")))
    assert run(db(image, "slots")).healthy
    assert running(world) == [image] * 2


def test_a_killed_rollback_is_finished_by_the_next(world, run):
    run(db("db:1"))
    run(db("db:2"))
    kill_after(world, 20, lambda: roll_back(run))
    assert (roll_back(run), running(world)) == ([True], ["db:1"])


def test_stacks_rollback_finishes_the_engines_own_rollback(world, run):
    run(db("db:1"))
    run(db("db:2"))
    live = run.engine.service("lemp_web")
    run.engine.service_rollback(live.id, live.version, live.spec.raw)
    assert (roll_back(run), running(world)) == ([True], ["db:1"])


def test_a_stuck_update_does_not_start_the_previous_version_in_between(world, run):
    run(db("db:1", "slots"))
    kill_after(world, 5, lambda: run(db("db:2", "slots")))
    stuck_update.restart_update(Writer(run.engine, run.handle.deadline(30)), run.live()["ID"])
    world.pass_time(30)
    assert running(world) == ["db:2"] * 2
    assert Service(run.live()).previous_spec.image.startswith("db:1")


@pytest.mark.parametrize("how", ["removed", "renamed", "scaled to 0", "new mode"])
def test_a_new_task_waits_for_the_task_of_a_service_that_was(world, run, how):
    run(db("db:1"))
    if how == "removed":
        run.engine.remove("services", "lemp_web")
    elif how == "renamed":
        handover.prepare_service(run.handle, "lemp_db", {"removed": {"lemp_web": "data"}}, lambda _: None)
    elif how == "scaled to 0":
        run(db("db:1", mode={"Replicated": {"Replicas": 0}}))
    name = "lemp_db" if how == "renamed" else "lemp_web"
    assert run(db("db:2", mode=GLOBAL if how == "new mode" else ONE, Name=name), timeout=30).healthy
    assert running(world) == ["db:2"]


def test_a_removal_ends_when_the_volume_is_free(world, run):
    run(db("db:1"))
    deploy.remove(run.handle, "lemp_web")
    assert running(world) == []


def test_a_container_that_never_exits_is_named_and_nothing_starts(world, run):
    run(db("db:1"))
    world.on_call = lambda *_: world.events.clear()
    with golden.raises(SwarmError, "lemp_web", "d"):
        run(db("db:2"))
    assert running(world) == ["db:1"]


def test_a_container_on_a_node_that_is_down_is_not_waited_for(world, run):
    run(db("db:1", source="/mnt/db", **ON_D))
    world["d"].online = False
    world.pass_time(20)
    start = world.now
    deploy.write(run.handle, db("db:2", source="/mnt/db"), deadline=run.handle.deadline(60))
    assert world.now - start < 10


@pytest.mark.parametrize(("shape", "source"), [("single", "/mnt/db"), ("slots", "/mnt/db-{{.Task.Slot}}")])
def test_a_drain_starts_no_task_on_shared_data_and_keeps_the_previous_version(world, run, shape, source):
    run(db("db:0", shape, source=source))
    run(db("db:1", shape, source=source))
    node = run.swarm.nodes[next(iter(world.containers.values()))["NodeID"]]
    manual_drain.drain(run.handle, world.target(node.hostname), "test", timeout=30)
    assert running(world) == ["db:1"] * SHAPES[shape][2]
    assert node.id not in {task["NodeID"] for task in world.containers.values()}
    assert (roll_back(run), running(world)) == ([True], ["db:0"] * SHAPES[shape][2])


def test_an_interrupted_drain_does_not_release_a_service_that_is_still_stopping(world, run):
    run(db("db:1", source="/mnt/db"))
    node = run.swarm.nodes[next(iter(world.containers.values()))["NodeID"]]

    def interrupt(_):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        Writer(run.engine, run.handle.deadline(60), interrupt).drain(node.id, lambda: None)
    world.pass_time(200)
    assert running(world) == []
    assert run(run.fields).healthy and running(world) == ["db:1"]


@pytest.mark.parametrize("command", ["undrain", "interrupted maintenance"])
def test_a_node_gets_no_task_until_the_drained_one_has_exited(world, run, command):
    run(db("db:1"))
    if command == "undrain":
        kill_after(world, 20, lambda: manual_drain.drain(run.handle, world.target("d"), "test", timeout=300))
        manual_drain.undrain(run.handle, world.target("d"), "active")
    else:

        def interrupt():
            raise KeyboardInterrupt

        world.events.append((world.now + 20, interrupt))
        with pytest.raises(KeyboardInterrupt):
            maintain(run, lambda: None)
    world.pass_time(200)
    assert running(world) == ["db:1"]


def maintain(run, action, timeout=120):
    maintenance.with_node_drained(run.handle, run.world.target("d"), action, drain_timeout=timeout, back_timeout=60)


def job(image, **more):
    return declared(image, more.pop("mode", JOB), **ON_D, **more)


#: What the commands do to the job lemp_web, which runs on d.
COMMANDS = {
    "update": lambda run: run(job("job:2")),
    "new mode": lambda run: run(job("job:2", mode={"GlobalJob": {}})),
    "removal": lambda run: deploy.remove(run.handle, "lemp_web", 120),
    "rename": lambda run: handover.prepare_service(run.handle, "b", {"removed": {"lemp_web": "data"}}, print, 120),
    "restart": lambda run: restart.restart(run.handle, "lemp_web", timeout=120),
    "image": lambda run: image_update.roll_out(run.handle, "lemp_web", ResolvedImage("job:2", []), timeout=120),
    "drain": lambda run: manual_drain.drain(run.handle, run.world.target("d"), "test", timeout=120),
    "maintenance": lambda run: maintain(run, lambda: None),
}


@pytest.fixture
def migration(world, run):
    """The task of a job whose deployment was killed. Later tasks end at once."""
    kill_after(world, 5, lambda: run(job("job:1")))
    world.images = {"job:1": "ends", "job:2": "ends"}
    world.calls.clear()
    (task,) = world.containers.values()
    return task


@pytest.mark.parametrize("command", COMMANDS)
def test_a_running_job_is_waited_for(world, run, migration, command):
    end = world.now + 110
    world.events.append((end, lambda: migration.update(Status={"State": "complete"})))
    COMMANDS[command](run)
    assert world.stopped_jobs == [] and world.now > end


@pytest.mark.parametrize("command", COMMANDS)
def test_a_job_that_does_not_end_is_named_and_left_running(world, run, migration, command):
    with golden.raises(SwarmError, "lemp_web on d", "docker service rm lemp_web"):
        COMMANDS[command](run)
    assert (migration["DesiredState"], writes(world)) == ("running", [])


def test_the_wait_is_announced_and_ends_when_the_user_removes_the_job(world, run, migration):
    said = []
    world.events.append((world.now + 30, lambda: run.engine.remove("services", "lemp_web")))
    assert run(job("job:2"), report=said.append).completed == 1
    golden.check(said, "lemp_web on d")


def test_the_plan_says_that_a_job_is_running(run, migration, monkeypatch):
    effects = []
    monkeypatch.setattr(service_writers.takeover, "look_up", lambda _, read: read(run.handle))
    monkeypatch.setattr(service_writers, "announce", effects.append)
    service_writers.announce_job(run.fields)
    (change,) = of_services([Step("delete", Kind.SERVICE, "lemp_web", run.fields, {})], effects)
    golden.check(change.words, "d")


def test_the_plan_says_so_also_if_the_killed_run_had_created_the_job(run, migration, monkeypatch):
    effects = [Effect("service", "lemp_web", Impact.RESTART, "taken over", Topic.TAKEOVER)]
    monkeypatch.setattr(service_writers.takeover, "look_up", lambda _, read: read(run.handle))
    monkeypatch.setattr(service_writers, "announce", effects.append)
    provider = ServiceProvider()
    provider.on_check(provider.load({}), provider.load(run.fields))
    (change,) = of_services([Step("create", Kind.SERVICE, "lemp_web", {}, run.fields)], effects)
    golden.check(change.words, "d")


def test_a_rollback_waits_for_a_running_one_shot(world, run):
    one_shot = {**job("job:1", mode=ONE), "labels": {"proxmox-swarm.lifetime": "one-shot"}}
    run(job("job:0", mode=ONE))
    run(one_shot)
    with pytest.raises(SwarmError):
        rollback.run(run.engine, run.live()["ID"], run.handle.deadline(30))
    assert running(world) == ["job:1"]


def test_a_job_on_a_node_that_is_down_is_not_waited_for(world, run, migration):
    world["d"].online = False
    world.pass_time(20)
    deploy.remove(run.handle, "lemp_web")
    assert run.swarm.services == {}


def test_a_declared_one_shot_counts_as_a_job(world, run):
    one_shot = {**job("job:1", mode=ONE), "labels": {"proxmox-swarm.lifetime": "one-shot"}}
    run(one_shot)
    with pytest.raises(SwarmError):
        run({**one_shot, "image": "job:2"})
    assert running(world) == ["job:1"]


@pytest.fixture
def database(world, run):
    """Returns the fields of lemp_db, which runs beside a job whose deployment was killed."""
    for name in ("back", "front"):
        run.engine.make("networks", network_spec.request_body(name, network_spec.network_fields({})))

    def fields(image, **more):
        return db(image, grace=10, **{"Name": "lemp_db", "stack": "lemp", "Networks": [{"Target": "back"}], **more})

    def start(stack="lemp", network="back", **more):
        run(fields("db:1", **more))
        kill_after(world, 5, lambda: run(job("job:1", stack=stack, Networks=[{"Target": network}])))
        return fields

    return start


def test_a_database_is_not_restarted_under_a_running_migration(world, run, database):
    fields = database()
    for command in (lambda: run(fields("db:2")), lambda: restart.restart(run.handle, "lemp_db", timeout=60)):
        with pytest.raises(JobIsRunning, match="lemp_web"):
            command()
    assert run({**fields("db:1"), "labels": {STACK: "lemp", "restarts": "nothing"}}).healthy
    assert running(world) == ["db:1", "job:1"]
    (task,) = (task for task in world.containers.values() if image_of(task) == "job:1")
    world.events.append((end := world.now + 60, lambda: task.update(Status={"State": "complete"})))
    assert run(fields("db:2")).healthy and world.now > end


@pytest.mark.parametrize("differs", [{"stack": "shop"}, {"network": "front"}, {"source": ""}])
def test_a_job_holds_up_only_the_data_that_it_can_reach_in_its_own_stack(run, database, differs):
    assert run(database(**differs)("db:2", source=differs.get("source"))).healthy


def test_a_job_that_waits_for_a_stopped_database_does_not_hold_up_its_start(run, database):
    assert run(database(mode={"Replicated": {"Replicas": 0}})("db:2")).healthy
