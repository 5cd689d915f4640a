"""Status, drains, restarts and rebalancing take the location of a service's data into account."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.cli.commands.status import as_data
from proxmox_swarm.cli.output.next_step import next_step
from proxmox_swarm.host.facts import Disk
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine import offline_label
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.membership import maintenance, manual_drain, removal
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.recovery import rebuild
from proxmox_swarm.swarm.services import rebalance, restart, restart_loss
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from proxmox_swarm.swarm.status import collect
from proxmox_swarm.swarm.status.report import Status
from tests.unit.swarm.fake.quorum_loss import Disks
from tests.unit.swarm.fake.world import World
from tests.unit.swarm.status.test_status import declared

Json = dict[str, Any]
NAMED = {"Type": "volume", "Source": "data", "Target": "/data"}
BIND = {"Type": "bind", "Source": "/srv/db", "Target": "/data"}
DEVICE = NAMED | {"VolumeOptions": {"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/srv/db"}}}}
PLUGIN = NAMED | {"VolumeOptions": {"DriverConfig": {"Name": "local-persist"}}}
ANONYMOUS = {"Type": "volume", "Target": "/data"}
SOCKET = {"Type": "bind", "Source": "/var/run/docker.sock", "Target": "/var/run/docker.sock"}
#: The service declares no mount, and its image declares a volume.
IMAGE: Json = {}
LOCAL = pytest.mark.parametrize("mount", [NAMED, BIND, DEVICE, PLUGIN, ANONYMOUS, IMAGE])
STACK = {"com.docker.stack.namespace": "shop"}
ANYWHERE = {"proxmox-swarm.volumes": "anywhere"}
PENDING = {"State": "pending", "Err": "no suitable node"}
HOME = Home("data", "d")


class Cluster:
    """The manager a, the workers d and e, and a service named db."""

    def __init__(self, world: World) -> None:
        self.world, self.fake = world, world.build(["a"], ["d", "e"])
        self.swarm, self.hosts = Swarm(world.targets("a"), self.fake.id, world), world.targets("a", "d", "e")
        self.nodes = {name: world.node_of(world[name]) for name in "ade"}
        for name, node in self.nodes.items():
            node.spec["Labels"] = {"proxmox-swarm.node": name}

    def run(self, mount: Json, on: str, *constraints: str, labels: Json | None = None, replicas: int = 1) -> Json:
        container, placement = {"Image": "db", "Mounts": [mount] if mount else []}, {"Constraints": [*constraints]}
        tasks = {on: replicas} if on else {}
        service = self.world.add_service(self.fake, "db", tasks, ContainerSpec=container, Placement=placement)
        service["Spec"] |= {"Labels": labels or {}, "Mode": {"Replicated": {"Replicas": replicas}}}
        if mount is IMAGE:
            volume = {"Type": "volume", "Name": "f" * 64, "Destination": "/data", "RW": True}
            self.world[on].volumes[volume["Name"]] = {}
            labels = {"com.docker.swarm.service.name": "db"}
            self.world[on].containers.append({"Names": ["/db.1"], "Labels": labels, "Mounts": [volume]})
        return service

    def record(self, home: Home) -> None:
        homes.write(self.world.engine(self.hosts[0]), [home], self.hosts, self.swarm.deadline(10))

    def pending(self, *constraints: str, home: Home = HOME) -> Json:
        self.record(home)
        service = self.run(NAMED, "", home.constraint, *constraints)
        self.world.add_task(service, None, 1, Status=PENDING)
        return service

    def ran_on(self, service: Json, node: str, state: str = "shutdown") -> None:
        self.world.add_task(
            service, self.nodes[node], 1, DesiredState="shutdown", Status={"State": state}, CreatedAt=""
        )

    def power_off(self, node: str) -> None:
        self.world[node].online = False
        self.world.pass_time(20)

    def status(self) -> Status:
        found = collect.look(declared(self.world, ("a", "d", "e")), self.fake.id, access=self.world)
        return found.with_power({name: "stopped" for name in "de" if not self.world[name].online})

    def advice(self) -> list[str]:
        """Return the cause of the service's problem, followed by the arguments of the advised commands."""
        (service,) = as_data(self.status(), "prod", "")["services"]
        assert not service["whole"]
        commands = [choice["command"].split()[1:-2] for choice in service["data"]["choices"]]
        return [service["data"]["cause"], *map(" ".join, commands)]

    def stop_tasks_soon(self) -> None:
        """Replace the tasks of d with pending ones after ten seconds. The fake swarm does not react to a drain."""

        def stop() -> None:
            for task in self.nodes["d"].tasks:
                task.update(DesiredState="shutdown", Status={"State": "shutdown"})
                self.world.add_task(self.fake.services[task["ServiceID"]], None, task["Slot"], Status=PENDING)

        self.world.events.append((self.world.now + 10, stop))

    def drain(self) -> list[tuple[bool, int]]:
        """Drain d. Return whether each reported service waits, and the number of mounts whose data it loses."""
        found: list[Any] = []
        self.stop_tasks_soon()
        manual_drain.drain(self.swarm, self.hosts[1], "new fan", timeout=30, report=found.append)
        return [(affected.waits, len(affected.lost)) for affected in found]

    def is_held(self) -> bool:
        return all(homes.holding(Service(service).spec, [HOME]) for service in self.fake.services.values())


@pytest.fixture
def cluster(world: World) -> Cluster:
    return Cluster(world)


@pytest.mark.parametrize("labels", [{}, {offline_label.LABEL: "true"}])
def test_starting_the_home_is_advised_before_starting_empty(cluster: Cluster, labels: Json) -> None:
    cluster.pending()
    cluster.nodes["d"].spec["Labels"] |= labels
    cluster.power_off("d")
    assert cluster.advice() == ["down", "start d", "volumes move data --to e --empty"]


def test_no_move_is_advised_to_a_node_that_the_service_may_not_use(cluster: Cluster) -> None:
    cluster.pending("node.hostname==d")
    cluster.power_off("d")
    assert cluster.advice() == ["down", "start d"]


def test_a_service_that_is_pinned_to_an_offline_worker_stays_healthy(cluster: Cluster) -> None:
    cluster.pending("node.hostname==d")
    cluster.nodes["d"].spec["Labels"][offline_label.LABEL] = "true"
    cluster.power_off("d")
    assert cluster.status().services[0].healthy


def test_a_drained_home_is_reported_by_status_and_by_a_failed_deployment(cluster: Cluster) -> None:
    cluster.pending()
    manual_drain.drain(cluster.swarm, cluster.hosts[1], "new fan", timeout=30)
    assert cluster.advice() == ["drained", "undrain d", "volumes move data --to e"]
    assert next_step(cluster.status(), "prod").startswith("proxmox-swarm undrain d ")
    with pytest.raises(ServiceNotConverged, match=r"volume data.*drained.*undrain d.*move data --to e"):
        restart.restart(cluster.swarm, "db", timeout=60)


@pytest.mark.parametrize(
    ("home", "advice"),
    [
        (Home("data", "x"), ["missing", "up", "volumes move data --to d --empty"]),
        (
            Home("data", "d", moving_to="e"),
            ["moving", "volumes move data --to e", "volumes move data --to d --existing"],
        ),
        (Home("data", "a"), ["ineligible", "up", "volumes move data --to d"]),
    ],
)
def test_status_gives_advice_for_a_missing_moving_or_ineligible_home(
    cluster: Cluster, home: Home, advice: list[str]
) -> None:
    cluster.pending("node.role==worker", home=home)
    assert cluster.advice() == advice


@pytest.mark.parametrize(("last_task", "starting"), [("shutdown", True), ("failed", False)])
def test_a_task_whose_home_is_back_is_starting_unless_it_crashes(
    cluster: Cluster, last_task: str, starting: bool
) -> None:
    cluster.ran_on(cluster.pending(), "d", last_task)
    assert bool(cluster.status().services[0].starting) == starting


def test_a_service_running_outside_its_home_is_unhealthy(cluster: Cluster) -> None:
    cluster.record(HOME)
    cluster.run(NAMED, "e")
    assert cluster.advice() == ["away", "volumes move data --to d --existing", "volumes move data --to e --existing"]


@pytest.mark.parametrize("mount", [NAMED, BIND, DEVICE])
@pytest.mark.parametrize("reachable", [True, False])
def test_data_without_a_home_that_was_left_behind_is_reported(cluster: Cluster, mount: Json, reachable: bool) -> None:
    cluster.ran_on(cluster.run(mount, "e"), "d")
    cluster.world["d"].volumes["data"], cluster.world["d"].folders["/srv/db"] = {}, True
    if not reachable:
        cluster.power_off("d")
    key = "data" if mount is NAMED else "/srv/db"
    assert cluster.advice()[:2] == ["left-behind", f"volumes move {key} --to d --existing"]


def test_a_volume_that_was_left_behind_is_found_without_task_history(cluster: Cluster) -> None:
    cluster.run(NAMED, "e")
    cluster.world["d"].volumes["data"] = {}
    assert cluster.status().verdict == "degraded"


@pytest.mark.parametrize(
    "case", ["anywhere", "moved", "pinned after a move", "empty", "shared", "read-only", "replicas"]
)
def test_a_harmless_copy_on_another_node_is_not_reported(cluster: Cluster, case: str) -> None:
    mount = {"shared": BIND, "read-only": NAMED | {"ReadOnly": True}}.get(case, NAMED)
    constraints = {"moved": [HOME.constraint], "pinned after a move": ["node.hostname==d"]}.get(case, [])
    labels, replicas = ANYWHERE if case == "anywhere" else {}, 2 if case == "replicas" else 1
    cluster.ran_on(cluster.run(mount, "d", *constraints, labels=labels, replicas=replicas), "e")
    old = cluster.world["e"]
    old.volumes["data"], old.folders["/srv/db"], old.file_systems["/srv"] = {"empty": case == "empty"}, True, "nfs4"
    if case == "moved":
        cluster.record(HOME)
    assert cluster.status().problems == ()


def test_status_asks_no_node_about_a_service_at_its_home(cluster: Cluster) -> None:
    cluster.record(HOME)
    cluster.run(NAMED, "d", HOME.constraint)
    assert [node.labels for node in cluster.status().nodes] == [{}] * 3
    assert not [call for call in cluster.world.calls if call[1] in ("listing", "running_containers")]


def test_a_missing_data_disk_is_repaired_instead_of_restarting_docker(cluster: Cluster) -> None:
    cluster.world["d"].engine_up = False
    cluster.world["d"].disks = (Disk("/var/lib/data", 0, 0, mounted=False),)
    assert next_step(cluster.status(), "prod").startswith("proxmox-swarm repair --node d ")


@LOCAL
def test_a_drain_names_the_data_that_a_manual_service_leaves(cluster: Cluster, mount: Json) -> None:
    cluster.run(mount, "d")
    assert cluster.drain() == [(False, 1)]


@pytest.mark.parametrize(("mount", "lost"), [(NAMED, 0), (ANONYMOUS, 1), (IMAGE, 1)])
def test_a_drain_names_a_service_that_waits(cluster: Cluster, mount: Json, lost: int) -> None:
    cluster.run(mount, "d", "node.hostname==d")
    assert cluster.drain() == [(True, lost)]


@pytest.mark.parametrize("event", ["drain", "maintenance", "rebuild", "restart"])
def test_a_service_of_an_earlier_release_gets_its_home_first(cluster: Cluster, event: str) -> None:
    cluster.run(NAMED, "d", labels=STACK)
    swarm, target = cluster.swarm, cluster.hosts[1]
    cluster.stop_tasks_soon()
    if event == "drain":
        manual_drain.drain(swarm, target, "new fan", timeout=30)
    elif event == "maintenance":
        maintenance.with_node_drained(swarm, target, lambda: None, drain_timeout=30, back_timeout=30)
    elif event == "rebuild":
        removal.remove(swarm, MemberSpec(target, "worker"), cluster.nodes["d"].id, drain_timeout=30)
    else:
        assert restart_loss.prepare_restart(swarm, ["db"], cluster.hosts) == {"db": []}
    assert cluster.is_held()


@pytest.mark.parametrize(("mount", "replicas"), [(ANONYMOUS, 1), (IMAGE, 1), (BIND, 2)])
def test_a_restart_names_the_data_that_no_home_protects(cluster: Cluster, mount: Json, replicas: int) -> None:
    cluster.run(mount, "d", labels=STACK, replicas=replicas)
    assert [lost.target for lost in restart_loss.prepare_restart(cluster.swarm, ["db"], cluster.hosts)["db"]] == [
        "/data"
    ]


@LOCAL
def test_local_and_unknown_data_is_not_rebalanced(cluster: Cluster, mount: Json) -> None:
    cluster.run(mount, "d", replicas=3)
    assert cluster.status().uneven == ()
    assert "data in" in rebalance.plan(cluster.swarm, [], cluster.hosts)[0].skip_reason


@pytest.mark.parametrize(("mount", "labels"), [(BIND, {}), (DEVICE, {}), (SOCKET, {}), (NAMED, ANYWHERE)])
def test_services_without_local_data_move_freely(cluster: Cluster, mount: Json, labels: Json) -> None:
    cluster.run(mount, "d", labels=labels, replicas=3)
    for name in "ade":
        cluster.world[name].file_systems["/srv"] = "nfs4"
    assert cluster.status().uneven == ("db",)
    assert cluster.drain() == []


def test_a_path_that_is_shared_on_only_some_nodes_is_not_rebalanced(cluster: Cluster) -> None:
    cluster.run(BIND, "d", replicas=3)
    cluster.world["d"].file_systems["/srv"] = "nfs4"
    assert cluster.status().uneven == ()


def test_tasks_on_a_node_that_does_not_answer_are_not_rebalanced(cluster: Cluster) -> None:
    cluster.run(IMAGE, "d", replicas=3)
    cluster.world["d"].engine_up = False
    assert cluster.status().uneven == ()


@pytest.mark.parametrize("rebuilding", [True, False])
def test_the_only_manager_gives_homes_before_its_rebuild_but_not_in_a_preview(
    cluster: Cluster, rebuilding: bool
) -> None:
    cluster.run(NAMED, "a", labels=STACK)
    files = Disks(cluster.world)
    del cluster.world.engine  # Disks installs an engine for recoveries, which lists no real objects.
    rebuild.save(cluster.hosts[0], mark=rebuilding, access=cluster.world, files=files)
    assert cluster.is_held() == rebuilding
