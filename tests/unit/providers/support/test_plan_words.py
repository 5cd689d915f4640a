from __future__ import annotations

from typing import Any

import pytest
from pulumi.output import Unknown

from proxmox_swarm.providers.support import plan_words
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.quorum.majority import Quorum
from proxmox_swarm.swarm.status import node_list
from tests import golden
from tests.unit.providers.props import MANAGERS, manager, member, settings


def found(**changes: Any) -> dict[str, Any]:
    """A member's outputs as a refresh left them: what was found, beside what is declared."""
    declared = {"role": "manager", "availability": "active", "labels": {"zone": "a"}}
    return {**member(), "node_id": "n2", "engine_id": "e2", "detail": "", "declared": declared, **changes}


def describe(*args: Any) -> str:
    return "; ".join(effect.text for effect in plan_words.member_effects(*args))


WORDS = [
    ("label", found(), member(labels={"zone": "b", "disk": "ssd"}), ["disk=ssd, zone=b"]),
    ("label gone", found(), member(labels={}), ["zone"]),
    ("promotion", found(role="worker"), member(), ["promote"]),
    ("demotion", found(), member(role="worker"), ["demote"]),
    ("drain", found(), member(availability="drain"), ["drain"]),
    ("back to work", found(availability="drain"), member(), ["activate"]),
    (
        "power cycle",
        found(),
        member(hardware={**member()["hardware"], "cpu": 8.0}),
        ["drain", "CPUs", "activate", str(Quorum(3, 2))],
    ),
    (
        "another CPU type, which older states do not have",
        found(role="worker"),
        member(role="worker", hardware={**member()["hardware"], "cpu_type": "host"}),
        ["drain", "CPU", "activate"],
    ),
    (
        "power cycle of a worker, for all there is",
        found(role="worker"),
        member(
            role="worker",
            hardware={"cpu": 8.0, "memory": 4.0, "boot": 40.0, "gateways": ["10.0.4.253", ""], "mtus": [9000.0, 0.0]},
        ),
        ["drain", "CPUs", "memory", "boot", "gateway", "MTU", "activate"],
    ),
    (
        "another gateway",
        found(role="worker"),
        member(role="worker", hardware={**member()["hardware"], "gateways": ["10.0.4.253", ""]}),
        ["drain", "gateway", "activate"],
    ),
    (
        "rebuilding",
        found(),
        member(machine=Unknown()),
        ["drain", "demote", "leave", "manager", str(Quorum(3, 2))],
    ),
    (
        "a worker's rebuilding",
        found(role="worker"),
        member(role="worker", machine="4999"),
        ["drain", "leave", "worker"],
    ),
    (
        "left",
        found(verdict="left", detail="its engine is in no swarm"),
        member(),
        ["left", "its engine is in no swarm"],
    ),
    (
        "drift is restored, not told twice",
        found(verdict="drifted", detail="availability pause, declared active", availability="pause"),
        member(),
        ["drifted", "availability pause, declared active"],
    ),
    (
        "drift and a change",
        found(verdict="drifted", detail="labels {}, declared {'zone': 'a'}", labels={}),
        member(labels={"zone": "b"}),
        ["drifted", "labels {}, declared {'zone': 'a'}", "zone=b"],
    ),
]


@pytest.mark.parametrize(("olds", "news", "names"), [w[1:] for w in WORDS], ids=[w[0] for w in WORDS])
def test_a_change_in_words(olds: dict[str, Any], news: dict[str, Any], names: list[str]) -> None:
    golden.check(describe(olds, news), *names)


def test_no_change_has_no_words() -> None:
    assert describe(found(), member()) == ""


CYCLE = {"hardware": {"cpu": 8.0, "memory": 8.0}}
REBUILD = {"machine": Unknown()}
FIVE = [*MANAGERS, manager(4), manager(5)]


@pytest.mark.parametrize(
    ("change", "away", "margin"),
    [
        (CYCLE, ["app-3"], Quorum(3, 1)),
        (REBUILD, ["app-3"], Quorum(3, 1)),
        (CYCLE, ["app-2"], Quorum(3, 2)),
        (CYCLE, ["elsewhere"], Quorum(3, 2)),
        ({**CYCLE, "managers": FIVE}, ["app-5"], Quorum(5, 3)),
        (
            {**REBUILD, "managers": FIVE},
            ["app-4", "app-5"],
            Quorum(5, 2),
        ),
    ],
)
def test_the_margin_counts_managers_that_are_away(change: dict[str, Any], away: list[str], margin: Quorum) -> None:
    blocking = away if margin.reachable <= margin.managers // 2 else []
    words = describe(found(), member(**change), away)
    golden.check(words, str(margin), *blocking, without=set(away) - set(blocking))


def test_what_a_refresh_found_away_is_told_at_every_manager_before_its_own_turn(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_settings, "observe", lambda *_: {"task_history": 5, "labels": {}})
    monkeypatch.setattr(node_list, "unreachable_managers", lambda *_: ["app-3"])
    provider = ClusterSettingsProvider()
    inputs = provider.read("settings", settings()).inputs or {}
    assert not provider.diff("settings", inputs, settings()).changes
    assert not provider.check(inputs, settings()).failures
    MemberProvider().diff("app-2", found(), member(**CYCLE))
    third = {**manager(3), "verdict": "not_ready", "detail": "the leader does not reach this manager"}
    MemberProvider().diff("app-3", found(**third), member(**manager(3)))
    MemberProvider().diff("app-2", found(), member(**CYCLE))
    before, _, after = capsys.readouterr().err.splitlines()
    assert after.endswith(str(Quorum(3, 2)))
    golden.check(before, "app-3")

    monkeypatch.setattr(node_list, "unreachable_managers", lambda *_: [])
    assert "away" not in (provider.read("settings", inputs).inputs or {})


def test_each_verdict_has_its_words() -> None:
    from typing import get_args

    from proxmox_swarm.swarm.membership.member import Verdict

    assert set(plan_words.VERDICTS) == set(get_args(Verdict)) - {"ok"}


def test_preview_is_told_under_the_nodes_name(capsys: pytest.CaptureFixture[str]) -> None:
    MemberProvider().diff("app-2", found(verdict="left", detail="gone"), member())
    golden.check(capsys.readouterr().err, "app-2", "left", "gone")
    MemberProvider().diff("app-2", found(), member(managers=[*MANAGERS]))
    assert capsys.readouterr().err == ""
