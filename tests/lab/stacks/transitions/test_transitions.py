"""Generated changes to stacks, mixed with manual changes, checked against a model and the engines.

SEED, STEPS, FIRST and EDITS choose the run: docs/contributing/README.md.
"""

from __future__ import annotations

import json
import os
import shutil

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.stacks.transitions import advice, checks, engines, generate, model

pytestmark = [pytest.mark.scenario, pytest.mark.long]

SEED = os.environ.get("SEED") or "1"
FIRST = int(os.environ.get("FIRST") or 1)
EDITS = int(os.environ.get("EDITS") or generate.PER_STACK)
STEPS = generate.steps(SEED, int(os.environ.get("STEPS") or 3), EDITS)


def declare(swarm, declared):
    folder = swarm.project / "apps"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    for name, text in declared.files().items():
        (folder / name).write_text(text)
    swarm.declare(**declared.settings())


def cli(swarm, *words):
    return swarm.exec("proxmox-swarm", *words, check=False, timeout=1200)


def status(swarm):
    return json.loads(cli(swarm, "status", "--json").stdout)


def up(swarm, step, *, again=False):
    """The output of an `up` that failed, or that changed something when run `again`; else None."""
    if step.plain:
        done = swarm.up("--refresh", *(["--expect-no-changes"] if again else []), check=False)
    else:
        done = cli(swarm, "up", "--yes")
    is_empty = step.plain or "no change" in done.stdout
    return done.stdout + done.stderr if done.returncode or (again and not is_empty) else None


def violations(swarm, step):
    for nodes, command in step.manual_changes:
        for node in nodes:
            # `docker stack rm` fails if a network is still in use, and leaves that one.
            swarm.ssh(ADDRESS[node], command, check=not command.startswith("docker stack rm"))
    before = engines.settled(swarm)
    if step.manual_changes:
        yield from checks.status(step.before, status(swarm), before)
    declare(swarm, step.after)
    outcome = advice.plan(swarm)
    plan = outcome.plan
    if outcome.moved:  # The moved services wait for their new constraints, so the swarm does not settle.
        original, before = before, engines.take_snapshot(swarm)
        yield from checks.copied(outcome.moved, original, before)
    if output := up(swarm, step):
        yield f"up failed:\n{output}"
        return
    right_after_up = engines.take_snapshot(swarm)
    yield from (f"up ended before {name} ran" for name in checks.lacking(step.after, right_after_up))
    now = engines.settled(swarm, right_after_up)
    yield from checks.as_declared(step.after, now)
    yield from checks.shared_secret(step, before, now)
    yield from checks.as_planned(plan, before, now)
    yield from checks.volumes(step, plan, before, now, outcome.moved)
    yield from checks.one_writer(before, now)
    yield from checks.status(step.after, status(swarm), now)
    if output := up(swarm, step, again=True):
        yield f"the second up is not empty:\n{output}"
    yield from checks.untouched(now, engines.take_snapshot(swarm))


@pytest.fixture(scope="module")
def swarm(clusters):
    """Declared before `make up`, which puts the stacks' image into the lab's registry."""
    project = clusters.project(model.NODES)
    declare(project, STEPS[FIRST - 1].after)
    project.make("up")
    return project


def test_the_first_declaration_runs(swarm: Project) -> None:
    found = checks.as_declared(STEPS[FIRST - 1].after, engines.settled(swarm))
    assert list(found) == [], f"SEED={SEED} EDITS={EDITS} FIRST={FIRST}"


@pytest.mark.parametrize("step", STEPS[FIRST:], ids=lambda step: str(step.number))
def test_step(swarm: Project, step: generate.Step) -> None:
    replay = f"make test-transitions ONLY=test_transitions SEED={SEED} EDITS={EDITS} STEPS={step.number}"
    print(
        f"seed {SEED}, step {step.number}, {len(step.transitions)} transitions: {replay}", *step.transitions, sep="\n  "
    )
    if found := list(violations(swarm, step)):
        pytest.fail("\n".join([*found, "", f"{replay}, after:", *step.transitions]), pytrace=False)
