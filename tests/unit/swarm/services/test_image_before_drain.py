"""A drain is refused only if it is certain that no other node can get an image."""

from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError
from proxmox_swarm.swarm.services import image_check


@pytest.mark.parametrize(
    ("status", "cached", "refused"), [(404, False, True), (404, True, False), (401, False, False), (500, False, False)]
)
def test_only_an_image_that_is_missing_everywhere_refuses_the_drain(monkeypatch, status, cached, refused):
    monkeypatch.setattr(image_check, "is_schedulable", lambda *_: True)
    engine, node = Mock(has_image=lambda _: cached), Mock(id="a")
    engine.distribution.side_effect = EngineError(status, "the answer", target="a", action="GET")
    service = Mock(spec=["spec"])
    service.spec = Mock(mode="replicated", image="shop:1@sha256:0")
    snapshot = Mock(services=[service], nodes=[node, Mock(id="b")], serving=lambda _: [Mock(node_id="a")])
    with pytest.raises(SwarmError, match="shop:1") if refused else nullcontext():
        image_check.require_movable(Mock(access=Mock(engine=lambda _: engine)), engine, snapshot, node, Mock())
