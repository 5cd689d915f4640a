"""The impact of a change comes from effects and steps, never from a text."""

import pytest

from proxmox_swarm.common import effects
from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.fields import HIDDEN, Field
from proxmox_swarm.plan.read import read
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.state import Kind, State
from tests.unit.plan.support import create, preview_of, resource, update
from tests.unit.providers.props import member
from tests.unit.state.records import state_of

NODE = resource(
    Kind.MEMBER, "w1", node="w1", role="worker", availability="active", labels={"db": "true"}, address="10.0.0.1"
)
WEB = resource(Kind.SERVICE, "web", image="a", mode="replicated", env={"A": HIDDEN})
MACHINE = resource(Kind.VM, "w1", node="w1", vmId=100, disks=[{"size": 60, "datastoreId": "lvm"}])
TEXTS = ["LOST with its disk: volume a", "unreachable (x)", "x; drain, y", "engine 1 -> 2", "a\nw2: b", "Größe"]


def changes(steps, announced=(), resources=()):
    return read("prod", preview_of(steps, announced), state_of(*resources)).changes


@pytest.fixture
def plan_of_diffs(tmp_path, monkeypatch, capsys):
    """Return a function that plans a member's update from what its provider prints and records."""
    file = tmp_path / "effects"
    file.touch()
    monkeypatch.setenv(effects.VARIABLE, str(file))

    def plan(olds, *each_news):
        for news in each_news:
            MemberProvider().diff("app-2", olds, news)
        preview = {
            "steps": [update(resource(Kind.MEMBER, "app-2", node="app-2"))],
            "diagnostics": [{"severity": "info#err", "message": capsys.readouterr().err}],
            "effects": effects.records(file.read_text()),
        }
        return read("prod", preview, State()).changes

    return plan


@pytest.mark.parametrize("text", ["KLOSTERNEUBURG", *TEXTS])
def test_a_label_cannot_change_the_impact(plan_of_diffs, text):
    [change] = plan_of_diffs(member(), member(labels={"site": text}))
    assert change.impact is Impact.CHANGE


@pytest.mark.parametrize("impact", Impact)
def test_the_wording_of_an_effect_cannot_change_its_impact(impact):
    for text in TEXTS:
        [change] = changes([update(NODE)], [Effect("node", "w1", impact, text)])
        assert (change.impact, change.words) == (impact, text)


def test_a_message_without_an_effect_has_no_impact():
    printed = [{"severity": "info#err", "message": f"w1: {text}"} for text in TEXTS]
    printed.append({"severity": "warning", "message": "warning: volume a: deleted"})
    plan = read("prod", {"steps": [update(NODE)], "diagnostics": printed}, State())
    assert {change.impact for change in plan.changes} == {Impact.CHANGE}


@pytest.mark.parametrize("severity", ["warning", "info#err"])
def test_an_effect_is_not_repeated_as_a_warning(severity):
    lost = Effect("path", "/srv/my data", Impact.DATA, "deleted on w1")
    printed = [{"severity": severity, "message": f"warning: {lost}\n"}]
    plan = read("prod", {**preview_of([], [lost, lost]), "diagnostics": printed}, State())
    assert ([change.names for change in plan.changes], plan.warnings) == ([("/srv/my data",)], ())


def test_a_host_with_a_new_key_is_not_judged_by_its_old_key(plan_of_diffs):
    host = member(shared=True, ssh_port="22", proxmox=None, role="worker")
    olds = {**host, "verdict": "unreachable", "node_id": "n2"}
    # The refresh compares with the old inputs first.
    [change] = plan_of_diffs(olds, host, {**host, "host_key": "ssh-ed25519 other"})
    assert "joins as a new worker" in change.words and "refused" not in change.words


def test_a_takeover_replaces_the_creation_and_hides_secret_values():
    fields = (Field("env.A", "old", "new"), Field("image", "b", "a"))
    taken = Effect("service", "web", Impact.RESTART, "taken over", Topic.TAKEOVER, fields)
    [change] = changes([create(WEB)], [taken])
    assert (change.impact, change.fields) == (Impact.RESTART, (Field("env.A", HIDDEN, HIDDEN), fields[1]))
    [replaced] = changes([{**update(WEB), "op": "replace"}], [taken])
    assert replaced.impact is Impact.DOWN


def test_an_imported_vm_is_not_new_even_if_it_cannot_be_reached():
    imported = resource(Kind.MEMBER, "w1", node="w1", role="manager", adopted=True, proxmox={"vm_id": 100})
    found = changes([create(MACHINE), create(resource(Kind.CLUSTER, "managers")), create(imported)])
    assert [(change.impact, change.words[:10]) for change in found] == [(Impact.CHANGE, "taken over")] * 2


def test_the_reason_for_an_update_does_not_hide_a_restart():
    home = Effect("service", "web", Impact.CHANGE, "stays on w1", Topic.UPDATE)
    assert [change.words for change in changes([update(WEB, data=["a"])], [home])] == ["stays on w1"]
    assert [change.impact for change in changes([update(WEB, image="b")], [home])] == [Impact.RESTART, Impact.CHANGE]


@pytest.mark.parametrize(
    ("trigger", "inputs", "reason"),
    [
        ("image a generation 2", {}, "generation changes from 1 to 2"),
        ("image b generation 1", {}, "image changes from a to b"),
        ("image a generation 1 macSeed x", {}, "macSeed changes from none to x"),
        ("image a generation 1", {"vmId": 101}, "id changes from 100 to 101"),
        ("image a generation 1", {"disks": [{"datastoreId": "zfs"}]}, "datastore changes from lvm to zfs"),
        ("image a generation 1", {"initialization": {"userDataFileId": "b"}}, "its first-boot file is replaced"),
        ("image a generation 1", {}, "Pulumi was asked to replace it"),
    ],
)
def test_a_rebuild_has_a_reason(trigger, inputs, reason):
    step = update({**MACHINE, "replacementTrigger": "image a generation 1"}, **inputs)
    step["newState"]["replacementTrigger"] = trigger
    [change] = changes([{**step, "op": "replace"}])
    assert change.words == f"rebuilt because {reason}"


def test_a_deleted_vm_is_the_reason_for_its_rebuild():
    [change] = changes([create(MACHINE), update(NODE)])
    assert (change.impact, change.words) == (Impact.DOWN, "rebuilt because its VM no longer exists")


def test_a_vm_update_shows_its_values():
    [change] = changes([update(MACHINE, disks=[{"size": 50, "datastoreId": "lvm"}])])
    assert change.fields == (Field("boot", "60", "50"),)


@pytest.mark.parametrize(
    ("service", "is_down"),
    [
        ({"constraints": ["node.labels.db == true"]}, True),
        ({"constraints": ["node.labels.proxmox-swarm.node == w1"]}, True),
        ({"constraints": ["node.role != manager", "engine.labels.gpu == yes"]}, True),
        ({"constraints": ["node.ip == 10.0.0.1"]}, True),
        ({"homes": {"data": "w1"}}, True),
        ({"homes": {"data": "m1"}}, False),
        ({"homes": {"data": "w1"}, "replicas": 0}, False),
        ({"constraints": ["node.labels.db != false"]}, False),
    ],
)
def test_every_service_that_can_run_only_on_a_node_is_down_with_it(service, is_down):
    manager = resource(Kind.MEMBER, "m1", role="manager", availability="active")
    recorded = [NODE, manager, resource(Kind.SERVICE, "shop_db", **service)]
    [change] = changes([{**update(MACHINE), "op": "replace"}], resources=recorded)
    assert ("shop_db" in change.words) is is_down


@pytest.mark.parametrize(("more", "impact"), [({}, Impact.CHANGE), ({"image": "b"}, Impact.RESTART)])
def test_a_constraint_that_all_tasks_meet_restarts_nothing(more, impact):
    met = Effect("service", "web", Impact.CHANGE, "its tasks meet the new constraints", Topic.NO_RESTART)
    [change] = changes([update(WEB, constraints=["node.role == worker"], **more)], [met])
    assert change.impact is impact
