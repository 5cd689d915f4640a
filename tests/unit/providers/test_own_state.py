"""A state that the program cannot read is an error, never an empty state."""

from types import SimpleNamespace

import pulumi
import pytest

from proxmox_swarm.providers.workarounds import own_state


@pytest.mark.parametrize("response", [None, {}, {"name": "prod"}, {"outputs": "text"}])
def test_a_response_without_outputs_is_an_error(monkeypatch, response):
    monkeypatch.setattr(pulumi, "get_organization", lambda: "organization")
    monkeypatch.setattr(pulumi.runtime, "invoke", lambda *_: SimpleNamespace(value=response))
    with pytest.raises(pulumi.RunError):
        own_state.outputs_sync()
