"""Constraints and volume names use a node's host name, which can differ from an existing host's settings key."""

import re
from dataclasses import replace

from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.compose.capacity.constraints import accept_host_names, explain_no_match, likely_nodes, matching_nodes
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, effects
from proxmox_swarm.plan.pinned import in_state
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests.unit.settings.test_existing_hosts import host, only_hosts
from tests.unit.state.records import record, state_of

SETTINGS = only_hosts(nodes={"berta": host("192.168.1.11"), "ida": host("192.168.1.12")})
JOINED = {"anton": "anton", "berta": "raspberrypi", "ida": "raspberrypi"}


def matching(constraint, hostnames):
    spec = ServiceSpec({}).with_constraints([constraint])
    return [node.name for node in matching_nodes(spec, declared_nodes(SETTINGS, hostnames))]


def test_a_constraint_matches_the_host_name_and_not_the_key():
    assert matching("node.hostname == raspberrypi", JOINED) == ["berta", "ida"]
    assert matching("node.hostname != raspberrypi", JOINED) == ["anton"]
    assert matching("node.hostname == ida", JOINED) == []
    why = explain_no_match([Constraint.parse("node.hostname == ida")], declared_nodes(SETTINGS, JOINED))
    assert "raspberrypi" in why and "node.labels" in why


def test_a_host_that_has_not_joined_may_have_any_name_that_no_other_node_has():
    assert matching("node.hostname == raspberrypi", {"anton": "anton"}) == ["berta", "ida"]
    assert matching("node.hostname == anton", {"anton": "anton"}) == ["anton"]
    assert matching("node.hostname == ida", {}) == ["ida"]


def test_the_name_label_selects_a_node_and_no_other_computer_is_suggested():
    assert matching("node.labels.proxmox-swarm.node == ida", JOINED) == ["ida"]
    assert "Did you mean" not in explain_no_match(
        [Constraint.parse("node.hostname == ida")], declared_nodes(SETTINGS, {**JOINED, "berta": "ida2"})
    )


def test_a_host_name_in_place_of_a_node_name_keeps_working():
    constraints = [f"node.labels.proxmox-swarm.node == {name}" for name in ("raspberrypi", "anton")]
    accept_host_names({"TaskTemplate": {"Placement": {"Constraints": constraints}}}, declared_nodes(SETTINGS, JOINED))
    assert constraints == ["node.hostname == raspberrypi", "node.labels.proxmox-swarm.node == anton"]


def test_the_plan_finds_the_services_that_are_pinned_to_a_host():
    state = state_of(
        record(Kind.MEMBER, "ida", {"imported_as": "RaspberryPi"}),
        record(Kind.MEMBER, "otto"),
        record(Kind.SERVICE, "camera", {"constraints": ["node.hostname == raspberrypi"]}),
    )
    assert in_state(state).pinned == {"ida": ["camera"]}


def volume_notices(before, after, deleted=()):
    """Return the volume effects when a service's required label moves from host ``before`` to host ``after``."""
    spec = {
        "Name": "shop_db",
        "TaskTemplate": {
            "ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "shop_data", "Target": "/data"}]},
            "Placement": {"Constraints": ["node.labels.disk == ssd"]},
        },
    }

    def declared(labelled):
        nodes = [replace(n, labels={"disk": "ssd"}) if n.name == labelled else n for n in declared_nodes(SETTINGS)]
        return Declaration(
            {"shop": StackVolumes("shop", False, {}, [ServiceSpec(spec)])} if labelled else {},
            {"shop_db": [node.name for node in likely_nodes(ServiceSpec(spec), nodes)]},
        )

    found = effects(declared(before), replace(declared(after), deleted=deleted), Survey())
    return [(e.text.split()[0], re.findall(r"anton|berta|ida", e.text), e.impact.name) for e in found]


def test_a_new_volume_starts_only_on_the_host_that_has_the_label():
    assert volume_notices(None, "ida") == [("starts", ["ida"], "NEW")]


def test_nothing_is_left_behind_on_a_deleted_machine():
    assert [outcome for outcome, *_ in volume_notices("ida", "berta", deleted=["ida"])] == ["starts"]


def test_a_label_that_moves_to_another_host_leaves_the_data_behind():
    assert volume_notices("ida", "berta") == [("left", ["ida"], "CHANGE"), ("starts", ["berta", "ida"], "DATA")]
