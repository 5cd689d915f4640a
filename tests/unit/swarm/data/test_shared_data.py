"""The one definition of "the same data", and what the plan says about the writers of a service."""

import pytest

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.compose import succession
from proxmox_swarm.plan.model import Step
from proxmox_swarm.plan.services import of_services
from proxmox_swarm.providers.workloads import service_writers
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.data import mounts, shared_data
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests import golden


def bind(path):
    return {"Type": "bind", "Source": path, "Target": "/data"}


def volume(name, subpath="", **options):
    more = {"Subpath": subpath, "DriverConfig": {"Options": options}}
    return {"Type": "volume", "Source": name, "Target": "/data", "VolumeOptions": more}


def nfs(name, path, server="10.0.0.1", subpath=""):
    return volume(name, subpath, type="nfs", o=f"addr={server},rw", device=f":{path}")


def spec(mount, name="db", grace=180, replicas=1, **more):
    container = {"Image": "db", "Mounts": [mount], "StopGracePeriod": grace * 10**9}
    mode = {"Replicated": {"Replicas": replicas}}
    return ServiceSpec({"Name": name, "Mode": mode, "TaskTemplate": {"ContainerSpec": container}, **more})


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (bind("/srv/db"), bind("/srv/db/data"), True),
        (bind("/srv/db"), bind("/srv//db/../db/"), True),
        (bind("/srv/db"), bind("/srv/db2"), False),
        (bind("/db"), volume("db"), False),
        (bind("/srv/db/data"), volume("v", type="none", o="bind", device="/srv/db"), True),
        (bind("/srv/db/a"), volume("v", "b", type="none", o="bind", device="/srv/db"), False),
        (volume("v"), volume("v", type="none", o="bind", device="/srv/db"), True),
        (volume("v"), volume("v", "a"), True),
        (volume("v", "a/b"), volume("v", "a"), True),
        (volume("v", "a"), volume("v", "b"), False),
        (nfs("a", "/export"), nfs("b", "/export/db/"), True),
        (nfs("a", "/export", subpath="db"), nfs("b", "/export/db"), True),
        (nfs("a", "/export/db"), nfs("b", "/export/web"), False),
        (nfs("a", "/export"), nfs("b", "/export", "10.0.0.2"), False),
        (nfs("a", "/export"), nfs("b", "/export", "nas"), True),
        (nfs("a", "/export"), volume("b", type="nfs", device="10.0.0.1:/export"), True),
        (nfs("a", "/export"), bind("/export"), False),
        (volume("a", type="cifs", device="//nas/share"), volume("b", type="cifs", device="//nas/share/db"), True),
        (volume("a", type="ext4", device="/dev/sdb1"), volume("b", type="ext4", device="/dev/sdb1"), True),
        (volume("a", type="ext4", device="/dev/sdb1"), volume("b", type="ext4", device="/dev/sdb2"), False),
        (volume("db-{{.Task.Slot}}"), volume("db-1"), True),
        (volume("db-{{.Task.Slot}}"), volume("db-{{ .Task.Slot }}"), True),
        (volume("db-{{.Task.Slot}}"), volume("db-logs"), False),
        (bind("/srv/{{.Node.Hostname}}"), bind("/srv/app-1/db"), True),
        (volume("{{.Service.Name}}"), volume("{{.Service.Name}}"), False),
        (volume("v", "{{.Service.Name}}"), volume("v", "{{.Service.Name}}"), False),
        (volume("db-{{.Task.ID}}"), volume("db-{{.Task.ID}}"), False),
        (volume(""), volume(""), False),
    ],
)
def test_a_renamed_service_succeeds_the_one_with_the_same_data(one, other, is_same):
    for old, new in ((one, other), (other, one)):
        deployed, declared = (
            succession.Objects({"old": spec(old, "old")}),
            succession.Objects({"new": spec(new, "new")}),
        )
        assert bool(succession.of_services(deployed, declared)) == is_same


def test_keys_overlap_like_their_mounts():
    assert mounts.overlap("/srv/db/data", "/srv/db") and mounts.overlap("db-1", "db-{{.Task.Slot}}")
    assert not mounts.overlap("/srv/db", "/srv/db2") and not mounts.overlap("db", "/db")


@pytest.mark.parametrize(
    ("service", "is_exclusive"),
    [
        (spec(nfs("a", "/db")), True),
        (spec(nfs("a", "/db"), replicas=2), False),
        (spec(nfs("a", "/db", subpath="{{.Task.Slot}}"), replicas=2), True),
        (spec(volume("a"), replicas=2), True),
        (spec(volume("a"), replicas=2, Labels={"proxmox-swarm.volumes": "anywhere"}), False),
    ],
)
def test_replicas_that_share_their_data_may_overlap(service, is_exclusive):
    assert shared_data.would_overlap(service.template, service) == is_exclusive


@pytest.mark.parametrize(("action", "is_held"), [("rollback", True), ("pause", False)])
def test_the_new_grace_period_counts_if_the_engine_may_roll_back(action, is_held):
    new = spec(volume("a"), UpdateConfig={"FailureAction": action})
    assert shared_data.would_overlap(spec(volume("a"), grace=10).template, new) == is_held


def planned(service, monkeypatch, homes):
    old = {**fields_of(service.raw), "homes": homes}
    new, effects = {**fields_of(service.raw), "image": "db:2"}, []
    monkeypatch.setattr(service_writers, "announce", effects.append)
    service_writers.announce_writers(old, new)
    step = Step(operation="update", kind=Kind.SERVICE, name="db", old=fields_of(service.raw), new=new, keys=("image",))
    (change,) = of_services([step], effects)
    return change.words, [effect.topic for effect in effects]


@pytest.mark.parametrize(
    ("service", "homes", "topics"),
    [
        pytest.param(spec(volume("a"), grace=10), {"a": "d"}, [], id="short"),
        pytest.param(spec(bind("/srv/db")), {"/srv/db": "d"}, [Topic.HELD], id="slow"),
        pytest.param(spec(volume("a-{{.Task.Slot}}"), replicas=3), {}, [Topic.REMARK], id="rolling"),
        pytest.param(spec(nfs("a", "/db"), grace=10), {}, [Topic.REMARK], id="network"),
        pytest.param(spec(bind("/mnt/nas")), {}, [Topic.HELD, Topic.REMARK], id="slow network"),
        pytest.param(spec(volume("a"), UpdateConfig={"Order": "start-first"}), {}, [Topic.REMARK], id="start-first"),
        pytest.param(spec(bind("/var/run/docker.sock")), {}, [], id="no data"),
    ],
)
def test_the_plan_says_where_swarm_can_start_a_second_writer(monkeypatch, service, homes, topics):
    words, announced = planned(service, monkeypatch, homes)
    assert announced == topics
    golden.check(words)


def test_a_remark_alone_is_no_change():
    assert not list(of_services([], [Effect("service", "db", Impact.CHANGE, "it is running", Topic.REMARK)]))
