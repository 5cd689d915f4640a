"""Volumes are deleted with their stack, and never with a service."""

import pytest

from proxmox_swarm.providers.workloads.volumes import VolumesProvider
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services import own_volumes
from tests.unit.providers.workloads.test_service import SERVICE, service, swarm, world  # noqa: F401
from tests.unit.swarm.fake.world import in_world

VOLUMES = VolumesProvider()
MOUNTS = {"/data": {"type": "volume", "source": "lemp_data", "volume_options": {"labels": {STACK: "lemp"}}}}


@pytest.fixture
def disk(world, swarm, monkeypatch):  # noqa: F811
    """The volumes of one node."""
    monkeypatch.setattr(own_volumes, "remove", in_world(own_volumes.remove, world))
    world["app-2"].volumes = {name: {"Driver": "local", "Options": None} for name in ("lemp_data", "lemp_old", "other")}
    return world["app-2"].volumes


@pytest.fixture
def web(swarm):  # noqa: F811
    """A service's inputs as an earlier release recorded them with `removeVolumes`."""
    inputs = service(swarm, mounts=MOUNTS, volumes="remove")
    return {**inputs, "nodes": inputs["managers"]}


@pytest.fixture
def record(web):
    connection = {key: web[key] for key in ("managers", "cluster_id", "nodes")}
    return {**connection, "stack": "lemp", "prefix": "lemp", "owned": {"lemp_data": "lemp"}, "kept": [], "remove": True}


def test_a_deleted_or_replaced_service_leaves_its_volumes(disk, web):
    SERVICE.delete("lemp_web", SERVICE.create(web).outs)
    assert "lemp_data" in disk


@pytest.mark.parametrize(("remove", "left"), [(True, {"other"}), (False, {"other", "lemp_data", "lemp_old"})])
def test_the_latest_remove_setting_applies_to_every_volume_that_the_stack_had(disk, record, remove, left):
    outs = VOLUMES.create({**record, "owned": {"lemp_old": "lemp"}, "remove": not remove}).outs
    inputs = {**record, "remove": remove}
    assert VOLUMES.diff("lemp", outs, inputs).changes
    outs = VOLUMES.update("lemp", outs, inputs).outs
    assert len(disk) == 3
    assert not VOLUMES.diff("lemp", outs, inputs).changes
    VOLUMES.delete("lemp", outs)
    assert set(disk) == left


@pytest.mark.parametrize(
    "declared",
    [{"prefix": "lemp"}, {"owned": {"lemp_data": "shop"}}, {"kept": ["lemp_data"]}],
    ids=["renamed", "same fixed name", "external"],
)
def test_a_volume_stays_for_a_declared_stack_whose_services_are_down(disk, record, declared):
    VOLUMES.check({}, {**record, "stack": "shop", "prefix": "shop", "owned": {}, **declared})
    VOLUMES.delete("lemp", record)
    assert "lemp_data" in disk


def test_a_volume_stays_when_its_stack_is_renamed_a_second_time(disk, record):
    VOLUMES.check({}, {**record, "stack": "third", "owned": {}})
    VOLUMES.delete("second", {**record, "stack": "second"})
    assert "lemp_data" in disk


def test_a_volume_stays_for_a_running_service(disk, record, web):
    SERVICE.create(web)
    VOLUMES.delete("lemp", record)
    assert "lemp_data" in disk


def test_a_stack_recorded_by_an_earlier_release_is_removed_with_its_volumes(disk, record, web, swarm):  # noqa: F811
    SERVICE.create(web)
    VOLUMES.create({**record, "remove": False, "removed_services": ["lemp_web"]})
    assert (swarm.services, set(disk)) == ({}, {"lemp_old", "other"})
