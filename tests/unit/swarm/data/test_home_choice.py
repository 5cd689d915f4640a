"""Which copy of its data a service gets, case by case."""

import pytest

from proxmox_swarm.swarm.data import home_choice, homes
from proxmox_swarm.swarm.data.homes import Home
from tests.unit.swarm.data.surveys import service, survey

DB, ON_B = service("db", "data"), Home("data", "b")
HELD, OTHER = homes.with_constraints(DB, [ON_B]), homes.with_constraints(service("other", "data"), [ON_B])
SCALED = service("db", "data", replicas=2)
ON_C, CONFLICT = Home("data", "c"), "conflict"
STRAY = {"homes": [ON_B], "running": {"db": "c"}, "full": "bc", "live": [DB]}

CASES = {
    "the copy in use": ({"running": {"db": "c"}, "full": "bc"}, ON_C),
    "the copy that it used last": ({"ran": {"other": "b", "db": "c"}, "full": "bc"}, ON_C),
    "the copy that another service used last": ({"ran": {"other": "c"}, "full": "bc"}, ON_C),
    "not a node whose copy was deleted": ({"ran": {"db": "b"}, "full": "c"}, ON_C),
    "a silent node on which it ran": ({"ran": {"db": "c"}, "full": "b", "silent": "c"}, ON_C),
    "the only copy with content": ({"full": "c", "empty": "ab"}, ON_C),
    "several copies without a task": ({"full": "bc"}, CONFLICT),
    "several copies and a proposal": ({"full": "bc", "proposed": [ON_C]}, ON_C),
    "several copies, one of them allowed": ({"full": "bc", "allowed": "ac"}, ON_C),
    "a task on an unmanaged node": ({"running": {"db": ""}}, None),
    "the recorded home": ({"homes": [ON_B], "full": "bc", "ran": {"db": "c"}}, ON_B),
    "a task away from the home that holds it": ({**STRAY, "live": [HELD, OTHER]}, ON_B),
    "a stray returns to its data": (STRAY, ON_B),
    "a stray whose home is empty": ({**STRAY, "full": "c"}, ON_C),
    "a stray that may not return": ({**STRAY, "allowed": "c"}, ON_C),
    "a stray that had several replicas": ({**STRAY, "live": [SCALED]}, ON_C),
    "a stray beside another user of the home": ({**STRAY, "live": [DB, OTHER]}, Home("data", "c", "db")),
    "a stray that only reads": ({**STRAY, "spec": service("db", "data:ro")}, None),
    "a home that it may not use": ({"homes": [ON_B], "live": [HELD], "full": "b", "allowed": "c"}, CONFLICT),
    "an empty home that it may not use": ({"homes": [ON_B], "live": [HELD], "empty": "b", "allowed": "c"}, ON_C),
    "a silent home that it may not use": ({"homes": [ON_B], "live": [HELD], "silent": "b", "allowed": "c"}, CONFLICT),
    "a new service, pinned apart": (
        {"homes": [ON_B], "live": [OTHER], "full": "b", "allowed": "c"},
        Home("data", "c", "db"),
    ),
    "a new service, away from unused data": ({"homes": [ON_B], "full": "b", "allowed": "c"}, CONFLICT),
    "a move in progress": (
        {"homes": [moving := Home("data", "b", moving_to="c")], "full": "b", "allowed": "c"},
        moving,
    ),
}


def decide(spec=DB, allowed="abc", proposed=(), **known):
    found = survey(**known)
    return home_choice.Choice([spec], {"db": allowed}, found.nodes, found, proposed).decide()


@pytest.fixture(autouse=True)
def every_node_has_room(monkeypatch):
    monkeypatch.setattr(home_choice.placement, "room", lambda *_: 1)


@pytest.mark.parametrize(("known", "expected"), CASES.values(), ids=CASES)
def test_the_home_of_a_volume(known, expected):
    choice = decide(**known)
    assert (CONFLICT if choice.conflicts else next(iter(choice.held["db"]), None)) == expected


def test_a_folder_on_several_nodes_is_no_conflict():
    choice = decide(service("db", "/srv"), key="/srv", full="bc")
    assert not choice.conflicts and choice.held["db"][0].node in "bc"
