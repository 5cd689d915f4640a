"""Services on nodes with different CPUs, and on nodes that share a host name."""

import pytest

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import ImageManifest
from proxmox_swarm.swarm.services import image_check, overview, rebalance
from tests.unit.swarm.services.test_deploy import ON_D, declared, deployer, swarm, task_nodes, writes  # noqa: F401

# Images name architectures as Go does (OCI image-spec, image-index.md); nodes as `uname -m` does (moby
# pkg/platform/platform_unix.go). The scheduler equates x86_64 with amd64 and aarch64 with arm64 (swarmkit
# manager/scheduler/filter.go, PlatformFilter).
IMAGES = {"both": ["amd64", "arm64"], "intel": ["amd64"], "pi": ["arm64"], "old-pi": ["arm"]}
GLOBAL = {"Global": {}}


@pytest.fixture
def run(world, deployer, monkeypatch):  # noqa: F811
    """d and e are 64-bit Raspberry Pis with the default host name."""
    engine = type(world.engine(world.targets("a")[0]))
    node_view, distribution = engine._node_view, engine.distribution
    deployer.pis = {node.id for node in deployer.swarm.nodes.values() if node.hostname in "de"}

    def described(self, swarm, node):  # noqa: F811
        found = node_view(self, swarm, node)
        if node.id in deployer.pis:
            found.raw["Description"]["Platform"]["Architecture"] = "aarch64"
        return found

    def published(self, image, *, auth=""):
        architectures = IMAGES[image.partition("@")[0].partition(":")[0]]
        platforms = [{"architecture": one, "os": "linux"} for one in architectures]
        return ImageManifest({**distribution(self, image, auth=auth).raw, "Platforms": platforms})

    monkeypatch.setattr(engine, "_node_view", described)
    monkeypatch.setattr(engine, "distribution", published)
    return deployer


@pytest.mark.parametrize("version", [":1", "@sha256:00"])
@pytest.mark.parametrize(("image", "intel", "arm"), [("both", 3, 2), ("intel", 3, 0), ("pi", 0, 2), ("old-pi", 0, 2)])
def test_tasks_run_only_where_the_image_has_the_architecture(run, image, version, intel, arm):
    run(declared(image + version, GLOBAL))
    placed = set(task_nodes(run).values())
    assert (len(placed - run.pis), len(placed & run.pis)) == (intel, arm)


def test_an_image_by_digest_keeps_its_platforms_without_the_registry(world, run):
    run(declared("intel@sha256:00", GLOBAL))
    before = task_nodes(run)
    world.refusals = {"intel@sha256:00": (429, "toomanyrequests")}
    run(declared("intel@sha256:00", GLOBAL))
    assert (task_nodes(run), len(before)) == (before, 3)


def test_a_new_image_for_another_architecture_is_refused_before_anything_stops(world, run):
    run(declared("both:1", **ON_D))
    before = task_nodes(run)
    with pytest.raises(image_check.WrongArchitecture) as refused:
        run(declared("intel:1", **ON_D))
    assert all(word in refused.value.cause for word in ("amd64", "aarch64", "intel:1"))
    assert (writes(world), task_nodes(run)) == (["make"], before)


def test_a_task_without_a_node_names_both_architectures(run):
    status = run(declared("intel:1", **ON_D), accept=0)
    assert "amd64" in status.reason and "aarch64" in status.reason


def test_nodes_with_the_same_host_name_are_distinguished(world, run):
    for node_id in run.pis:
        run.swarm.nodes[node_id].hostname = "raspberrypi"
    run(declared("pi:1"))
    handle = Swarm(world.targets("a"), run.swarm.id, world)
    assert len(overview.list_overviews(handle)[0].nodes) == 2
    names = dict(zip(sorted(run.pis), ("berta", "ida"), strict=True))
    assert overview.list_overviews(handle, names=names)[0].nodes == ("berta", "ida")
    engine = world.engine(world.targets("a")[0])
    snapshot = rebalance.Snapshot.read(engine)
    assert list(rebalance._plan(snapshot, snapshot.services[0]).spread.values()) == [1, 1]
