"""A survey with given answers, for tables of decisions. The nodes are a, b and c, and the data's key is `data`."""

from types import SimpleNamespace

from proxmox_swarm.swarm.data.data_survey import PlacedTask, Survey
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Place
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services.service_spec import spec_of
from tests.unit.swarm.services.test_homing import fields


def service(name, *sources, **more):
    return ServiceSpec(spec_of(fields(name, *sources, **more)))


def survey(*, key="data", live=(), homes=(), full="", empty="", silent="", running=None, ran=None):
    """``full`` and ``empty`` are the nodes that have the data. ``running`` and ``ran`` give each service's node."""
    tasks = [
        PlacedTask(name, node, frozenset({key}), current, SimpleNamespace(state="running"))
        for current, placed in ((True, running), (False, ran))
        for name, node in (placed or {}).items()
    ]
    nodes = {name: Node({"Spec": {"Availability": "active"}, "Status": {"State": "ready"}}) for name in "abc"}
    found = Survey({spec.name: spec for spec in live}, tasks, nodes, list(homes))

    def locate(mount, on=None):
        has, has_empty = (full, empty) if mount.key == key else ("", "")
        return {
            node: Location(Place.BOOT_DISK, "/x", exists=node in has + has_empty, empty=node not in has)
            for node in nodes
            if node not in silent and (on is None or node in on)
        }

    found.locate = locate
    return found
