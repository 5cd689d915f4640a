"""`stacks rollback`: which services are rolled back, and when it is refused."""

import copy
from datetime import UTC, datetime, timedelta

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks.rollback import RollbackRefused, rollback
from proxmox_swarm.runner.run import lock_stack
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import Kind
from proxmox_swarm.state.resource import SIGNATURE
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.rollout import health
from tests.unit.operations.stacks.cluster import cluster  # noqa: F401
from tests.unit.swarm.services.test_deploy import declared


class Shop(Stack):
    """Deploys to the fake swarm, and has the state that `up` would leave."""

    def __init__(self, site):
        super().__init__("prod", site.declared.project, {"PULUMI_BACKEND_URL": "file://state"})
        self.site, self.world = site, site.world
        self.swarm = Swarm(self.world.targets(*"abc"), site.swarm.id, self.world)
        self.engine = self.world.engine(self.world.target("a"))
        self.outputs_of, self.messages, self.runs = {}, [], 0

    def exists(self):
        return True

    def locks(self):
        return []

    def deployment(self):
        services = self.outputs_of.items()
        return {"resources": [{"type": Kind.SERVICE, "urn": f"u::{n}", "outputs": o} for n, o in services]}

    def now(self, later=0):
        return (datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=self.world.now + later)).isoformat()

    def up(self, more=None, **images):
        self.runs += 1
        for name, image in images.items():
            fields = declared(image, stack="shop", Name=f"shop_{name}", **copy.deepcopy(more or {}))
            deployed = {"change": {"run": f"run-{self.runs}", "at": self.now()}, "outcome": "running"}
            written, waiting = deploy.write(self.swarm, fields, deadline=self.swarm.deadline(60))
            waiting.wait()
            self.outputs_of[f"shop_{name}"] = {**fields, "written": {**written, "deployed": deployed}}

    def live(self, name):
        return next(s for s in self.site.swarm.services.values() if s["Spec"]["Name"] == f"shop_{name}")

    def update_manually(self, name, image=None, replicas=None):
        live, started = self.live(name), self.now()
        spec = copy.deepcopy(live["Spec"])
        if image:
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = image
        if replicas:
            spec["Mode"]["Replicated"]["Replicas"] = replicas
        self.engine.service_update(live["ID"], live["Version"]["Index"], spec)
        self.world.pass_time(8)
        live["UpdatedAt"] = self.now()
        if image:
            live["UpdateStatus"].update(StartedAt=started, CompletedAt=self.now())

    def roll_back(self, name="shop", confirm=None, **options):
        rollback(self, self.site.declared, name, self.messages.append, confirm, **options)
        for live in self.site.swarm.services.values():
            if Service(live).update.is_rollback:
                live["UpdateStatus"].setdefault("StartedAt", self.now())
        return self.running()

    def running(self):
        tasks = [t for node in self.site.swarm.nodes.values() for t in node.tasks if Task(t).is_serving()]
        return sorted({task["Spec"]["ContainerSpec"]["Image"].partition("@")[0] for task in tasks})


@pytest.fixture
def shop(cluster):  # noqa: F811
    shop = Shop(cluster)
    shop.up(web="web:1", api="api:1", db="db:1")
    shop.up(db="db:2")
    return shop


def test_only_the_last_deployment_is_undone_and_only_once(shop):
    shop.up(web="web:2", api="api:2", new="new:1")
    for _ in range(2):
        assert shop.roll_back() == ["api:1", "db:2", "new:1", "web:1"]
    assert shop.roll_back("web") == ["api:1", "db:2", "new:1", "web:1"]
    statuses = health.compute_statuses(shop.engine.services(), shop.engine.tasks({}), shop.engine.nodes())
    assert [status.name for status in statuses if status.rolled_back and status.note] == ["shop_api", "shop_web"]


def test_a_partial_rollback_is_completed(shop):
    shop.up(web="web:2", api="api:2")
    assert shop.roll_back("shop_web") == ["api:2", "db:2", "web:1"]
    assert shop.roll_back() == ["api:1", "db:2", "web:1"]


def test_manual_changes_count_as_a_separate_deployment(shop):
    shop.up(db="db:3", api="api:2")
    shop.update_manually("web", "web:5")
    shop.update_manually("api", "api:5")
    for _ in range(2):
        assert shop.roll_back() == ["api:2", "db:3", "web:1"]


def test_a_state_without_runs_is_grouped_by_time(shop):
    shop.world.pass_time(600)
    shop.up(web="web:2", api="api:2")
    for outputs in shop.outputs_of.values():
        outputs["written"]["deployed"] = {"at": outputs["written"]["deployed"]["change"]["at"]}
    assert shop.roll_back() == ["api:1", "db:2", "web:1"]


def test_secret_values_are_neither_needed_nor_shown(shop):
    shop.up({"ContainerSpec": {"Env": ["TOKEN=hunter2"]}}, web="web:2", api="api:2")
    shop.outputs_of["shop_web"]["env"] = {"TOKEN": {SIGNATURE: "1b", "ciphertext": "v1:x"}}
    assert shop.roll_back() == ["api:1", "db:2", "web:1"]
    assert "TOKEN" in str(shop.messages) and "hunter2" not in str(shop.messages)


def refused(shop):
    before = copy.deepcopy(shop.site.swarm.services)
    with pytest.raises(RollbackRefused) as error:
        shop.roll_back()
    assert shop.site.swarm.services == before
    return error.value.services


@pytest.mark.parametrize("replicas", [None, 5])
def test_rollback_is_refused_after_a_restart_or_scaling_overwrote_the_previous_spec(shop, replicas):
    shop.up(web="web:2", api="api:2")
    shop.update_manually("web", replicas=replicas)
    assert refused(shop) == ["shop_web"]


def test_a_restart_after_a_rollback_does_not_bring_the_bad_version_back(shop):
    shop.up(web="web:2")
    shop.roll_back()
    shop.update_manually("web")
    assert refused(shop) == ["shop_web"]


def test_a_deployment_that_only_scaled_is_undone(shop):
    shop.up({"mode": {"Replicated": {"Replicas": 1}}}, web="web:1")
    shop.roll_back()
    assert Service(shop.live("web")).spec.replicas == 2


@pytest.mark.parametrize("key", ["Secret", "Config"])
def test_a_removed_secret_or_config_stops_the_whole_rollback(shop, key):
    kind = f"{key.lower()}s"
    shop.engine.make(kind, {"Name": "token-1", "Data": "eA=="})
    shop.up({"ContainerSpec": {f"{key}s": [{f"{key}Name": "token-1", "File": {"Name": "token"}}]}}, web="web:1")
    shop.up(web="web:2", api="api:2")
    shop.engine.remove(kind, "token-1")
    assert refused(shop) == ["shop_web"]
    assert "token-1" in str(shop.messages)


def test_a_port_that_another_service_took_stops_the_rollback(shop):
    port = {"EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 80}]}}
    shop.up(port, web="web:1")
    shop.up(web="web:2")
    shop.up(port, api="api:2")
    with pytest.raises(RollbackRefused):
        shop.roll_back("web")
    assert "80/tcp" in str(shop.messages)


def test_a_first_deployment_cannot_be_rolled_back(shop):
    shop.up(new="new:1")
    assert refused(shop) == ["shop_new"]


def test_a_job_is_not_run_again(shop):
    job = {"mode": {"ReplicatedJob": {"TotalCompletions": 1}}}
    shop.world.images = {"job:1": "ends", "job:2": "ends"}
    shop.up(job, job="job:1")
    shop.up(job, job="job:2")
    assert refused(shop) == ["shop_job"]


def test_nothing_changes_without_consent_in_a_dry_run_or_during_another_run(shop):
    def decline(_question):
        raise CommandError("no")

    before = shop.running()
    assert shop.roll_back(dry_run=True) == before
    with pytest.raises(CommandError):
        shop.roll_back(confirm=decline)
    with lock_stack(shop, print), pytest.raises(CommandError):
        shop.roll_back()
    assert shop.running() == before


def test_a_service_that_changes_during_the_prompt_is_not_rolled_back(shop):
    with pytest.raises(SwarmError, match="shop_db"):
        shop.roll_back(confirm=lambda _: shop.update_manually("db", "db:3"))
    assert "db:3" in shop.running()


def test_an_old_version_that_fails_is_an_error(shop):
    shop.world.images = {"db:1": "missing"}
    with pytest.raises(CommandError) as failed:
        shop.roll_back()
    assert "shop_db" in failed.value.detail and "db:1" in failed.value.detail
