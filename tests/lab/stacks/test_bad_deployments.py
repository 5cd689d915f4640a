"""Deployments that cannot work, and services whose tasks end, on one node. Each test is one step."""

import json
import time

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.shop import MANAGER
from tests.lab.support import until

pytestmark = pytest.mark.scenario

IMAGE = "busybox:1.37.0"
SERVER = "trap 'exit 0' TERM; sleep 100000 & wait"


def service(script, **deploy):
    return {"image": IMAGE, "command": ["sh", "-c", script], "deploy": {"endpoint_mode": "dnsrr", **deploy}}


class App:
    def __init__(self, swarm):
        self.swarm = swarm
        self.networks = {}
        self.services = {
            "web": service(SERVER),
            "db": service(SERVER, restart_policy={"condition": "on-failure"}),
            "hourly": service("echo first", restart_policy={"condition": "any", "delay": "1h"}),
            "nightly": service(
                "exit 3",
                replicas=0,
                restart_policy={"condition": "none"},
                labels={"proxmox-swarm.replicas": "external"},
            ),
        }

    def declare(self):
        compose = {"services": self.services, "networks": self.networks}
        (self.swarm.project / "app.json").write_text(json.dumps(compose))
        self.swarm.declare(stacks={"app": {"file": "app.json"}})

    def up(self, *options):
        self.declare()
        done = self.swarm.run("proxmox-swarm", "up", "--yes", *options, check=False)
        print(done.stdout, done.stderr)
        return done.returncode, done.stdout + done.stderr

    def on_manager(self, command):
        return self.swarm.ssh(ADDRESS[MANAGER], command).strip()

    def containers(self, name):
        return self.on_manager(f"docker ps -qf name=app_{name}").split()

    def spec(self, name):
        return json.loads(self.on_manager(f"docker service inspect app_{name}"))[0]["Spec"]


@pytest.fixture(scope="module")
def app(clusters):
    app = App(clusters.project([MANAGER]))
    app.declare()
    output = app.swarm.make("up").stdout
    assert "hourly scheduled" in output and "nightly without tasks" in output, output
    return app


def test_a_missing_image_is_refused_in_the_preview_and_before_a_replacement(app):
    before, web = app.containers("web"), app.services["web"]
    app.services["web"] = {**web, "image": "bussybox:1.37.0"}
    app.declare()
    preview = app.swarm.pulumi("preview", "--stack", "lab", check=False)
    assert preview.returncode != 0 and "bussybox:1.37.0" in preview.stdout.partition("Diagnostics:")[2]

    app.services["web"]["deploy"] = {**web["deploy"], "mode": "global"}
    app.declare()
    failed = app.swarm.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", check=False)
    assert failed.returncode != 0 and "bussybox:1.37.0" in failed.stdout.partition("Diagnostics:")[2]
    assert app.containers("web") == before
    assert app.swarm.outputs()["clusterId"], "commands still find the swarm"
    app.services["web"] = web


def test_up_restarts_an_exited_server_skips_scheduled_services_and_accepts_a_local_image(app):
    app.on_manager(f"docker stop {app.containers('db')[0]}; docker service scale -d app_nightly=1")
    until(lambda: "Failed" in app.on_manager("docker service ps app_nightly"), 60, "the failed run")
    until(lambda: "Complete" in app.on_manager("docker service ps app_db"), 60, "the ended task")
    app.on_manager(f"docker tag $(docker inspect -f '{{{{.Image}}}}' {app.containers('web')[0]}) only-here:1")
    app.services["web"]["image"] = "only-here:1"
    app.services["hourly"]["command"][-1] = "echo second"

    code, output = app.up()

    assert code == 0, output
    assert len(app.containers("db")) == 1
    assert app.on_manager("docker ps -f name=app_web --format '{{.Image}}'") == "only-here:1"
    assert "app_nightly: warning" in output and "exit (3)" in output
    assert len(app.on_manager("docker service ps -q app_nightly").split()) == 1
    assert "second" in app.on_manager("docker service logs app_hourly")


def test_a_crashing_update_is_rolled_back_and_a_task_without_an_address_is_explained(app):
    app.on_manager("docker network create -d overlay --subnet 10.78.0.0/16 wide")
    app.on_manager("docker network create -d overlay --subnet 10.78.1.0/24 inside")
    app.networks["inside"] = {"external": True}
    app.services["lost"] = {**service(SERVER), "networks": ["inside"]}
    before = app.spec("web")
    # A long monitor time, so that a busy machine cannot make the update succeed.
    app.services["web"] = service("echo no `expr 40 + 2` here; exit 1", update_config={"monitor": "60s"})
    start_time = time.monotonic()

    code, output = app.up("--", "--continue-on-error")

    assert code != 0 and time.monotonic() - start_time < 400, "the deadline is 600 s"
    assert "no 42 here" in output and IMAGE in output and f"on {MANAGER}" in output
    assert "network inside" in output and "wide (10.78.0.0/16)" in output
    assert app.spec("web") == before and len(app.containers("web")) == 1
