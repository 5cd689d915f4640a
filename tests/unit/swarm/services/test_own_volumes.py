"""Which volumes are removed with a stack, and when a successor may write to them."""

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import shared_data, volume_names
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services import own_volumes
from proxmox_swarm.swarm.services.one_writer import Writer
from tests.unit.swarm.services.test_deploy import declared, deployer, swarm  # noqa: F401


def mounts(*names):
    return [{"Type": "volume", "Source": n, "Target": n, "VolumeOptions": {"Labels": {STACK: "lemp"}}} for n in names]


def spec(listed):
    return ServiceSpec({"Name": "lemp_web", "TaskTemplate": {"ContainerSpec": {"Mounts": listed}}})


def test_volumes_of_a_template_are_removed_and_no_others(world, deployer):  # noqa: F811
    own = mounts(
        "cache-{{.Task.Slot}}", "lemp_{{ .Node.Hostname }}-logs", "{{.Service.Name}}", '{{index .Service.Labels "x"}}'
    )
    deployer(declared(Name="other", ContainerSpec={"Mounts": mounts("cache-{{.Task.Slot}}0", "cache-7")}))
    gone = {"cache-1": "lemp", "cache-2": "lemp", "lemp_d-logs": "lemp", "lemp_web": "lemp"}
    others = {"cache-3": "shop", "cache-4": None, "cache-x": "lemp", "lemp_e-logs": "lemp", "shop_web": None}
    others |= {"lemp_db_1": None, "lemp_db_2": "lemp_db"}  # A prefix does not show whose volume it is.
    own += mounts("lemp_db_{{.Task.Slot}}")
    used = {"cache-20": "lemp", "cache-7": "lemp"}
    world["d"].volumes = {
        name: {"Driver": "local", "Options": None, "Labels": {STACK: stack} if stack else None}
        for name, stack in {**gone, **others, **used}.items()
    }
    world["e"].online = False
    owned, hosts = volume_names.owned_by([spec(own)]), world.targets("d", "e")
    assert own_volumes.remove(Swarm(world.targets("a"), deployer.swarm.id, world), owned, (), hosts) == hosts[1:]
    assert world["d"].volumes.keys() == {**others, **used}.keys()


def nfs(name):
    return {"Type": "volume", "Source": name, "VolumeOptions": {"DriverConfig": {"Options": {"device": ":/db"}}}}


@pytest.mark.parametrize(
    ("one", "other", "shared"),
    [
        (*mounts("db", "db"), True),
        (*mounts("db", "logs"), False),
        (*mounts("db"), {**mounts("db")[0], "ReadOnly": True}, False),
        (nfs("blog_db"), nfs("site_db"), True),
        ({"Type": "bind", "Source": "/srv/db"}, {"Type": "bind", "Source": "/srv/db/"}, True),
        (*[{"Type": "bind", "Source": "/var/run/docker.sock"}] * 2, False),
    ],
)
def test_services_share_data_if_both_write_to_the_same_source(one, other, shared):
    assert shared_data.is_shared(spec([one]), spec([other])) is shared


@pytest.fixture
def stopping(deployer):  # noqa: F811
    """The node of a task whose service was removed; the managers list it until its container has stopped."""
    node = list(deployer.swarm.nodes.values())[-1]
    task = {"ID": "old", "ServiceID": "gone", "DesiredState": "remove", "Status": {"State": "running"}}
    node.tasks.append({**task, "Spec": spec(mounts("db")).template.raw})
    return node


def test_no_service_is_created_while_a_removed_one_writes_to_its_volume(deployer, stopping):  # noqa: F811
    with pytest.raises(SwarmError, match="lemp_web"):
        deployer(declared(ContainerSpec={"Mounts": mounts("db")}))
    assert deployer.swarm.services == {}
    stopping.tasks.clear()
    deployer(declared(ContainerSpec={"Mounts": mounts("db")}))


def test_a_service_does_not_wait_for_writers_of_other_volumes(world, stopping):
    start_time = world.now
    Writer(world.engine(world.target("a")), Deadline.after(60, world.clock)).wait_for_data(spec(mounts("logs")))
    assert world.now - start_time < 1
