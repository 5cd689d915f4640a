"""Which node builds, and which failed copy stops a deployment."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.host import images
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services import built_images
from proxmox_swarm.swarm.services.rollout import failure
from tests import golden
from tests.unit.swarm.fake.cluster import FakeCluster
from tests.unit.swarm.fake.world import FakeEngine

IMAGE = "localhost:0/shop:1"


@pytest.fixture
def site(world, monkeypatch):
    """The manager a, and the workers d and e. The nodes in ``full`` take neither a build nor a copy."""
    cluster, full, built = FakeCluster(world, ["a"], ["d", "e"]), set(), []

    def write(host, *_):
        if host.node in full:
            raise images.DiskFull("writing", target=host.node, cause="no space left on device")

    def provide(*constraints, copies=None):
        template = {"ContainerSpec": {"Image": IMAGE}, "Placement": {"Constraints": [*constraints]}}
        copies = copies or built_images.Copies(cluster.handle, world.targets("a", "d", "e"))
        users = [ServiceSpec({"Name": "shop_web", "TaskTemplate": template})]
        return copies.provide(IMAGE, users, lambda host: write(host) or built.append(host.node), lambda _: None)

    monkeypatch.setattr(FakeEngine, "image_tags", lambda self, _: self._call("image_tags") and [], raising=False)
    monkeypatch.setattr(images, "Source", lambda *_: SimpleNamespace(describe=dict, copy_to=write))
    return SimpleNamespace(cluster=cluster, full=full, built=built, provide=provide)


@pytest.mark.parametrize("constraints", [["node.role == worker"], []], ids=["a spare", "one of several"])
def test_a_full_manager_does_not_stop_a_build(site, constraints):
    site.full.add("a")
    copied, failed = site.provide(*constraints)
    assert (site.built, copied, [*failed]) == (["d"], ["e"], ["a"])


def test_a_full_node_that_runs_the_service_stops_the_deployment(site, world):
    world.add_service(site.cluster.swarm, "shop_web", {"a": 1})
    site.full.add("a")
    with golden.raises(images.DiskFull, "shop_web", "a"):
        site.provide()


def test_a_full_node_that_alone_can_run_the_service_stops_the_deployment(site):
    site.full.add("a")
    with golden.raises(images.DiskFull, "shop_web"):
        site.provide("node.role == manager")


def test_one_other_node_builds_for_a_full_builder(site):
    site.full.add("d")
    assert [*site.provide().failed] == ["d"] and site.built == ["e"]
    site.full.add("e")
    with pytest.raises(images.DiskFull):
        site.provide()


def test_a_node_that_was_silent_for_a_moment_still_gets_the_image(site, world):
    world["e"].online = False
    copies = built_images.Copies(site.cluster.handle, world.targets("a", "d", "e"))
    world["e"].online = True
    copies.ask_again()
    assert site.provide(copies=copies).copied == ["a", "e"]


def test_a_node_without_a_built_image_gets_no_advice_about_registries():
    found = failure.Failure(IMAGE, "d", f"rejected on d: No such image: {IMAGE}")
    golden.check(failure.explain("shop_web", None, "paused", found, None), "d", without=["DNS", "registry"])
