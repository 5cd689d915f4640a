"""No request fails in planned work. With KERNEL=full in the environment, the service has a virtual IP."""

import json
import os
import re
import signal

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, cli, docker, nodes_of
from tests.lab.stacks.deploy.traffic import App, requests
from tests.lab.support import until

NODES = [MANAGER, *WORKERS]
KERNEL = os.environ.get("KERNEL", "")


@pytest.fixture(scope="module")
def app(swarm):
    app = App(swarm, emulated=bool(KERNEL))
    app.start()
    return app


def spec(swarm):
    return json.loads(docker(swarm, "service inspect hello_app"))[0]["Spec"]


@pytest.mark.parametrize("operation", App.OPERATIONS)
def test_every_request_is_answered_and_every_post_arrives_once(app, operation):
    tasks, earlier = app.swarm.tasks("hello_app", ADDRESS[MANAGER]), len(app.delivered())
    with requests(app.swarm) as result:
        getattr(app, operation)()
        if KERNEL:  # The old task lingers, and its exit must not fail a request either.
            until(lambda: len(app.swarm.tasks("hello_app", ADDRESS[MANAGER])) == 1, 180, "the old task has exited")
    assert result.failures == [], "\n".join(result.failures)
    assert result.answers[-1] == str(app.version)
    assert sorted(app.delivered()[earlier:]) == sorted(result.posts) != []
    assert tasks.keys().isdisjoint(app.swarm.tasks("hello_app", ADDRESS[MANAGER]))
    assert len(nodes_of(app.swarm, "hello_app")) == 1


def test_up_cleans_up_after_a_killed_drain(app):
    swarm, before = app.swarm, spec(app.swarm)
    command = f"proxmox-swarm drain {nodes_of(swarm, 'hello_app')[0]} --reason test --stack lab"
    drain = swarm.start(*command.split(), log=swarm.folder / "drain.log")
    try:
        until(lambda: spec(swarm) != before, 120, "the drain adds a task")
    finally:
        os.killpg(drain.pid, signal.SIGKILL)
        drain.wait()
    cli(swarm, "up")
    assert spec(swarm) == before
    assert {row[2] for row in swarm.summary()} == {"Active"}


def test_a_node_is_not_drained_if_a_service_cannot_start_elsewhere(app):
    swarm = app.swarm
    swarm.add_image([ADDRESS[WORKERS[0]]])
    options = "--quiet --init --no-resolve-image --restart-delay 1s --update-order start-first"
    docker(swarm, f"service create --name local {options} --constraint node.hostname=={WORKERS[0]} sleeper")
    docker(swarm, f"service update --quiet --constraint-rm node.hostname=={WORKERS[0]} local")
    tasks = swarm.tasks("local", ADDRESS[MANAGER])
    for _ in range(2):
        done = cli(swarm, f"drain {WORKERS[0]} --reason test", check=False)
        assert done.returncode and re.search("local .*sleeper", done.stderr)
    assert swarm.tasks("local", ADDRESS[MANAGER]) == tasks
    assert {row[2] for row in swarm.summary()} == {"Active"}
