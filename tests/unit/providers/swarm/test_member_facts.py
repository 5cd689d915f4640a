"""A member with label rules, from its first `up` to later runs of the program."""

from __future__ import annotations

from dataclasses import replace

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.components.planning import fact_labels
from proxmox_swarm.host import label_facts
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberState
from tests.unit.providers.props import member
from tests.unit.settings.test_existing_hosts import host, only_hosts
from tests.unit.state.records import record, state_of

PROVIDER = MemberProvider()
RULES = {"CPUS": {"fact": "cpus"}, "DB": {"fact": "data", "path": "/db"}}
NAME = member()["node"]


class LabeledMember:
    """One host, and the labels that the swarm has for it."""

    def __init__(self):
        self.facts = label_facts.Facts("x86_64", 4, 8 << 30, [], {"/db": True})
        self.reads, self.spec, self.warnings = 0, None, []

    def read(self, target, rules, timeout):
        self.reads += 1
        if self.facts is None:
            raise Unreachable("connecting", target=str(target), cause="no route")
        return self.facts

    def reconcile(self, swarm, spec, *last, **timeouts):
        self.spec = spec
        return MemberState("ok", "", "n2", spec.role, spec.availability, dict(spec.labels))

    def inputs(self, olds=None, rules=RULES, skipped=()):
        """Return the inputs that the program passes to the member."""
        settings = only_hosts(nodes={NAME: host("ida.lan", labelRules=rules)})
        state = state_of(*([record(Kind.MEMBER, NAME, olds)] if olds else []))
        found = fact_labels.find(settings, state, skipped).get(NAME, {})
        return member(labels={**found, "zone": "a"}, label_rules=rules or None, proxmox=None)


@pytest.fixture
def node(monkeypatch):
    node = LabeledMember()
    monkeypatch.setattr(label_facts, "read", node.read)
    monkeypatch.setattr(lifecycle, "reconcile", node.reconcile)
    monkeypatch.setattr(fact_labels.pulumi.log, "warn", node.warnings.append)
    monkeypatch.setattr(fact_labels.pulumi.runtime, "is_dry_run", lambda: False)
    return node


@pytest.fixture
def joined(node):
    return PROVIDER.create(node.inputs()).outs


def changes(olds, news):
    return PROVIDER.diff(NAME, olds, news).changes


def test_a_new_node_joins_with_its_labels_and_the_next_run_is_empty(node, joined):
    assert node.spec.labels == {"CPUS": "4", "DB": "true", "zone": "a"}
    assert not changes(joined, node.inputs(joined))


def test_a_new_node_does_not_join_if_its_facts_cannot_be_read(node):
    node.facts = None
    with pytest.raises(Unreachable):
        PROVIDER.create(node.inputs())
    assert node.spec is None


def test_a_changed_fact_is_a_change_of_a_label(node, joined, capsys):
    node.facts = replace(node.facts, data={"/db": False})
    news = node.inputs(joined)
    assert changes(joined, news) and "DB=false" in capsys.readouterr().err
    node.facts = replace(node.facts, cpus=8)  # the same run resizes the machine
    outputs = PROVIDER.update(NAME, joined, news).outs
    assert node.spec.labels == {"CPUS": "8", "DB": "false", "zone": "a"}
    assert not changes(outputs, node.inputs(outputs))


def test_a_removed_rule_removes_its_label(node, joined):
    PROVIDER.update(NAME, joined, node.inputs(joined, {"DB": RULES["DB"]}))
    assert (set(node.spec.labels), node.spec.undeclared) == ({"DB", "zone"}, ("CPUS",))


@pytest.mark.parametrize("hung", [False, True], ids=["no answer or no key", "a hung mount"])
def test_unreadable_facts_keep_their_labels_with_a_warning(node, joined, hung):
    node.facts = replace(node.facts, data={"/db": "no answer"}) if hung else None
    assert not changes(joined, node.inputs(joined))
    assert [warning.partition(":")[0] for warning in node.warnings] == [NAME]
    assert changes(joined, node.inputs(joined, {**RULES, "NEW": {"fact": "cpus"}}))


def test_facts_are_not_read_from_a_skipped_or_unreachable_node(node, joined):
    node.reads = 0
    assert node.inputs(joined, skipped={NAME})["labels"] == joined["labels"]
    assert node.inputs({**joined, "verdict": "unreachable"})["labels"] == joined["labels"]
    assert node.reads == 0


def test_a_preview_without_credentials_reads_no_facts_and_shows_no_change(node, joined, monkeypatch):
    monkeypatch.setattr(fact_labels.pulumi.runtime, "is_dry_run", lambda: True)
    monkeypatch.setattr(fact_labels, "has_credentials", lambda _: False)
    node.reads = 0
    assert not changes(joined, node.inputs(joined))
    assert (node.reads, node.warnings) == (0, [])


def test_a_program_that_reads_no_facts_shows_no_change(node, joined):
    assert not changes(joined, node.inputs())


def test_no_facts_are_read_without_rules(node):
    outputs = PROVIDER.create(node.inputs(rules={})).outs
    PROVIDER.update(NAME, outputs, {**node.inputs(outputs, {}), "availability": "pause"})
    assert node.reads == 0 and "description" not in outputs
