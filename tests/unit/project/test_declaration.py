"""`status`, `stacks` and the end of `up` compare the swarm with the readable parts of its declaration."""

import json
import threading
from functools import partial
from types import SimpleNamespace

import pytest
import yaml
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import status as status_command
from proxmox_swarm.cli.main import app
from proxmox_swarm.cli.output import nodes_table
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.operations import context
from proxmox_swarm.operations import status as status_operation
from proxmox_swarm.project import declaration, inventory
from proxmox_swarm.settings.model import Node
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.resource import SIGNATURE
from proxmox_swarm.swarm.services import overview
from proxmox_swarm.swarm.status import collect
from tests import golden
from tests.unit.state.records import state_of
from tests.unit.swarm.fake.cluster import FakeCluster
from tests.unit.swarm.fake.world import World, in_world

STACK = "urn:pulumi:prod::p::swarm:index:Workloads$swarm:index:Stack::web"


class DeployedCluster(FakeCluster):
    """A manager a and a worker b, with stack web deployed: two replicas of web_page."""

    def __init__(self, monkeypatch, tmp_path):
        world = World(["a", "b"])
        super().__init__(world, ["a"], ["b"])
        self.live = world.add_service(self.swarm, "web_page", {"a": 1, "b": 1})
        self.live["Spec"]["Labels"] = {"com.docker.stack.namespace": "web"}
        self.files = {"web_page": {"Name": "web_page", "Mode": {"Replicated": {"Replicas": 2}}}}
        roles = {"a": "manager", "b": "worker"}
        same = {"host": "pve01", "availability": "active", "labels": {}}
        nodes = [{"name": n, "address": world.target(n).address, "role": role, **same} for n, role in roles.items()]
        filled = {"vm_id": None, "user": "ansible", "nics": ()}
        declared = {
            n["name"]: SimpleNamespace(**{**dict(Node.model_construct()), **n, **filled}, data=None, adopted=False)
            for n in nodes
        }
        self.settings = SimpleNamespace(
            hosts={},
            stack="prod",
            nodes=declared,
            vms=declared,
            stacks={"web": None},
            stacks_in_order=["web"],
            cluster=SimpleNamespace(undeclared="report", backup=None),
        )
        self.outputs = {
            "clusterId": self.swarm.id,
            "nodes": [{**node, "vmId": None} for node in nodes],
            "sshUser": "ansible",
            "sshHostKeys": {name: world.target(name).host_key for name in roles},
            "stacks": {"web": ["web_page"]},
            "dockerContext": "docker context create",
        }
        self.service = {
            "type": Kind.SERVICE,
            "urn": "u::web_page",
            "parent": STACK,
            "inputs": {"replicas": 2},
        }
        self.resources = [
            {"type": Kind.ROOT, "urn": "u::root", "outputs": self.outputs},
            {"type": "swarm:index:Stack", "urn": STACK},
            self.service,
        ]
        self.broken = set()
        self.stack = SimpleNamespace(
            name="prod",
            project=tmp_path,
            state=lambda: self.read("state", state_of(*self.resources)),
        )
        monkeypatch.chdir(tmp_path)
        (tmp_path / "Pulumi.prod.yaml").write_text(yaml.safe_dump({}))
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
        monkeypatch.setattr(inventory, "open_stack", lambda *_: self.stack)
        monkeypatch.setattr(inventory, "read_settings", lambda *_: self.read("settings", self.settings))
        monkeypatch.setattr(
            declaration, "read_compose_files", lambda *_: self.read("compose", {"web": StackSpec("web", self.files)})
        )
        for module in (status_command, context):
            monkeypatch.setattr(module, "enter_stack", lambda _: None)
        monkeypatch.setattr(status_operation, "look", partial(collect.look, access=world))
        monkeypatch.setattr(overview, "list_overviews", in_world(overview.list_overviews, world))

    def read(self, source, content):
        if source in self.broken:
            raise CommandError(f"broken-{source}")
        return content

    def run_json(self, command="status"):
        done = CliRunner().invoke(app, [command, "--stack", "prod", "--json"], catch_exceptions=False)
        found = json.loads(done.stdout)
        assert found["exit"] == done.exit_code
        return found

    def exit_codes(self):
        return self.run_json()["exit"], self.run_json("stacks")["exit"]

    def tasks(self):
        return [task for node in self.swarm.nodes.values() for task in node.tasks]

    def remove(self):
        self.swarm.services.clear()

    def scale(self, replicas):
        self.live["Spec"]["Mode"]["Replicated"]["Replicas"] = replicas
        for node in self.swarm.nodes.values():
            node.tasks[:] = [task for task in node.tasks if task["Slot"] <= replicas]


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    return DeployedCluster(monkeypatch, tmp_path)


def test_a_removed_service_is_unhealthy_and_status_suggests_up(cluster):
    assert cluster.exit_codes() == (0, 0)
    cluster.remove()
    assert cluster.exit_codes() == (1, 1)
    found = cluster.run_json()
    assert [(p["kind"], p["subject"]) for p in found["problems"]] == [("service", "web_page")]
    assert found["next"].startswith("proxmox-swarm up --stack prod")
    assert [(s["id"], s["running"], s["wanted"]) for s in found["services"]] == [(None, 0, 2)]


def test_one_missing_service_fails_the_stacks_command(cluster):
    cluster.files["web_new"] = {"Name": "web_new"}
    assert cluster.exit_codes() == (1, 1)
    assert {s["name"]: s["whole"] for s in cluster.run_json("stacks")["services"]} == {
        "web_new": False,
        "web_page": True,
    }


def test_a_service_removed_from_the_files_is_not_reported_missing(cluster):
    cluster.files.clear()
    cluster.remove()
    assert cluster.run_json()["exit"] == 0


@pytest.mark.parametrize("later_up", [False, True])
def test_a_stack_that_is_down_is_not_reported_missing(cluster, later_up):
    cluster.remove()
    del cluster.resources[1:]
    if later_up:  # `stacks up` of another stack
        cluster.outputs |= {"stacks": {}, "stacksDown": ["web"]}
    found = cluster.run_json()
    assert (found["exit"], found["stacksDown"]) == (0, ["web"])


def test_a_stack_that_was_never_deployed_is_reported_missing(cluster):
    cluster.remove()
    del cluster.resources[1:]
    cluster.outputs["stacks"] = {}
    assert cluster.exit_codes() == (1, 1)


@pytest.mark.parametrize("broken", [set(), {"compose"}])
@pytest.mark.parametrize(("replicas", "external", "code"), [(1, False, 1), (0, False, 1), (0, True, 0)])
def test_manual_scale_down_is_unhealthy_unless_replicas_are_external(cluster, broken, replicas, external, code):
    cluster.broken = broken
    if external:
        cluster.files["web_page"]["Labels"] = cluster.service["inputs"]["labels"] = {
            "proxmox-swarm.replicas": "external"
        }
    cluster.scale(replicas)
    assert cluster.exit_codes() == (code, code)


def test_more_replicas_than_declared_are_a_note(cluster):
    cluster.files["web_page"]["Mode"]["Replicated"]["Replicas"] = 1
    found = cluster.run_json()
    assert found["exit"] == 0 and found["services"][0]["note"]


def test_a_long_running_service_whose_tasks_complete_is_unhealthy(cluster):
    cluster.live["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": "on-failure"}
    for task in cluster.tasks():
        task["DesiredState"], task["Status"]["State"] = "shutdown", "complete"
    assert cluster.exit_codes() == (0, 0)
    cluster.service["outputs"] = {"written": {"deployed": {"running": True}}}
    assert cluster.exit_codes() == (1, 1)
    assert cluster.run_json()["next"].startswith("proxmox-swarm up --stack prod")


def test_a_service_declared_in_python_is_reported_missing_after_a_refresh(cluster):
    cluster.files.clear()
    cluster.resources[1] |= {"urn": "urn:pulumi:prod::p::swarm:index:Stack::web", "outputs": {"services": ["web_page"]}}
    cluster.remove()
    cluster.resources.pop()
    assert cluster.run_json()["exit"] == 1


@pytest.mark.parametrize("broken", [{"compose"}, {"settings"}, {"state"}, {"settings", "state"}])
def test_unreadable_sources_are_reported_and_the_last_up_is_used(cluster, broken):
    cluster.service["inputs"]["env"] = {SIGNATURE: "1b47061264138c4ac30d75fd1eb44270", "ciphertext": "v1:abc"}
    assert cluster.run_json()["warnings"] == []
    cluster.broken = broken
    for command in ("status", "stacks"):
        found = cluster.run_json(command)
        assert found["exit"] == (0 if broken == {"compose"} else 3)
        assert [(s["name"], s["whole"]) for s in found["services"]] == [("web_page", True)]
        assert {warning.rpartition("broken-")[2] for warning in found["warnings"]} == broken
    cluster.remove()
    assert cluster.exit_codes() == (1, 1)


def test_without_state_or_local_copy_the_status_is_unknown(cluster):
    cluster.broken = {"state"}
    assert cluster.exit_codes() == (3, 3)


def test_the_local_copy_is_private_and_deleted_with_the_cluster(cluster, tmp_path):
    cluster.run_json()
    (copy,) = (tmp_path / "state").rglob("*.json")
    assert copy.stat().st_mode & 0o777 == 0o600
    cluster.resources.clear()
    assert cluster.run_json()["exit"] == 3 and not copy.exists()


def test_reading_from_a_hanging_backend_times_out(cluster, monkeypatch):
    cluster.run_json()
    release = threading.Event()
    monkeypatch.setattr(inventory, "STATE_TIMEOUT", 0.5)
    cluster.stack.state = lambda: release.wait(30) and State()
    try:
        found = cluster.run_json()
    finally:
        release.set()
    assert found["exit"] == 3 and found["warnings"] and found["services"]


def test_a_node_is_contacted_at_its_recorded_address(cluster):
    cluster.settings.nodes["a"].address = "10.0.0.35"
    found = cluster.run_json()
    assert (found["exit"], found["quorum"]["reachable"]) == (1, 1)
    assert [(p["kind"], p["subject"]) for p in found["problems"]] == [("drifted", "a")]
    assert "10.0.0.35" in found["problems"][0]["text"]
    assert found["next"].startswith("proxmox-swarm plan --stack prod")
    cluster.remove()
    assert cluster.run_json()["next"].startswith("proxmox-swarm plan --stack prod"), (
        "`up` would also change the address"
    )


def test_a_manager_renamed_in_the_settings_still_counts_for_the_quorum(cluster):
    cluster.settings.nodes["a"].name = "m"
    found = cluster.run_json()
    assert (found["exit"], found["quorum"]["reachable"]) == (1, 1)
    assert found["next"].startswith("proxmox-swarm plan --stack prod")


def test_a_changed_host_name_takes_priority_over_the_service_that_it_stopped(cluster):
    cluster.world.set_hostname(cluster.world.target("b"), "db-old")
    cluster.tasks()[1]["Status"] = {
        "State": "pending",
        "Err": "no suitable node (scheduling constraints not satisfied)",
    }
    found = cluster.run_json()
    assert [node["verdict"] for node in found["nodes"]] == ["ok", "drifted"]
    assert found["next"].startswith("proxmox-swarm up --stack prod")


def test_status_quotes_the_dockerd_error_of_the_only_manager_and_suggests_up(cluster):
    manager = cluster.world["a"]
    manager.engine_up, manager.unit, manager.last_log_line = (
        False,
        "failed",
        "invalid character after top-level value: daemon.json",
    )
    found = cluster.run_json()
    assert found["exit"] == 2
    assert manager.last_log_line in found["problems"][1]["text"]
    assert found["next"].startswith("proxmox-swarm up --stack prod")


def test_the_summary_omits_running_tasks_when_no_node_is_reachable(cluster):
    cluster.world["a"].online = False
    assert "running" in cluster.run_json()["summary"]
    cluster.world["b"].online = False
    assert "running" not in cluster.run_json()["summary"]


@pytest.mark.parametrize(
    ("state", "seconds", "verdict"),
    [
        ("preparing", 45, "HEALTHY"),
        ("pending", 10, "HEALTHY"),
        ("starting", 900, "STARTING"),
        ("failed", 900, "DEGRADED"),
    ],
)
def test_up_waits_for_tasks_that_are_starting(cluster, capsys, state, seconds, verdict):
    status, start = cluster.tasks()[1]["Status"], cluster.world.now
    status["State"] = state
    cluster.world.events.append((start + seconds, lambda: status.update(State="running")))
    nodes_table.print_cluster(cluster.stack, cluster.settings, cluster.world.clock)
    lines = capsys.readouterr().out.splitlines()
    assert verdict in [line.split()[0] for line in lines]
    assert cluster.world.now - start < (30 if verdict == "DEGRADED" else 130)
    assert any("web_page" in line for line in lines) or verdict == "HEALTHY"


@pytest.mark.parametrize("seconds", [60, 900])
def test_up_retries_a_busy_manager_before_it_fails(cluster, capsys, seconds):
    start = cluster.world.now
    for machine in cluster.world.machines.values():
        machine.online = False
        cluster.world.events.append((start + seconds, lambda machine=machine: setattr(machine, "online", True)))
    if seconds < status_operation.STARTING_TIMEOUT:
        nodes_table.print_cluster(cluster.stack, cluster.settings, cluster.world.clock)
        assert "NODE" in capsys.readouterr().out
    else:
        with golden.raises(CommandError, "status"):
            nodes_table.print_cluster(cluster.stack, cluster.settings, cluster.world.clock)
    assert cluster.world.now - start < 140


def test_up_names_the_docker_context_once_and_a_next_step_only_for_a_problem(cluster, capsys):
    def ending():
        nodes_table.print_cluster(cluster.stack, cluster.settings, cluster.world.clock)
        printed = capsys.readouterr().out
        return cluster.outputs["dockerContext"] in printed, "next:" in printed

    assert [ending(), ending()] == [(True, False), (False, False)]
    cluster.tasks()[1]["Status"]["State"] = "failed"
    assert ending() == (False, True)


def test_an_empty_lab_suggests_the_real_stack_instead_of_up(cluster, monkeypatch, tmp_path):
    monkeypatch.setattr(inventory, "_read_state", lambda *_: State())
    monkeypatch.setattr("proxmox_swarm.common.default_stack.real", lambda: ["prod"])
    with pytest.raises(CommandError) as refused:
        declaration.read_declaration("lab", tmp_path)
    assert "--stack prod" in str(refused.value) and " up" not in str(refused.value)


def test_labels_of_rules_are_compared_with_the_last_up(cluster):
    cluster.settings.nodes["b"].label_rules = {"CPU_COUNT": {"fact": "cpus"}}
    cluster.outputs["nodes"][1]["labels"] = {"CPU_COUNT": "4"}
    node = cluster.world.node_of(cluster.world["b"])
    for value, verdict in (("4", "ok"), ("8", "drifted")):
        node.spec["Labels"] = {"CPU_COUNT": value}
        assert [found["verdict"] for found in cluster.run_json()["nodes"]] == ["ok", verdict]
