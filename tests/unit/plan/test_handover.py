"""The plan where one object takes over from another. The program finds predecessors in the state before the refresh."""

import pytest

from proxmox_swarm.plan.handover import with_handovers
from proxmox_swarm.plan.model import Impact
from proxmox_swarm.plan.nodes import Step
from proxmox_swarm.plan.services import of_services
from proxmox_swarm.state import Kind

TAKES_SUBNET = Step(
    "create", Kind.NETWORK, "a_new", {}, {"predecessors": {"a_old": {"id": "1", "services": ["a_web"]}}}
)
TAKES_PORT = Step("create", Kind.SERVICE, "b_web", {}, {"predecessors": {"ports": {"a_web": ["80/tcp"]}}})


def planned(*steps):
    return {change.names[0]: change for change in with_handovers(of_services(steps), steps)}


def test_a_service_on_a_replaced_network_goes_down():
    update = Step("update", Kind.SERVICE, "a_web", {"networks": ["a_old"]}, {"networks": ["a_new"]})
    assert planned(update)["a_web"].impact is Impact.RESTART
    assert planned(TAKES_SUBNET, update)["a_web"].impact is Impact.DOWN


@pytest.mark.parametrize(
    ("successor", "kind", "name"),
    [(TAKES_SUBNET, Kind.SERVICE, "a_web"), (TAKES_PORT, Kind.SERVICE, "a_web"), (TAKES_SUBNET, Kind.NETWORK, "a_old")],
    ids=["service on the network", "service with the port", "network"],
)
def test_a_manually_removed_predecessor_is_planned_as_a_plain_create(successor, kind, name):
    create = Step("create", kind, name, {}, {"image": "nginx"})
    assert planned(successor, create)[name] == planned(create)[name]
