"""The upgrade tests allow a node's name label and a service's home, and no other change to them."""

import pytest

from tests.upgrade.compare import unintended
from tests.upgrade.database import wrong_specs

LABELS = {"proxmox-swarm.node": "a", "proxmox-swarm.data.shop_data": "home"}
PLACEMENT = {"Constraints": ["node.labels.proxmox-swarm.data.shop_data==home"]}


def specs(labels, **template):
    return {"node": {"a": {"Labels": labels}}, "service": {"shop_db": {"TaskTemplate": template}}}


@pytest.mark.parametrize(
    "change",
    [
        'Member a inputs.name_label: null → "b"',
        'Service storage_db constraints[0]: "node.hostname == a" → "node.labels.proxmox-swarm.node == b"',
        'Service storage_db data: null → [{"key": "storage_data", "node": "docker-infra-2", "service": ""}]',
    ],
)
def test_another_node_is_reported(change):
    assert unintended([change]) == [change]


@pytest.mark.parametrize(
    ("after", "count"),
    [
        (specs(LABELS, Placement=PLACEMENT), 0),
        (specs(LABELS), 1),
        (specs({}, Placement=PLACEMENT), 2),
        (specs(LABELS, Placement=PLACEMENT, ForceUpdate=1), 1),
    ],
)
def test_live_specs_must_gain_exactly_the_name_and_the_home(after, count):
    assert len(wrong_specs(specs({}), after, {"shop_db": "a"})) == count
