"""The verdict on a member, which refresh and status share."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.local import local_swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.verdict import judge

SPEC = MemberSpec(Target("d", "10.0.0.4", "ansible", "ssh-ed25519 d"), "worker")
NODE = Node(
    {
        "ID": "n1",
        "Spec": {"Role": "worker", "Availability": "active", "Labels": {}},
        "Status": {"State": "ready", "Addr": "10.0.0.4"},
    }
)


@pytest.mark.parametrize(
    ("state", "node_id", "node", "listed", "recorded", "verdict"),
    [
        ("active", "n1", NODE, True, "n1", "ok"),
        ("active", "n2", None, True, "n1", "removed"),
        ("active", "n1", None, False, "n1", "leaderless"),
        # A joining engine has no node ID yet. A recorded member that is joining has lost its node.
        ("pending", "", None, True, "", "pending"),
        ("pending", "", NODE, True, "n1", "removed"),
        ("pending", "n1", None, True, "n1", "removed"),
        ("pending", "n1", None, False, "n1", "pending"),
        ("error", "", NODE, True, "n1", "error"),
        ("error", "", None, True, "n1", "removed"),
        ("inactive", "", NODE, True, "n1", "left"),
        ("locked", "", NODE, True, "n1", "locked"),
    ],
)
def test_the_verdict_combines_the_engine_state_and_the_node_list(
    state: str, node_id: str, node: dict[str, Any] | None, listed: bool, recorded: str, verdict: str
) -> None:
    own = local_swarm({"Swarm": {"LocalNodeState": state, "NodeID": node_id, "Error": "x" * (state == "error")}})
    found = judge(SPEC, "c1", own, node, listed=listed, cluster_on_disk=lambda _: "c1", recorded_id=recorded)
    assert found[0] == verdict and bool(found[1]) is (verdict != "ok")


def test_a_member_of_another_swarm_is_identified_by_its_certificate() -> None:
    own = local_swarm({"Swarm": {"LocalNodeState": "active", "NodeID": "n9"}})
    verdict, detail = judge(SPEC, "c1", own, None, listed=True, cluster_on_disk=lambda _: "c2", recorded_id="n1")
    assert verdict == "foreign" and "c2" in detail
