"""What the plan says about data whose services change their nodes, case by case."""

import pytest

from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, effects
from proxmox_swarm.swarm.data.homes import Home
from tests.unit.swarm.data.surveys import service, survey

DB, GLOBAL = service("db", "data"), service("db", "data", mode="global")
CACHE = service("db", "data", labels={"proxmox-swarm.volumes": "anywhere"})
LEFT, LOST, NEW = ("CHANGE", "left"), ("DATA", "starts"), ("NEW", "starts")


def on(places, spec=DB, owned=(), **more):
    stack = StackVolumes("s", False, dict.fromkeys(owned, "s"), [spec] if places else [])
    return Declaration({"s": stack}, {"db": places}, **more)


CASES = {
    "the same nodes": (on("ab"), on("ab"), {"full": "a"}, []),
    "another node": (on("a"), on("b"), {"full": "a"}, [LEFT, LOST]),
    "another node for a cache": (on("a", CACHE), on("b", CACHE), {"full": "a"}, [LEFT, NEW]),
    "only an outdated copy": (on("a"), on("b"), {"full": "ab"}, [("DATA", "left")]),
    "an outdated copy of a cache": (on("a", CACHE), on("b", CACHE), {"full": "ab"}, [LEFT]),
    "only the unused copy": (on("ab"), on("b"), {"full": "ab", "running": {"db": "a"}}, [("DATA", "left")]),
    "only the used copy": (on("ab"), on("b"), {"full": "ab", "running": {"db": "b"}}, []),
    "one current copy stays usable": (on("ab"), on("bc"), {"full": "abc"}, [LEFT]),
    "a silent node counts as declared": (on("a"), on("b"), {"silent": "a"}, [LEFT, LOST]),
    "its node is deleted": (on("a"), on("b", deleted="a"), {"full": "a"}, [LOST]),
    "its only node is drained": (on("a"), on("a", inactive="a"), {"full": "a"}, []),
    "one of its nodes is drained": (on("ab"), on("ab", inactive="a"), {"full": "a"}, [LEFT, LOST]),
    "a global service gets a node": (on("a", GLOBAL), on("ab", GLOBAL), {"full": "a"}, [NEW]),
    "new data": (on(""), on("b"), {}, [NEW]),
    "new use of one of two copies": (on(""), on("b"), {"full": "ab"}, []),
    "new use away from the home": (on(""), on("b"), {"homes": [Home("data", "a")], "silent": "a"}, [LOST]),
    "a stack that was down, on a silent node": (on("", owned=["data"]), on("b"), {"silent": "b"}, []),
    "another volume with content": (on("a", service("db", "old")), on("a"), {"full": "a"}, [("DATA", "is")]),
}


@pytest.mark.parametrize(("before", "after", "known", "expected"), CASES.values(), ids=CASES)
def test_the_effects_on_a_volume(before, after, known, expected):
    found = [effect for effect in effects(before, after, survey(**known)) if effect.name == "data"]
    assert [(effect.impact.name, effect.text.split()[0]) for effect in found] == expected
