"""Generated node events and edits, with a service for every kind of mount. Each container checks its own data.

SEED, STEPS, FIRST and EDITS choose the run: docs/contributing/README.md.
"""

from __future__ import annotations

import json
import os
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.lab.project import ADDRESS, VM_ID
from tests.lab.stacks.transitions import advice, data_checks, data_model
from tests.lab.stacks.transitions.data_model import KINDS, LOCAL, MANAGER, PER_TASK, WITH_DISK
from tests.lab.stacks.transitions.data_site import SETTLE, DataSite
from tests.lab.support import kill, until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

SEED = os.environ.get("SEED") or "1"
FIRST = int(os.environ.get("FIRST") or 1)
EDITS = int(os.environ.get("EDITS") or 4)
STEPS = data_model.steps(SEED, int(os.environ.get("STEPS") or 4), EDITS)[FIRST - 1 :]


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.project(cls=DataSite)
    project.make("up")
    return project


def observe(swarm, model, without=None):
    """Yield the violations of placement and status, and return the readings. `without` is a node that runs no tasks."""
    nodes = [node for node in model.nodes if node != without]
    waiting = [kind for kind in kinds_on(swarm, without) if kind in LOCAL or model.services[kind].pin]
    swarm.settle(nodes, len(KINDS) - len(waiting))
    readings = swarm.probe(nodes)
    report = json.loads(swarm.command("status", "--json", check=False).stdout)
    print(f"    waiting: {waiting}; lost: {[kind for kind, reading in readings.items() if reading.is_lost]}")
    yield from data_checks.placed(model, readings, waiting)
    yield from data_checks.status(model, readings, report, all_nodes_up=without is None)
    return readings


def kinds_on(swarm, node):
    return [kind for kind in KINDS if swarm.last_node.get(kind, "") == node]


def running_job(swarm, step):
    """Kill a deployment while its job runs, and start another command. The job ends only after that command has said so."""
    release, log = step.before.job + 1, swarm.folder / "during-job.log"
    swarm.write(replace(step.before, job=release))
    first = swarm.start("proxmox-swarm", "deploy", "job", "--yes", "--stack", "lab", log=log)
    try:
        until(lambda: f"start {release}" in swarm.job_log(), SETTLE * 2, "the job runs")
    finally:
        kill(swarm, first.pid, whole_group=True)
        first.wait()
    node = swarm.ssh(ADDRESS[MANAGER], "docker service ps job_migrate --format '{{.Node}}'").split()[0]
    print(f"  {step.during_job} while the job runs on {node}")
    swarm.write(replace(step.before, job=step.after.job))
    swarm.finish_job(step.after.job)
    words = ("deploy", "job", "--yes") if step.during_job == "deploy" else ("drain", node, "--reason", "test")
    second = swarm.start("proxmox-swarm", *words, "--stack", "lab", log=log)

    def is_waiting():
        return any(
            "job_migrate" in line and "waiting" in line and node in line for line in log.read_text().splitlines()
        )

    try:
        until(lambda: is_waiting() or second.poll() is not None, SETTLE * 2, "the command waits for the job")
    finally:
        swarm.finish_job(release)
        if second.wait(1500):
            pytest.fail(log.read_text())
    if step.during_job == "drain":
        swarm.command("undrain", node)
        yield from data_checks.kept((yield from observe(swarm, step.before)), PER_TASK)
    yield from data_checks.whole_runs(swarm.job_log())


def move(swarm, step):
    node = step.incident[1]
    for kind in step.moves:
        if swarm.last_node[kind] != node:
            print(f"  move of {kind} to {node}")
            swarm.command("volumes", "move", step.before.key(kind), "--to", node)
    readings = swarm.probe(step.before.nodes)
    yield from data_checks.placed(step.before, readings)
    yield from data_checks.kept(readings)
    yield from (f"{kind} did not move to {node}" for kind in step.moves if swarm.last_node[kind] != node)


def incident(swarm, step):
    (event, node), model = step.incident, step.before
    print(f"  {event} of {node}, which runs {kinds_on(swarm, node)}")
    # A failure has no plan. The first deployment has warned about these volumes.
    announced = {*PER_TASK} & {*kinds_on(swarm, node)}
    if event == "drain":
        done = swarm.command("drain", node, "--reason", "test")
        announced &= data_checks.named_in(done.stdout + done.stderr, model)
        yield from data_checks.kept((yield from observe(swarm, model, node)), announced)
        swarm.command("undrain", node)
    elif event == "outage":
        swarm.ssh(ADDRESS[node], "systemctl stop docker.socket docker")
        until(lambda: swarm.state_of(node) == "down", SETTLE, f"{node} is down")
        if model.services["shared"].stop:  # Docker leaves the swarm before it stops the containers.
            swarm.excuse_second_writer()
        yield from data_checks.kept((yield from observe(swarm, model, node)), announced)
        swarm.ssh(ADDRESS[node], "systemctl reset-failed docker; systemctl start docker")
    else:
        swarm.faults.crash(VM_ID[node])
        swarm.power_on(VM_ID[node])
        until(lambda: swarm.ssh(ADDRESS[node], "docker ps", check=False), SETTLE, f"Docker runs on {node}")
    until(lambda: all(swarm.state_of(name) == "ready" for name in model.nodes), SETTLE, "all nodes are ready")
    yield from data_checks.kept((yield from observe(swarm, model)), announced)


def change(swarm, step):
    event, node = step.change
    print(f"  {event} of {node}, which runs {kinds_on(swarm, node)}", *step.edits, sep="\n  ")

    @contextmanager
    def with_node_declared():
        swarm.write(replace(step.after, nodes=step.before.nodes | step.after.nodes))
        yield
        swarm.write(step.after)

    swarm.write(step.after)
    outcome = advice.plan(
        swarm, MANAGER, may_lose=[node] if event == "rebuild" else [], while_moving=with_node_declared
    )
    if step.plain:
        consent = f"PROXMOX_SWARM_ALLOW_DATA_LOSS={' '.join(outcome.consent)}"
        swarm.exec("env", consent, "pulumi", "up", "--yes", "--skip-preview", "--stack", "lab", timeout=1500)
        swarm.pin_host_keys()
    else:
        swarm.command("up", "--yes", *outcome.flags)
    readings = yield from observe(swarm, step.after)
    yield from data_checks.as_planned(step, outcome.plan, readings, consented=bool(outcome.consent))


def test_new_data_goes_to_the_data_disk_and_volumes_of_tasks_get_a_warning(swarm, tmp_path):
    swarm.prepare(tmp_path)
    model = replace(STEPS[0].before, job=0)
    swarm.write(model)
    done = swarm.command("up", "--yes")
    warnings = [line for line in (done.stdout + done.stderr).splitlines() if "starts empty whenever" in line]
    assert list(observe(swarm, model)) == []
    assert data_checks.named_in("\n".join(warnings), model) == {*PER_TASK}, done.stdout + done.stderr
    if WITH_DISK in model.nodes:
        assert swarm.last_node["named"] == (model.services["named"].pin or WITH_DISK)


@pytest.mark.parametrize("step", STEPS, ids=lambda step: str(step.number))
def test_step(swarm, step):
    replay = f"make test-transitions ONLY=node_events SEED={SEED} EDITS={EDITS} FIRST={FIRST} STEPS={step.number}"
    print(f"\nseed {SEED}, step {step.number}, {len(step.transitions)} transitions: {replay}")
    for phase in (running_job, move, incident, change):
        if found := list(phase(swarm, step)):
            pytest.fail("\n".join([*found, "", f"{replay}, in the {phase.__name__} of:", *step.transitions]), False)
