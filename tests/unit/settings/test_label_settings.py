"""Label rules, and the labels that limit a node's role."""

from __future__ import annotations

import pytest

from tests.unit.settings.test_existing_hosts import host, only_hosts, refused


def test_rules_are_merged_like_labels_and_an_explicit_label_overrides_a_rule():
    rules = {"A": {"fact": "cpus"}, "B": {"fact": "cpus"}, "C": {"fact": "cpus"}}
    ida = host("ida.lan", labels={"C": "8"}, labelRules={"B": {"fact": "memory", "atLeast": "512M"}})
    settings = only_hosts(pools={"default": {"labelRules": rules}}, nodes={"ida": ida})
    assert settings.nodes["anton"].rules_in_force == rules
    assert settings.nodes["ida"].rules_in_force == {"A": {"fact": "cpus"}, "B": {"fact": "memory", "at_least": 0.5}}


@pytest.mark.parametrize(
    ("rule", "wrong"),
    [
        ({"fact": "colour"}, "fact"),
        ({"path": "/srv"}, "fact"),
        ({"fact": "data"}, "path"),
        ({"fact": "data", "path": "srv"}, "path"),
        ({"fact": "data", "path": "/srv\0"}, "path"),
        ({"fact": "cpus", "path": "/srv"}, "path"),
        ({"fact": "memory"}, "atLeast"),
        ({"fact": "memory", "atLeast": 4096}, "atLeast"),
        ({"fact": "cpus", "atLeast": 0}, "atLeast"),
        ({"fact": "architecture", "atLeast": 1}, "atLeast"),
        ({"fact": "cpus", "vendor": "amd"}, "vendor"),
    ],
)
def test_an_invalid_rule_is_reported_once_at_its_declaration(rule, wrong):
    nodes = {"ida": host("ida.lan", labelRules={"OWN": {"fact": "cpus"}})}
    pools = {"default": {"labelRules": {"X": rule}}}
    assert refused(pools=pools, nodes=nodes) == [("pools", "default", "labelRules", "X", wrong)]


def test_a_manager_with_can_become_manager_false_is_refused():
    pools = {"default": {"labels": {"CAN_BECOME_MANAGER": "false"}}}
    anton = host("anton.lan", role="manager", labels={"zone": "a"})
    assert refused(pools=pools, nodes={"anton": anton}) == [("pools", "default", "labels", "CAN_BECOME_MANAGER")]
    anton["labels"] = {"CAN_BECOME_MANAGER": "true", "CAN_BECOME_LEADER": "false"}
    assert len(only_hosts(pools=pools, nodes={"anton": anton, "ida": host("ida.lan")}).managers) == 1


@pytest.mark.parametrize("label", ["CAN_BECOME_MANAGER", "CAN_BECOME_LEADER"])
def test_role_labels_are_written_as_true_or_false(label):
    for value in ("False", "no", "", False):
        assert refused(nodes={"ida": host("ida.lan", labels={label: value})}) == [("nodes", "ida", "labels", label)]
    ruled = host("ida.lan", labelRules={label: {"fact": "cpus", "atLeast": 4}})
    assert refused(nodes={"ida": ruled}) == [("nodes", "ida", "labelRules", label)]
