"""`logs`, `shell`, `volumes`, `stacks rollback` and `status --watch` on a manager and a worker. Each test is one step."""

import json
import re
import signal
import time
from contextlib import contextmanager

import pytest

from tests.lab.project import ADDRESS, VM_ID
from tests.lab.stacks.shop import MANAGER
from tests.lab.support import until
from tests.lab.terminal import Terminal

pytestmark = pytest.mark.scenario

WORKER = "docker-infra-1"
SERVER = "echo started $VERSION; echo complaint >&2; exec sleep 100000"
#: Writes to the output of a container's first process, and so to its log.
WRITE_LOG = "docker exec $(docker ps -qf name=app_{service}) sh -c 'echo {text} > /proc/1/fd/1'"


def service(node=None, **more):
    placement = {"constraints": [f"node.hostname=={node}"]} if node else {"max_replicas_per_node": 1}
    quick = {"monitor": "1s", "parallelism": 0}
    deploy = {"endpoint_mode": "dnsrr", "placement": placement, "update_config": quick, "rollback_config": quick}
    return {
        "image": "busybox:1.37.0",
        "command": ["sh", "-c", SERVER.replace("$", "$$")],
        "environment": {"VERSION": "one"},
        "stop_grace_period": "1s",
        "deploy": {**deploy, "replicas": 1 if node else 2, "restart_policy": {"delay": "1s"}},
        **more,
    }


class App:
    def __init__(self, swarm):
        self.swarm = swarm
        self.services = {
            "web": service(),
            "db": service(WORKER, volumes=["data:/data"], tty=True),
            "cache": service(MANAGER, configs=["conf"]),
        }
        (swarm.project / "conf.txt").write_text("one")

    def declare(self):
        compose = {"services": self.services, "volumes": {"data": {}}, "configs": {"conf": {"file": "conf.txt"}}}
        (self.swarm.project / "app.json").write_text(json.dumps(compose))
        self.swarm.declare(stacks={"app": {"file": "app.json"}})

    def run(self, *words, check=True):
        done = self.swarm.exec("proxmox-swarm", *words, check=check, timeout=180)
        print(words, done.stdout, done.stderr)
        return done

    def piped(self, script):
        return self.swarm.exec("bash", "-o", "pipefail", "-c", script, check=False, timeout=120)

    def on_node(self, command, node=MANAGER):
        return self.swarm.ssh(ADDRESS[node], command).strip()

    def versions(self):
        """Return the VERSION variable of the running containers on both nodes, by service."""
        listing = "docker ps -qf name=app_ | xargs -r docker inspect"
        found = {}
        for node in (MANAGER, WORKER):
            for container in json.loads(self.on_node(listing, node)):
                name = container["Config"]["Labels"]["com.docker.swarm.service.name"].removeprefix("app_")
                found.setdefault(name, set()).update(v[8:] for v in container["Config"]["Env"] if v[:8] == "VERSION=")
        return {name: "+".join(sorted(versions)) for name, versions in found.items()}

    def readers(self):
        return [self.on_node("pgrep -fc '^python3 -I -S -c' || true", node) for node in (MANAGER, WORKER)]

    @contextmanager
    def background(self, log, *words):
        process = self.swarm.start("proxmox-swarm", *words, "--stack", "lab", log=log)
        try:
            yield process
        finally:
            process.kill()
            process.wait()
            print(log.read_text())


@pytest.fixture(scope="module")
def app(clusters):
    app = App(clusters.project([MANAGER, WORKER]))
    app.declare()
    app.swarm.make("up")
    return app


def test_logs_merges_the_services_of_both_nodes(app):
    for number, (name, node) in enumerate([("web", MANAGER), ("db", WORKER), ("cache", MANAGER), ("web", WORKER)]):
        app.on_node(WRITE_LOG.format(service=name, text=f"step-{number}"), node)

    output = app.run("logs", "app").stdout

    assert re.findall(r"^app_(\w+)\.\d@(\S+) \| step-(\d)$", output, re.M) == [
        ("web", MANAGER, "0"),
        ("db", WORKER, "1"),
        ("cache", MANAGER, "2"),
        ("web", WORKER, "3"),
    ]
    assert output.count("| started one") == output.count("| complaint") == 4
    assert re.findall(r"\| (.*)", app.run("logs", "--tail", "1", "web").stdout) == ["step-3"]
    times = re.findall(r"\| (\S+) step", app.run("logs", "-t", "--since", "1h", "app").stdout)
    assert re.findall(r"step-(\d)", app.run("logs", "--since", times[2], "app").stdout) == ["2", "3"]
    wrong = app.run("logs", "app_wbe", check=False)
    assert wrong.returncode == 1 and "app_web" in wrong.stderr


def test_logs_follow_exits_when_its_pipe_closes_and_leaves_no_process_on_the_nodes(app):
    done = app.piped("proxmox-swarm logs -f app | grep -m1 step-3")
    assert (done.returncode, done.stderr) == (0, "")
    until(lambda: app.readers() == ["0", "0"], 30, "the end of the readers")


def test_shell_passes_input_arguments_and_status(app):
    host = app.on_node("docker ps -qf name=app_web", WORKER)
    script = 'hostname; cat; printf "[%s]" "$@"; test -t 0 || exit 7'
    done = app.piped(f"echo input | proxmox-swarm shell web --node {WORKER} -- sh -c '{script}' - 'a b' '$HOME;' ''")
    assert (done.returncode, done.stdout) == (7, f"{host}\ninput\n[a b][$HOME;][]"), done.stderr
    with Terminal(app.swarm, "proxmox-swarm", "shell", "app_db") as terminal:
        terminal.expect("# ")
        terminal.type("test -t 0 && head -c 5000 /dev/zero > /data/file && exit 3")
        assert terminal.wait_for_exit() == 3
    assert app.on_node("stat -c %s /var/lib/docker/volumes/app_data/_data/file", WORKER) == "5000"


def test_volumes_lists_used_and_left_behind_volumes(app):
    app.on_node("docker volume create app_data; docker volume create old_data")
    listed = json.loads(app.run("volumes", "--json").stdout)["volumes"]
    assert [(v["name"], v["node"], v["size"], v["state"], v["usedBy"]) for v in listed] == [
        ("app_data", MANAGER, 0, "left-behind", ["app_db"]),
        ("app_data", WORKER, 5000, "in-use", ["app_db"]),
        ("old_data", MANAGER, 0, "left-behind", []),
    ]


def test_rollback_undoes_the_last_deployment_once(app, tmp_path):
    app.services["cache"]["environment"] = {"VERSION": "two"}
    (app.swarm.project / "conf.txt").write_text("two")
    app.declare()
    app.swarm.up()
    refused = app.run("stacks", "rollback", "app", check=False)
    assert refused.returncode == 1 and "config app_conf-" in refused.stdout
    good = json.dumps(app.services)
    for name in ("web", "db"):
        app.services[name]["environment"] = {"VERSION": "bad"}
    app.services["db"]["deploy"]["restart_policy"] = {"delay": "2s"}
    app.declare()
    log = tmp_path / "logs"
    with app.background(log, "logs", "-f", "--tail", "0", "app") as following:
        until(lambda: app.readers() == ["1", "1"], 60, "the readers")
        app.swarm.up()
        until(lambda: log.read_text().count("started bad") == 3, 30, "the lines of the new tasks")
        following.send_signal(signal.SIGINT)
        assert following.wait(30) == 130
    assert {line.partition(" | ")[2] for line in log.read_text().splitlines()} == {"started bad", "complaint"}
    assert app.versions() == {"web": "bad", "db": "bad", "cache": "two"}

    app.run("stacks", "rollback", "app")

    assert app.versions() == {"web": "one", "db": "one", "cache": "two"}
    written = app.on_node("docker service inspect -f '{{.Version.Index}}' app_web app_db app_cache")
    app.run("stacks", "rollback", "app")
    assert app.on_node("docker service inspect -f '{{.Version.Index}}' app_web app_db app_cache") == written
    status = json.loads(app.run("status", "--json").stdout)
    assert [one["name"] for one in status["services"] if one["rolledBack"]] == ["app_db", "app_web"]
    assert set(re.findall(r"app_\w+", app.run("plan").stdout)) == {"app_db", "app_web"}
    app.services = json.loads(good)
    app.declare()
    assert json.loads(app.run("plan", "--format", "json").stdout)["changes"] == []


def test_status_watch_and_logs_survive_a_manager_outage(app, tmp_path):
    watched, followed = tmp_path / "watch", tmp_path / "logs"

    def health():
        return [json.loads(line)["health"] for line in watched.read_text().splitlines()][-1:]

    with (
        app.background(watched, "status", "--watch", "--json", "--interval", "1") as watching,
        app.background(followed, "logs", "-f", "--tail", "1", "cache"),
    ):
        until(lambda: health() == ["healthy"] and followed.read_text(), 60, "the first output")
        app.on_node("systemctl stop docker.socket docker")
        until(lambda: health() == ["no-quorum"], 90, "the lost manager")
        assert f"@{WORKER} | started one" in app.run("logs", "db").stdout
        before = followed.read_text().count("started two")
        app.on_node("systemctl start docker")
        until(lambda: health() == ["healthy"], 180, "the manager's return")
        until(lambda: followed.read_text().count("started two") == before + 1, 60, "the new task's line")
        watching.send_signal(signal.SIGINT)
        assert watching.wait(30) == 130


def test_an_offline_node_is_named_and_not_waited_for(app):
    app.swarm.power_off(VM_ID[WORKER])
    until(lambda: app.swarm.machines()[WORKER] == "stopped", 120, "the worker's shutdown")
    start_time = time.monotonic()
    logs = app.run("logs", "web")
    assert time.monotonic() - start_time < 60
    assert f"@{MANAGER} | started one" in logs.stdout and WORKER in logs.stderr
    volumes = json.loads(app.run("volumes", "--json").stdout)
    assert [one["node"] for one in volumes["offline"]] == [WORKER]
    assert {one["node"] for one in volumes["volumes"]} == {MANAGER}
    host = app.on_node("docker ps -qf name=app_web")
    assert app.run("shell", "web", "--", "hostname").stdout.strip() == host
