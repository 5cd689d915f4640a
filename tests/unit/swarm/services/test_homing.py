"""A deployed service stays with its node-local data, and with the image digest that it ran."""

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.data import task_loss
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.membership import labels
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import deploy, homing
from proxmox_swarm.swarm.services.service_spec import spec_of


def fields(name, *sources, on="abc", **more):
    """A source is a volume or a path, with ``:ro`` if it is read-only. ``on`` lists the allowed nodes."""
    mounts = {
        f"/m{number}": {"type": "bind" if "/" in source else "volume", "source": source.removesuffix(":ro")}
        | ({"read_only": True} if source.endswith(":ro") else {})
        for number, source in enumerate(sources)
    }
    constraints = {"constraints": [f"node.hostname!={node}" for node in "abc" if node not in on]} if on != "abc" else {}
    return {"name": name, "image": "web:1", "mode": "replicated", "mounts": mounts, **constraints, **more}


class Cluster:
    def __init__(self, world):
        self.world, self.store, self.hosts = world, world.build(["a"], ["b", "c"]), world.targets(*"abc")
        self.swarm, self.engine = Swarm(world.targets("a"), self.store.id, world), world.engine(world.target("a"))

    def deploy(self, declared, **options):
        deploy.write(self.swarm, declared, deadline=self.swarm.deadline(60), hosts=self.hosts, renew=False, **options)
        self.world.pass_time(10)
        return self.allowed(declared["name"])

    def deploy_together(self, *declared):
        """Deploy as a run does: with the program's proposals, and in an order that the program does not control."""
        choice = homing.in_live_swarm([ServiceSpec(spec_of(one)) for one in declared], self.survey())
        assert choice.conflicts == []
        return [self.deploy(one, proposed=choice.held[one["name"]]) for one in declared]

    def run_without_home(self, declared, node):
        spec = spec_of(declared)
        service = self.world.add_service(self.store, spec["Name"], {node: 1}, **spec["TaskTemplate"])
        service["Spec"]["Labels"] = {"com.docker.stack.namespace": "app"}
        self.fill(node, *(mount["source"] for mount in declared["mounts"].values()))

    def fill(self, node, *sources):
        self.world[node].volumes |= {source: {"Driver": "local"} for source in sources if "/" not in source}
        self.world[node].folders |= {source: True for source in sources if "/" in source}

    def survey(self):
        return Survey.read(self.engine, self.hosts, self.world, self.swarm.deadline(60))

    def allowed(self, name, version="Spec"):
        spec = ServiceSpec(self.engine.service(name).raw[version])
        return "".join(node.hostname for node in self.engine.nodes() if may_run(spec, node))

    def image(self, name):
        return self.engine.service(name).spec.image


@pytest.fixture
def cluster(world):
    return Cluster(world)


def test_new_data_prefers_a_data_disk(cluster, world):
    world["c"].file_systems["/var/lib/docker/volumes"] = "data"
    assert cluster.deploy(fields("db", "data")) == "c"
    assert cluster.deploy(fields("other", "more", on="ab")) == "b"


@pytest.mark.parametrize(
    "declared",
    [
        fields("app", "data", labels={"proxmox-swarm.volumes": "anywhere"}),
        fields("app", "data", replicas=2),
        fields("app", "data", mode="global"),
        fields("app", "/var/run/docker.sock", "/srv/config:ro", "/mnt/nas/files", ""),
    ],
    ids=["anywhere", "replicas", "global", "no local data"],
)
def test_opted_out_multi_task_and_stateless_services_get_no_home(cluster, world, declared):
    for node in "abc":
        cluster.fill(node, "/srv/config", "/mnt/nas/files")
        world[node].file_systems["/mnt/nas"] = "nfs"
    assert cluster.deploy(declared) == "abc"


def test_a_service_on_a_file_server_follows_a_new_constraint(cluster, world):
    for node in "abc":
        cluster.fill(node, "/mnt/nas")
        world[node].file_systems["/mnt/nas"] = "fuse.sshfs"
    cluster.deploy(fields("app", "/mnt/nas", on="a"))
    assert cluster.deploy(fields("app", "/mnt/nas", on="bc")) == "bc"


def test_opting_out_removes_the_constraint(cluster):
    assert len(cluster.deploy(fields("db", "data"))) == 1
    assert cluster.deploy(fields("db", "data", labels={"proxmox-swarm.volumes": "anywhere"})) == "abc"


@pytest.mark.parametrize("source", ["data", "/srv/db"])
def test_the_copy_in_use_becomes_the_home_without_a_restart(cluster, source):
    cluster.fill("b", source)
    cluster.run_without_home(fields("db", source), "c")
    tasks = cluster.engine.tasks({})
    assert cluster.deploy(fields("db", source)) == "c"
    assert cluster.engine.tasks({}) == tasks


def test_a_rollback_of_the_first_update_keeps_the_home(cluster):
    cluster.run_without_home(fields("db", "data"), "c")
    cluster.deploy(fields("db", "data", image="web:2"))
    assert cluster.allowed("db", "PreviousSpec") == "c"


def test_a_drain_first_gives_homes_to_the_nodes_services(cluster, world):
    cluster.run_without_home(fields("db", "data"), "c")
    homing.hold(cluster.swarm, cluster.engine, cluster.engine.nodes()[2], world.target("c"), cluster.swarm.deadline(60))
    assert cluster.allowed("db") == "c"


def test_services_that_share_data_get_a_node_that_suits_all(cluster):
    job = fields("init", "one", mode="replicated-job", total_completions=1)
    others = [
        fields("web", "one:ro"),
        fields("first", "one"),
        fields("both", "one", "two"),
        fields("last", "two", on="a"),
    ]
    assert cluster.deploy_together(job, *others) == ["a"] * 5


@pytest.mark.parametrize("order", [1, -1])
def test_services_pinned_to_different_nodes_have_separate_copies(cluster, order):
    declared = [fields(f"etcd-{node}", "data", on=node) for node in "abc"][::order]
    assert cluster.deploy_together(*declared) == list("abc"[::order])
    for node in "abc":
        cluster.fill(node, "data")
    assert cluster.deploy_together(*(fields(f"etcd-{node}", "data") for node in "abc")) == list("abc")


def test_services_already_on_different_nodes_stay_there(cluster):
    cluster.run_without_home(fields("one", "data"), "b")
    cluster.run_without_home(fields("two", "data"), "c")
    assert cluster.deploy_together(fields("two", "data"), fields("one", "data")) == ["c", "b"]


def test_the_home_outlives_the_service_even_while_its_node_is_offline(cluster, world):
    cluster.deploy(fields("db", "data", on="c"))
    deploy.remove(cluster.swarm, "db")
    cluster_settings.apply(cluster.swarm, {"labels": {"site": "home"}})
    world["c"].online = False
    assert cluster.deploy(fields("renamed", "data")) == "c"
    assert cluster_settings.observe(cluster.swarm, {"labels": {}}) == {"labels": {"site": "home"}}


@pytest.mark.parametrize("offline", [False, True])
def test_a_constraint_that_excludes_the_data_is_refused(cluster, world, offline):
    cluster.deploy(fields("db", "data", on="c"))
    cluster.fill("c", "data")
    world["c"].online = not offline
    with pytest.raises(SwarmError, match="volumes move data --to b"):
        cluster.deploy(fields("db", "data", on="b"))
    assert cluster.allowed("db") == "c"


def test_a_home_without_data_follows_the_constraint(cluster):
    cluster.deploy(fields("db", "data", on="c"))
    assert cluster.deploy(fields("db", "data", on="b")) == "b"


def test_a_restored_swarm_finds_the_copy_from_a_later_move(cluster):
    cluster.deploy(fields("db", "data", "logs", on="c"))
    cluster.fill("c", "data", "logs")
    cluster.fill("b", "data")
    found = homing.other_copies(cluster.swarm, cluster.hosts)
    assert {home.key: copies for home, copies in found.items()} == {"data": ["b"]}


def test_data_on_two_nodes_is_refused(cluster):
    for node, name in zip("bc", ("one", "two"), strict=True):
        cluster.fill(node, name)
    with pytest.raises(SwarmError, match="volumes move two --to b"):
        cluster.deploy(fields("both", "one", "two"))


def test_several_unused_copies_need_a_decision(cluster):
    for node in "bc":
        cluster.fill(node, "data")
    with pytest.raises(SwarmError, match="--existing"):
        cluster.deploy(fields("db", "data"))


def test_a_missing_folder_gets_its_home_where_the_user_creates_it(cluster, world):
    world.images = {"web:1": "unmounted"}
    assert cluster.deploy(fields("db", "/srv/db")) == "abc"
    world["c"].folders["/srv/db"] = False
    assert cluster.deploy(fields("db", "/srv/db")) == "c"


def test_a_renamed_or_rejoined_node_keeps_its_data(cluster, world):
    cluster.deploy(fields("db", "data", on="c"))
    node, member = world.node_of(world["c"]), MemberSpec(replace(world.target("c"), node="new"), "worker", "active", {})
    cluster.hosts[2] = member.target
    planned = homing.in_live_swarm([ServiceSpec(spec_of(fields("db", "data")))], cluster.survey().after_renames())
    assert [home.node for home in planned.held["db"]] == ["new"]
    for _ in range(2):
        labels.apply(cluster.engine, node.id, member, cluster.swarm.deadline(60))
        assert (cluster.allowed("db"), [home.node for home in cluster.survey().homes]) == ("c", ["new"])
        node.spec["Labels"] = {}


def test_replaced_tasks_lose_anonymous_volumes_and_used_image_volumes(cluster, world):
    cluster.deploy(declared := fields("db", "", on="c"))
    targets = {"a" * 64: "/m0", "b" * 64: "/var/lib/db", "c" * 64: "/unused"}
    world["c"].volumes = {name: {"Driver": "local", "empty": target == "/unused"} for name, target in targets.items()}
    mounted = [{"Type": "volume", "Name": name, "Destination": target} for name, target in targets.items()]
    world["c"].containers = [{"Names": ["/db.1"], "Labels": {"com.docker.swarm.service.name": "db"}, "Mounts": mounted}]
    lost = list(task_loss.losses(ServiceSpec(spec_of(declared)), cluster.survey()))
    assert [(effect.name, effect.impact.name) for effect in lost] == [("db:/m0", "DATA"), ("db:/var/lib/db", "DATA")]


@pytest.mark.parametrize("name", ["web", "renamed"])
def test_a_recreated_service_keeps_its_digest(cluster, world, name):
    cluster.deploy(fields("web"))
    world.digests = {"web:1": "d2"}
    deploy.remove(cluster.swarm, "web")
    cluster.deploy(fields(name), **({} if name == "web" else {"former_names": ["web"]}))
    assert cluster.image(name) == "web:1@sha256:d1"


@pytest.mark.parametrize(("has_run", "digest"), [(True, "d1"), (False, "d2")])
def test_a_repair_changes_only_a_digest_that_never_ran(cluster, world, has_run, digest):
    if has_run:
        cluster.deploy(fields("web"))
    world.images = {"web:1": "crashes"}
    cluster.deploy(broken := fields("web", env={"A": "1"}))
    world.digests = {"web:1": "d2"}
    announced = deploy.next_image(cluster.engine, broken, cluster.swarm.deadline(60), auth="", repair=True)
    cluster.deploy(broken, repair=True)
    assert cluster.image("web") == f"web:1@sha256:{digest}"
    assert announced == (None if has_run else ("web:1@sha256:d1", cluster.image("web")))
