"""A deployment that cannot work leaves the old version running, fails early, and reports which version runs."""

import pytest

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.image_check import ImageUnavailable
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged, Serving
from tests import golden
from tests.unit.swarm.services.test_deploy import ON_D, declared, deployer, swarm, task_nodes, writes  # noqa: F401

ONE = {"Replicated": {"Replicas": 1}}
HOUR = 3600 * 10**9
# Registry errors from the engine (moby daemon/server/httpstatus, docker/distribution registry/client/errors.go).
UNKNOWN_TAG = (404, "manifest unknown: manifest unknown")
DENIED = (403, "errors:\ndenied: requested access to the resource is denied\nunauthorized: authentication required")
NO_DNS = (500, 'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io: no such host')


@pytest.fixture
def run(world, deployer):  # noqa: F811
    """Deploys with all hosts known."""
    hosts = world.targets(*"abcde")
    deployer.to = lambda fields, **options: deployer(fields, **{"hosts": hosts, "timeout": 600, **options})
    return deployer


def tasks(run):
    return [task for node in run.swarm.nodes.values() for task in node.tasks]


def images_running(run):
    running = [task for task in tasks(run) if task["Status"]["State"] == "running"]
    return [task["Spec"]["ContainerSpec"]["Image"].partition("@")[0] for task in running]


@pytest.mark.parametrize(
    ("image", "answer", "kind"),
    [
        ("web:2", UNKNOWN_TAG, "missing"),
        ("web@sha256:00", UNKNOWN_TAG, "missing"),
        ("harbor/web:2", (500, "unknown: artifact library/web:2 not found"), "missing"),
        ("wbe:1", DENIED, "denied"),
        ("web:2", NO_DNS, "unreachable"),
    ],
)
@pytest.mark.parametrize("mode", [ONE, {"Global": {}}])
def test_an_image_that_no_node_can_get_is_refused_before_anything_stops(world, run, image, answer, kind, mode):
    run.to(declared(mode=ONE))
    before = task_nodes(run)
    world.refusals = {image: answer}
    with pytest.raises(ImageUnavailable) as refused:
        run.to(declared(image, mode))
    assert (refused.value.kind, refused.value.nodes) == (kind, tuple("abcde"))
    assert image in refused.value.cause and "\n" not in refused.value.cause
    assert (writes(world), task_nodes(run)) == (["make"], before)


@pytest.mark.parametrize("case", ["on the node", "own mirror", "rate limit", "stored login", "node not known"])
def test_an_image_that_a_node_may_get_is_deployed(world, run, case):
    run.to(declared(**ON_D))
    world.refusals = {"web:2": {"rate limit": (429, "toomanyrequests"), "stored login": DENIED}.get(case, UNKNOWN_TAG)}
    if case == "on the node":
        world.local_images = {"d": ["web:2"]}
    if case == "own mirror":
        world.refusals = {(manager, "web:2"): NO_DNS for manager in "abc"}
    run.to(declared("web:2", **ON_D), **({"hosts": ()} if case == "node not known" else {}))
    assert images_running(run) == ["web:2"] * 2


def test_an_image_on_a_node_that_may_not_run_the_service_does_not_count(world, run):
    run.to(declared(**ON_D))
    world.refusals, world.local_images = {"web:2": UNKNOWN_TAG}, {"a": ["web:2"]}
    with pytest.raises(ImageUnavailable) as refused:
        run.to(declared("web:2", **ON_D))
    assert refused.value.nodes == ("d",)


def test_an_unchanged_image_is_not_refused(world, run):
    world.refusals = {"web:1": NO_DNS}
    run.to(declared())
    assert run.to(declared(ContainerSpec={"Env": ["A=1"]}), renew=False).healthy


def test_a_failed_update_is_rolled_back_without_a_change_of_the_spec(world, run):
    world.images = {"web:2": "crashes"}
    run.to(declared(mode=ONE, **ON_D))
    before = run.live()["Spec"]
    with pytest.raises(ServiceNotConverged) as failed:
        run.to(declared("web:2", ONE, **ON_D))
    assert images_running(run) == ["web:1"]
    assert run.live()["Spec"] == before and "UpdateConfig" not in before
    error = failed.value
    assert (error.failure.image, error.failure.node, error.serving) == ("web:2", "d", Serving(1, 1))
    assert "web:2" in error.cause and "cannot open /data" in error.cause
    assert run.observe().fields["image"].startswith("web:1"), "the next `up` tries again"


def test_a_declared_pause_is_obeyed_and_the_outage_is_reported(world, run):
    world.images = {"web:2": "crashes"}
    run.to(declared(mode=ONE))
    with pytest.raises(ServiceNotConverged) as failed:
        run.to(declared("web:2", ONE, UpdateConfig={"FailureAction": "pause"}))
    assert (images_running(run), failed.value.serving) == ([], Serving(0, 0))
    golden.check(failed.value.hint, "DOWN")


def test_there_is_no_rollback_to_a_version_that_did_not_run(world, run):
    world.images = {"web:1": "crashes", "web:2": "crashes"}
    for image in world.images:
        with pytest.raises(ServiceNotConverged):
            run.to(declared(image))
    assert run.live()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].startswith("web:2")


def test_an_unschedulable_update_fails_early_and_is_rolled_back(world, run):
    run.to(declared())
    start_time = world.now
    with pytest.raises(ServiceNotConverged, match="no suitable node") as failed:
        run.to(declared("web:2", Placement={"Constraints": ["node.labels.disk==nvme"]}))
    assert world.now - start_time < 40
    assert images_running(run) == ["web:1"] * 2
    assert not golden.mentions(failed.value.hint, "itself")


def test_a_task_waits_for_its_offline_node_until_the_timeout(world, run):
    world["d"].online = False
    world.pass_time(60)
    start_time = world.now
    with pytest.raises(ServiceNotConverged):
        run.to(declared(**ON_D), timeout=90)
    assert world.now - start_time >= 90


def write(world, run, fields, **more):
    """Deploy without waiting. Return the waiter and the list of its reports."""
    deadline = deploy.Deadline.after(600, world.clock)
    run.fields = fields
    run.written, waiting = deploy.write(Swarm(world.targets("a"), run.swarm.id, world), fields, deadline=deadline)
    reports = []
    waiting.report = reports.append
    vars(waiting).update(more)
    return waiting, reports


def test_old_tasks_that_serve_are_counted_and_the_wait_is_reported(world, run):
    run.to(declared())
    old = tasks(run)
    nowhere = {"Constraints": ["node.labels.disk==nvme"]}
    waiting, reports = write(world, run, declared("web:2", Placement=nowhere, UpdateConfig={"FailureAction": "pause"}))
    for task in old:  # as with start-first
        task.update(DesiredState="running", Status={"State": "running"})
    with pytest.raises(ServiceNotConverged) as failed:
        waiting.wait()
    assert failed.value.serving == Serving(2, 2)
    (report,) = reports
    golden.check(report, "2 old", "no suitable node")
    assert "2 old" in run.observe().trouble


def test_a_stale_pending_task_is_replaced_if_a_node_is_free(world, run):
    run.to(declared(mode=ONE))
    tasks(run)[0].update(DesiredState="shutdown", Status={"State": "shutdown"})
    world.add_task(run.live(), None, 1, Status={"State": "pending", "Err": "no suitable node (host-mode port in use)"})
    assert run.to(declared(mode=ONE)).healthy
    assert run.live()["Spec"]["TaskTemplate"]["ForceUpdate"] == 1


@pytest.mark.parametrize("fault", ["overlap", "full"])
def test_a_task_without_an_address_ends_the_wait_and_its_network_is_named(world, run, fault):
    engine = world.engine(world.target("a"))
    for name, subnet, driver in (("wide", "10.78.0.0/16", "overlay"), ("own", "10.78.1.0/29", "overlay")):
        driver = "" if (name, fault) == ("own", "overlap") else driver
        engine.make(
            "networks", {"Name": name, "Driver": driver, "Ingress": False, "IPAM": {"Config": [{"Subnet": subnet}]}}
        )
    waiting, _ = write(world, run, declared(mode=ONE, Networks=[{"Target": "own"}]))
    world.events.clear()
    for node in run.swarm.nodes.values():
        node.tasks.clear()
    world.add_task(run.live(), None, 1, Status={"State": "new"})
    start_time = world.now
    with pytest.raises(ServiceNotConverged) as failed:
        waiting.wait()
    assert world.now - start_time < 30
    assert "network own" in failed.value.cause
    assert ("10.78.1.0/29" in failed.value.cause) is (fault == "full")
    assert ("wide (10.78.0.0/16)" in failed.value.cause) is (fault == "overlap")


@pytest.mark.parametrize(
    ("known_by", "started"), [("port", True), ("last deployment", True), ("nothing", False), ("label", False)]
)
def test_an_exited_server_with_restart_on_failure_is_started_but_a_one_shot_is_not(world, run, known_by, started):
    ports = {"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 80, "Protocol": "tcp"}]}}
    fields = declared(mode=ONE, RestartPolicy={"Condition": "on-failure"}, **ports if known_by == "port" else {})
    if known_by == "label":
        fields["labels"] = {"proxmox-swarm.lifetime": "one-shot"}
    run.to(fields)
    tasks(run)[0].update(DesiredState="shutdown", Status={"State": "complete"})
    ran = known_by in ("last deployment", "label")
    assert bool(run.observe(long_running=ran).trouble) is started
    write(world, run, fields, long_running=ran)[0].wait()
    assert images_running(run) == ["web:1"] * started


@pytest.mark.parametrize("scheduler", ["external", "delay"])
def test_a_failed_run_of_a_scheduled_service_is_a_warning(world, run, scheduler):
    policy = {"Condition": "none"} if scheduler == "external" else {"Condition": "any", "Delay": HOUR}
    fields = {**declared(mode=ONE, RestartPolicy=policy), "labels": {"proxmox-swarm.replicas": "external"}}
    run.to(fields)
    tasks(run)[0].update(DesiredState="shutdown", Status={"State": "failed", "Err": "task: non-zero exit (3)"})
    if scheduler == "delay":
        world.add_task(
            run.live(), run.swarm.nodes[tasks(run)[0]["NodeID"]], 1, DesiredState="ready", Status={"State": "ready"}
        )
    observed = run.observe()
    assert not observed.trouble and "exit (3)" in observed.warning
    start_time = world.now
    waiting, reports = write(world, run, fields)
    world.events.clear()
    waiting.wait()
    assert world.now - start_time < 5 and "exit (3)" in reports[0]
    assert run.live()["Spec"]["TaskTemplate"]["ForceUpdate"] == 0


def test_a_first_run_that_fails_does_not_wait_an_hour_for_the_second(world, run):
    world.images = {"web:1": "crashes"}
    start_time = world.now
    with pytest.raises(ServiceNotConverged):
        run.to(declared(RestartPolicy={"Condition": "any", "Delay": HOUR}))
    assert world.now - start_time < 3


def test_an_update_paused_by_a_successful_one_shot_is_resumed(world, run):
    once = {"mode": ONE, "RestartPolicy": {"Condition": "none"}}
    world.images = {"web:2": "ends"}
    run.to(declared(**once))
    waiting, _ = write(world, run, declared("web:2", **once))
    world.pass_time(1)
    run.live()["UpdateStatus"] = {"State": "paused"}
    assert deploy.outcome_of(waiting.wait()[1]) == "completed"
    assert "UpdateStatus" not in run.live()


def test_a_file_reverted_after_a_rollback_shows_no_drift(world, run):
    world.images = {"web:2": "crashes"}
    run.to(declared())
    with pytest.raises(ServiceNotConverged):
        run.to(declared("web:2"))
    assert run.observe() == deploy.Observed(declared())


def test_a_server_that_waits_for_a_long_restart_delay_is_started_now(world, run):
    fields = declared(mode=ONE, RestartPolicy={"Condition": "any", "Delay": HOUR})
    fields["labels"] = {"proxmox-swarm.lifetime": "long-running"}
    run.to(fields)
    (crashed,) = tasks(run)
    crashed.update(DesiredState="shutdown", Status={"State": "failed", "Err": "task: non-zero exit (1)"})
    node = run.swarm.nodes[crashed["NodeID"]]
    world.add_task(run.live(), node, 1, DesiredState="ready", Status={"State": "ready"})
    waiting, _ = write(world, run, fields)
    world.events.clear()  # the fake starts a task on every write; the engine does not
    node.tasks[:] = node.tasks[:2]
    for other in run.swarm.nodes.values():
        other.tasks[:] = other.tasks if other is node else []
    start_time = world.now
    assert waiting.wait()[1].healthy and world.now - start_time < 30


def test_a_pending_job_task_waits_for_a_running_task_to_free_its_node(world, run):
    job = {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 2}}
    start_time = world.now
    with pytest.raises(ServiceNotConverged):
        run.to(declared(mode=job, Placement={**ON_D["Placement"], "MaxReplicas": 1}), timeout=90)
    assert world.now - start_time >= 90
