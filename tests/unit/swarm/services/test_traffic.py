"""What a command asks the engines depends on the services that it changes, and not on the others in the swarm."""

from __future__ import annotations

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.membership import drain
from proxmox_swarm.swarm.objects import networks, swarm_labels
from proxmox_swarm.swarm.services import deploy, digests
from proxmox_swarm.swarm.services.rollout import watch
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from tests.unit.swarm.fake.world import FakeEngine
from tests.unit.swarm.services.test_deploy import ON_D, Deployer, declared
from tests.unit.swarm.services.test_one_writer import JOB, ONE, db

OTHERS = 200
METHODS = ("info", "swarm_inspect", "services", "service", "nodes", "node", "tasks", "networks", "service_update")


@dataclass
class Request:
    method: str
    size: int
    #: Whether the response has all the other services, or their tasks.
    is_whole: bool
    #: Whether it took a round trip of its own. A request in another thread is in flight beside one of these.
    is_sequential: bool


@pytest.fixture
def sent(monkeypatch) -> list[Request]:
    found = []

    def counted(name, method):
        def call(*args, **options):
            result = method(*args, **options)
            listed = result if isinstance(result, list) else [result]
            size = len(json.dumps([getattr(one, "raw", None) for one in listed]))
            found.append(
                Request(name, size, len(listed) >= OTHERS, threading.current_thread() is threading.main_thread())
            )
            return result

        return call

    for name in METHODS:
        monkeypatch.setattr(FakeEngine, name, counted(name, getattr(FakeEngine, name)))
    return found


@pytest.fixture
def run(world) -> Deployer:
    deployer = Deployer(world, world.build(["a", "b"], ["d", "e"]))
    for number in range(OTHERS):
        world.add_service(deployer.swarm, f"other_{number}", {"b": 1})
    deployer.engine = world.engine(world.target("a"))
    deployer.handle = Swarm(world.targets("a", "b"), deployer.swarm.id, world)
    return deployer


def whole(sent):
    return [one.method for one in sent if one.is_whole]


def web(value, **container):
    spec = {"Env": [f"V={value}"], **container}
    return declared(mode=ONE, stack="lemp", ContainerSpec=spec, Networks=[{"Target": "front"}], **ON_D)


def deploy_twice(run, sent, **container):
    run.engine.make("networks", {"Name": "front", "Driver": "overlay", "Ingress": False})
    run(web(1, **container), hosts=run.world.targets("d"))
    digests.remember(run.engine, run.engine.service("lemp_web").spec, run.handle.deadline(9))
    run.world.pass_time(10)
    sent.clear()
    assert run(web(2, **container), renew=False, hosts=run.world.targets("d")).healthy


def test_one_update_among_200_services(run, sent):
    deploy_twice(run, sent)
    before = sent[: [one.method for one in sent].index("service_update")]
    assert sorted(one.method for one in before) == ["info", "service", "service", "swarm_inspect", "tasks"]
    assert sum(one.is_sequential for one in before if one.method != "info") == 3
    assert whole(sent) == []
    assert len(sent) <= 85
    assert sum(one.is_sequential for one in sent) <= 58
    assert sum(one.size for one in sent) <= 100_000


def test_a_database_that_stays_at_home_needs_one_search_for_other_writers(run, sent):
    deploy_twice(run, sent, Mounts=[{"Type": "volume", "Source": "db", "Target": "/data"}])
    assert run.observe().homes
    assert whole(sent) == ["tasks"]


def test_a_creation_whose_response_is_lost_is_not_repeated(run, monkeypatch):
    make = FakeEngine.make

    def lose_response(engine, *args, **options):
        make(engine, *args, **options)
        raise Unreachable("POST /services/create", cause="no response")

    monkeypatch.setattr(FakeEngine, "make", lose_response)
    assert run(declared()).healthy
    assert [method for _, method, _ in run.world.calls].count("make") == 1


def test_a_refresh_reads_one_docker_stack_or_else_all_at_once(run, sent):
    run(declared())
    sent.clear()
    assert run.observe() == deploy.Observed(run.fields)
    assert whole(sent) == []
    sent.clear()
    shared, start = watch.Watch(), run.world.now
    found = [shared.around(run.engine, f"stack{n}_web", start, run.world.clock) for n in range(50)]
    assert len(sent) <= 3 * (watch.FEW_STACKS + 1)
    assert found[-1].named("lemp_web")


def test_many_waiting_services_share_one_poll_which_is_less_frequent(run, sent):
    shared, ids, clock, start = watch.Watch(), [*run.swarm.services][:100], run.world.clock, run.world.now
    with ExitStack() as waiting:
        for one in ids:
            waiting.enter_context(shared.awaiting(one))
        assert all(shared.poll(run.engine, one, start, clock).service(one) for one in ids)
        assert (len(sent), whole(sent)) == (3, [])
    last = shared.poll(run.engine, ids[0], run.world.now, clock)
    assert [one.id for one in last.services] == ids[:1]
    assert last.at - start == pytest.approx(watch.MAX_PAUSE)
    assert shared.poll(run.engine, ids[1], start, clock).service(ids[1])


def test_a_service_that_is_removed_during_a_poll_does_not_fail_the_others(run):
    kept, removed = [*run.swarm.services][:2]
    run.world.on_call = lambda _, name: name == "tasks" and run.swarm.services.pop(removed, None)
    found = Snapshot.read(run.engine, Scope.of(kept, removed), up_to_date=True)
    assert [task.service_id for task in found.tasks] == [kept]
    assert Snapshot.read(run.engine, Scope.of()).services == []


def test_a_blocked_service_looks_at_the_others_only_every_few_seconds(run, sent):
    with pytest.raises(ServiceNotConverged):
        run(declared(Placement={"Constraints": ["node.hostname==none"]}))
    assert 1 <= whole(sent).count("services") <= 5


def test_a_crash_loop_is_compared_with_its_own_stack(run, sent):
    run.world.images = {"web:1": "crashes"}
    with pytest.raises(ServiceNotConverged):
        run(declared(stack="lemp"))
    assert whole(sent) == []


def test_the_wait_for_a_slow_stop_searches_all_tasks_only_before_the_write(run, sent, monkeypatch):
    monkeypatch.setattr("proxmox_swarm.swarm.services.homing.needing_home", lambda _: [])
    run.world.stop_seconds = {"db:1": 10}
    run(db("db:1"))
    sent.clear()
    run(db("db:2"))
    assert whole(sent) == ["tasks", "tasks"]
    assert run.world.second_writers == []


def test_the_wait_for_a_removed_writer_polls_only_its_task(run, sent, monkeypatch):
    monkeypatch.setattr("proxmox_swarm.swarm.services.homing.needing_home", lambda _: [])
    run.world.stop_seconds = {"db:1": 10}
    run(db("db:1"))
    sent.clear()
    deploy.remove(run.handle, "lemp_web")
    assert not run.world.containers
    assert whole(sent) == ["tasks", "tasks"]


def ends_after(world, task, seconds, state):
    world.events.append((world.now + seconds, lambda: task.update(Status={"State": state})))


def test_a_drain_polls_only_the_job_and_the_start_that_it_waits_for(run, sent):
    world, node = run.world, run.world.node_of(run.world["d"])
    world.add_service(run.swarm, "job", {"d": 1})["Spec"]["Mode"] = JOB
    world.add_service(run.swarm, "late", {"e": 1})
    starting = world.node_of(world["e"]).tasks[0]
    starting["Status"] = {"State": "preparing"}
    ends_after(world, starting, 10, "running")
    ends_after(world, node.tasks[0], 20, "complete")
    start = world.now
    drain.drain(world, run.engine, run.engine.node(node.id), "d", run.swarm.id, 60, report=lambda _: None)
    assert world.now - start >= 20
    assert whole(sent).count("services") <= 7


def test_the_removal_of_a_network_polls_only_its_tasks(run, sent):
    network = run.engine.make("networks", {"Name": "front", "Driver": "overlay", "Ingress": False})
    task = run.world.node_of(run.world["b"]).tasks[0]
    task["NetworksAttachments"] = [{"Network": {"ID": network}}]
    ends_after(run.world, task, 5, "shutdown")
    networks.remove(run.handle, network)
    assert task["Status"]["State"] == "shutdown"
    assert whole(sent) == ["services", "tasks"]


def test_records_that_wait_for_the_lock_are_written_in_one_step(run):
    name = f"labels through {run.engine.where}"
    deadline = Deadline.after(60)  # Threads that wait for a lock would use up the fake time.
    with ThreadPoolExecutor(10) as threads:
        with cluster_lock(name, "testing"):
            writes = [threads.submit(swarm_labels.write, run.engine, {f"k{n}": "v"}, deadline) for n in range(10)]
            while len(swarm_labels._waiting.get(name, ())) < 10 and not deadline.over:
                time.sleep(0.001)
        assert [one.result() for one in writes] == [None] * 10
    assert run.swarm.spec["Labels"] == {f"k{n}": "v" for n in range(10)}
    assert [method for _, method, _ in run.world.calls] == ["swarm_inspect", "swarm_update"]
