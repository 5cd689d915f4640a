"""The format of a state, not the version that wrote it, decides whether it can be read."""

import pytest

from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.version import FORMAT, NewerState


def record(kind, state_format):
    outputs = {"writtenBy": {"version": "9.1.0", "format": state_format}}
    return {"urn": f"urn:pulumi:prod::swarm::{kind}::prod", "type": kind, "outputs": outputs}


@pytest.mark.parametrize("kind", [Kind.SWARM_CLUSTER, Kind.STACK, Kind.SERVICE])
def test_commands_and_the_program_refuse_a_newer_format(kind):
    with pytest.raises(NewerState, match=r"9\.1\.0"):
        State.from_deployment({"resources": [record(kind, FORMAT + 1)]})
    newer = record(kind, FORMAT + 1.0)  # The engine passes numbers as floats.
    with pytest.raises(NewerState):
        State.from_invoke({"outputs": {newer["urn"]: newer}})


def test_a_newer_version_with_the_same_format_and_a_users_resource_are_accepted():
    resources = [record(Kind.SWARM_CLUSTER, FORMAT), record("blog:index:Post", FORMAT + 1)]
    assert len(State.from_deployment({"resources": resources}).resources) == 2
