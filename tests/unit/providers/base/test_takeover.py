"""How providers and the plan handle objects in a live swarm that are not in the state."""

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.common import effects
from proxmox_swarm.common.effects import Impact
from proxmox_swarm.common.fields import Field
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.plan import pinned
from proxmox_swarm.providers.base import live_swarm
from proxmox_swarm.providers.swarm import member as member_module
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.cluster import quick_look
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects import networks
from proxmox_swarm.swarm.objects.network_spec import network_fields
from tests.unit.providers.props import MANAGERS, member
from tests.unit.state.records import record, state_of
from tests.unit.swarm.fake.world import World


@pytest.fixture
def swarm(monkeypatch):
    world = World(["app-1", "app-2"])
    swarm = Swarm(world.targets("app-1"), world.build(["app-1"], ["app-2"]).id, world)
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", "unused")
    monkeypatch.setattr(live_swarm, "has_key", has_key)
    monkeypatch.setattr(quick_look, "find", lambda *_: swarm)
    return swarm


@pytest.fixture
def announced(tmp_path, monkeypatch):
    file = tmp_path / "effects"
    file.touch()
    monkeypatch.setenv(effects.VARIABLE, str(file))
    return lambda: effects.recorded(file.read_text())


def label_worker(swarm, **labels):
    engine = swarm.manager(swarm.deadline(1)).engine
    node_id = next(node.id for node in engine.nodes() if node.role == "worker")
    nodes.edit(engine, node_id, lambda node: node.changed(labels=labels), swarm.deadline(1))
    return engine, node_id


def test_a_member_is_compared_with_its_node_before_the_swarm_has_an_id(swarm, announced):
    ClusterProvider().check({}, {"managers": [{**MANAGERS[0], "ssh_port": "22"}]})
    MemberProvider().check({}, member(cluster_id=UNKNOWN, address=swarm.access.target("app-2").address))
    swarm_effect, node_effect = announced()
    assert swarm_effect.kind == "swarm"
    assert node_effect.fields == (Field("labels.zone", None, "a"), Field("role", "worker", "manager"))


def test_vms_are_not_contacted_without_credentials(swarm, announced, monkeypatch):
    for variable in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"):
        monkeypatch.delenv(variable, raising=False)
    ClusterProvider().check({}, {"managers": MANAGERS})
    assert announced() == []


@pytest.mark.parametrize(
    ("attachable", "replaced", "impacts"),
    [(False, False, [Impact.CHANGE]), (True, False, [Impact.DOWN]), (True, True, [])],
)
def test_a_live_network_is_taken_over_unless_it_is_in_the_state(swarm, announced, attachable, replaced, impacts):
    networks.make(swarm, "front", network_fields({"attachable": False}))
    news = {
        "network_name": "front",
        "managers": MANAGERS,
        "cluster_id": "c1",
        **network_fields({"attachable": attachable}),
    }
    if replaced:
        NetworkProvider().diff("front", {**news, "attachable": False}, news)
    NetworkProvider().check({}, news)
    assert [effect.impact for effect in announced()] == impacts


def test_a_swarm_that_does_not_respond_is_tried_once(swarm, monkeypatch, capsys):
    attempts = []
    monkeypatch.setattr(quick_look, "find", lambda *args: attempts.append(args))
    for name in "ab":
        assert not MemberProvider().check({}, member(node=name)).failures
    assert len(attempts) == capsys.readouterr().err.count("warning: ") == 1


def test_the_name_label_is_set_while_the_worker_is_down_and_keeps_manual_labels(swarm, monkeypatch):
    engine, node_id = label_worker(swarm, manual="yes")
    swarm.access.stop_engine(swarm.access.target("app-2"))
    monkeypatch.setattr(member_module, "swarm_of", lambda _: swarm)
    olds, news = member(role="worker", node_id=node_id), member(role="worker", name_label="app-2")
    assert MemberProvider().diff("app-2", olds, news).changes
    outputs = MemberProvider().update("app-2", olds, news).outs
    assert engine.node(node_id).labels == {"manual": "yes", nodes.NAME_LABEL: "app-2"}
    assert not MemberProvider().diff("app-2", outputs, news).changes


def test_a_service_of_another_project_is_pinned_by_a_manual_label(swarm):
    engine, node_id = label_worker(swarm, db="true")
    template = {"ContainerSpec": {"Image": "a"}, "Placement": {"Constraints": ["node.labels.db == true"]}}
    engine.make("services", {"Name": "db", "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": template})
    state = state_of(
        record(Kind.MEMBER, "m1", member(node="m1")),
        record(Kind.MEMBER, "w1", member(node="w1", role="worker", node_id=node_id)),
    )
    assert pinned.in_swarm(state).pinned == {"w1": ["db"]}
