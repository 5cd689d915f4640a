from __future__ import annotations

from typing import Any

import pytest
from pulumi.output import Unknown

from proxmox_swarm.providers.swarm import member_effects
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.quorum.majority import Quorum
from proxmox_swarm.swarm.status import node_list
from tests import golden
from tests.unit.providers.props import MANAGERS, manager, member, settings


def refreshed(**changes: Any) -> dict[str, Any]:
    """A member's outputs after a refresh, with the observed and the declared values."""
    declared = {"role": "manager", "availability": "active", "labels": {"zone": "a"}}
    return {**member(), "node_id": "n2", "engine_id": "e2", "detail": "", "declared": declared, **changes}


def describe(*args: Any) -> str:
    return "; ".join(effect.text for effect in member_effects.member_effects(*args))


CASES = [
    ("label", refreshed(), member(labels={"zone": "b", "disk": "ssd"}), ["disk=ssd, zone=b"]),
    ("label gone", refreshed(), member(labels={}), ["zone"]),
    ("promotion", refreshed(role="worker"), member(), ["promote"]),
    ("demotion", refreshed(), member(role="worker"), ["demote"]),
    ("drain", refreshed(), member(availability="drain"), ["drain"]),
    ("reactivation", refreshed(availability="drain"), member(), ["activate"]),
    (
        "power cycle",
        refreshed(),
        member(hardware={**member()["hardware"], "cpu": 8.0}),
        ["drain", "CPUs", "activate", str(Quorum(3, 2))],
    ),
    (
        "another CPU type, which older states do not have",
        refreshed(role="worker"),
        member(role="worker", hardware={**member()["hardware"], "cpu_type": "host"}),
        ["drain", "CPU", "activate"],
    ),
    (
        "power cycle of a worker, with every reason",
        refreshed(role="worker"),
        member(
            role="worker",
            hardware={"cpu": 8.0, "memory": 4.0, "boot": 40.0, "gateways": ["10.0.4.253", ""], "mtus": [9000.0, 0.0]},
        ),
        ["drain", "CPUs", "memory", "boot", "gateway", "MTU", "activate"],
    ),
    (
        "another gateway",
        refreshed(role="worker"),
        member(role="worker", hardware={**member()["hardware"], "gateways": ["10.0.4.253", ""]}),
        ["drain", "gateway", "activate"],
    ),
    (
        "rebuilding",
        refreshed(),
        member(machine=Unknown()),
        ["drain", "demote", "leave", "manager", str(Quorum(3, 2))],
    ),
    (
        "worker rebuild",
        refreshed(role="worker"),
        member(role="worker", machine="4999"),
        ["drain", "leave", "worker"],
    ),
    (
        "left",
        refreshed(verdict="left", detail="its engine is in no swarm"),
        member(),
        ["left", "its engine is in no swarm"],
    ),
    (
        "drift is restored and reported once",
        refreshed(verdict="drifted", detail="availability pause, declared active", availability="pause"),
        member(),
        ["drifted", "availability pause, declared active"],
    ),
    (
        "drift and a change",
        refreshed(verdict="drifted", detail="labels {}, declared {'zone': 'a'}", labels={}),
        member(labels={"zone": "b"}),
        ["drifted", "labels {}, declared {'zone': 'a'}", "zone=b"],
    ),
]


@pytest.mark.parametrize(("olds", "news", "names"), [w[1:] for w in CASES], ids=[w[0] for w in CASES])
def test_each_member_change_has_a_description(olds: dict[str, Any], news: dict[str, Any], names: list[str]) -> None:
    golden.check(describe(olds, news), *names)


def test_an_unchanged_member_has_no_description() -> None:
    assert describe(refreshed(), member()) == ""


POWER_CYCLE = {"hardware": {"cpu": 8.0, "memory": 8.0}}
REBUILD = {"machine": Unknown()}
FIVE_MANAGERS = [*MANAGERS, manager(4), manager(5)]


@pytest.mark.parametrize(
    ("change", "offline", "margin"),
    [
        (POWER_CYCLE, ["app-3"], Quorum(3, 1)),
        (REBUILD, ["app-3"], Quorum(3, 1)),
        (POWER_CYCLE, ["app-2"], Quorum(3, 2)),
        (POWER_CYCLE, ["elsewhere"], Quorum(3, 2)),
        ({**POWER_CYCLE, "managers": FIVE_MANAGERS}, ["app-5"], Quorum(5, 3)),
        (
            {**REBUILD, "managers": FIVE_MANAGERS},
            ["app-4", "app-5"],
            Quorum(5, 2),
        ),
    ],
)
def test_the_quorum_margin_counts_offline_managers(change: dict[str, Any], offline: list[str], margin: Quorum) -> None:
    blocking = offline if margin.reachable <= margin.managers // 2 else []
    description = describe(refreshed(), member(**change), offline)
    golden.check(description, str(margin), *blocking, without=set(offline) - set(blocking))


def test_a_preview_counts_a_manager_as_offline_until_its_own_repair(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_settings, "observe", lambda *_: {"task_history": 5, "labels": {}})
    monkeypatch.setattr(node_list, "unreachable_managers", lambda *_: ["app-3"])
    provider = ClusterSettingsProvider()
    inputs = provider.read("settings", settings()).inputs or {}
    assert not provider.diff("settings", inputs, settings()).changes
    assert not provider.check(inputs, settings()).failures
    MemberProvider().diff("app-2", refreshed(), member(**POWER_CYCLE))
    third = {**manager(3), "verdict": "not_ready", "detail": "the leader does not reach this manager"}
    MemberProvider().diff("app-3", refreshed(**third), member(**manager(3)))
    MemberProvider().diff("app-2", refreshed(), member(**POWER_CYCLE))
    before, _, after = capsys.readouterr().err.splitlines()
    assert after.endswith(str(Quorum(3, 2)))
    golden.check(before, "app-3")

    monkeypatch.setattr(node_list, "unreachable_managers", lambda *_: [])
    assert "away" not in (provider.read("settings", inputs).inputs or {})


def test_each_verdict_has_a_description() -> None:
    from typing import get_args

    from proxmox_swarm.swarm.membership.member import Verdict

    assert set(member_effects.VERDICTS) == set(get_args(Verdict)) - {"ok"}


def test_a_preview_message_names_the_node(capsys: pytest.CaptureFixture[str]) -> None:
    MemberProvider().diff("app-2", refreshed(verdict="left", detail="gone"), member())
    golden.check(capsys.readouterr().err, "app-2", "left", "gone")
    MemberProvider().diff("app-2", refreshed(), member(managers=[*MANAGERS]))
    assert capsys.readouterr().err == ""
