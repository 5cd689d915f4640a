"""How a plan describes changes to a reviewer. record.py records the previews with the real Pulumi CLI."""

from __future__ import annotations

import gzip
import json
import re
from typing import Any

import pytest
from markdown_it import MarkdownIt
from pulumi.runtime import rpc

from proxmox_swarm.common.effects import Effect
from proxmox_swarm.common.fields import UNKNOWN
from proxmox_swarm.plan.model import Change, Field, Impact, Plan
from proxmox_swarm.plan.nodes import (
    Step,
    of_node,
)
from proxmox_swarm.plan.others import SWARM
from proxmox_swarm.plan.read import read
from proxmox_swarm.plan.render import LIMIT, as_json, as_markdown, as_text, headline
from proxmox_swarm.plan.services import OBJECT_KINDS
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.urn import DYNAMIC, dynamic_type
from tests import golden
from tests.unit.plan.record import GOLDEN, PREVIEWS, ROOT, SCENARIOS, state
from tests.unit.plan.support import preview_of

MOUNT, FIREWALL, FILE_SERVER, LDAP, VIRTUAL_IP = (
    dynamic_type(kind) for kind in ("Mount", "Firewall", "GlusterServer", "Ldap", "VirtualIp")
)
HOOKS = (Kind.BEFORE_JOIN, Kind.IN_SWARM, Kind.AFTER_UP)

RECORDED: dict[str, Any] = json.loads(gzip.decompress(PREVIEWS.read_bytes()))
STATE = State(state()["deployment"])
HOSTILE = "a|b `c` <img src=x> @admin #1 [x](http://y) **z**\n| d \x1b[2J"


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_the_pull_request_comment_matches_the_golden_file(scenario: str) -> None:
    golden.check_file(GOLDEN / f"{scenario}.md", as_markdown(read("lab", RECORDED[scenario], STATE)))


def test_changes_are_sorted_by_impact_and_identical_changes_are_grouped() -> None:
    plan = read("lab", RECORDED["one manager left"], STATE)
    assert [change.impact for change in plan.changes] == sorted(change.impact for change in plan.changes)
    assert (plan.changes[0].impact, plan.changes[0].names) == (Impact.DATA, ("docker-app-3",))
    grouped = read("lab", RECORDED["processors"], STATE).changes
    assert sum(len(change.names) for change in grouped) == 7 > len(grouped)


def test_a_node_rebuild_names_the_services_pinned_to_the_node() -> None:
    [rebuilt] = read("lab", RECORDED["node rebuilt"], STATE).changes
    assert rebuilt.impact == Impact.DOWN and "storage_db" in rebuilt.words


def test_a_changed_secret_restarts_its_services_and_hides_its_value() -> None:
    plan = read("lab", RECORDED["secret changed"], STATE)
    restarted = {name for change in plan.changes if change.impact == Impact.RESTART for name in change.names}
    assert restarted == {"storage_db", "storage_dump", "core_php-fpm"}
    assert not any(change.fields for change in plan.changes)


def test_a_service_with_a_changed_secret_value_is_listed_as_a_restart() -> None:
    """Pulumi masks both the old and the new value, so only the update itself is visible."""
    service = {
        "urn": "urn::a::b::shop_web",
        "type": Kind.SERVICE,
        "custom": True,
        "inputs": {"env": {"TOKEN": "[secret]"}},
    }
    step = {"op": "update", "oldState": service, "newState": service, "diffReasons": ["env"]}
    [change] = read("lab", {"steps": [step]}, State()).changes
    assert (change.impact, change.names) == (Impact.RESTART, ("shop_web",))
    golden.check(change.words)


def updated(kind: str, old: dict[str, Any], new: dict[str, Any], keys: list[str]) -> Change:
    resource = {"urn": "urn::a::b::app-1", "type": kind, "custom": True}
    sides = {"oldState": {**resource, "inputs": old}, "newState": {**resource, "inputs": new}}
    [change] = read("lab", {"steps": [{"op": "update", **sides, "diffReasons": keys}]}, State()).changes
    return change


@pytest.mark.parametrize(
    ("new", "keys", "impact"),
    [
        ({"env": {"A": UNKNOWN}}, ["env"], Impact.RESTART),
        ({"replicas": 2}, ["env", "replicas"], Impact.RESTART),
        ({"auth": UNKNOWN}, ["auth"], Impact.CHANGE),
        ({}, ["auth"], Impact.CHANGE),
        ({}, [], Impact.CHANGE),
    ],
)
def test_a_service_restarts_for_hidden_and_unknown_values_but_not_for_a_login(
    new: dict[str, Any], keys: list[str], impact: Impact
) -> None:
    old = {"env": {"A": "[secret]"}, "auth": "[secret]", "replicas": 1}
    change = updated(Kind.SERVICE, old, {**old, **new}, keys)
    assert change.impact == impact
    assert UNKNOWN not in as_text(Plan("lab", (change,)))


def test_a_larger_data_disk_is_listed() -> None:
    old, new = ({"node": "app-1", "disk": {"size": size, "mount": "/data"}} for size in (10, 12))
    assert updated(Kind.HOST_STATE, old, new, ["disk"]).fields == (Field("data", "10", "12"),)


@pytest.mark.parametrize("kind", [FIREWALL, FILE_SERVER, MOUNT, LDAP, VIRTUAL_IP, Kind.VM])
def test_an_update_without_a_description_names_the_changed_input(kind: str) -> None:
    inputs = {"node": "app-1", "path": "/mnt/a"}
    assert "in_force" in updated(kind, inputs, inputs, ["in_force"]).words


def test_an_unreachable_node_is_reported_as_down_once() -> None:
    member = {"urn": "urn::a::b::app-1", "type": Kind.MEMBER, "custom": True, "inputs": {"node": "app-1"}}
    effect = Effect("node", "app-1", Impact.DOWN, "unreachable (no route to host): refused until it answers")
    steps = [{"op": "update", "oldState": member, "newState": member}]
    text = as_text(read("lab", preview_of(steps, [effect, effect]), State()))
    assert text.count("no route to host") == 1
    golden.check(text, "lab", "down", "app-1")


def test_an_engine_upgrade_is_described_as_a_restart() -> None:
    host = {"urn": "urn::a::b::app-1", "type": Kind.HOST_STATE, "custom": True, "inputs": {"node": "app-1"}}
    effect = Effect("node", "app-1", Impact.RESTART, "engine 29.8.2 -> 29.9.0, drained for it")
    preview = preview_of([{"op": "update", "oldState": host, "newState": host}], [effect])
    [change] = read("lab", preview, State()).changes
    assert (change.impact, change.words) == (Impact.RESTART, "engine 29.8.2 -> 29.9.0, drained for it")


def test_a_virtual_ip_change_is_reported_with_its_manager() -> None:
    def step(operation: str, **sides: dict[str, Any]) -> dict[str, Any]:
        shared = {"urn": "urn::a::b::app-1", "type": VIRTUAL_IP, "custom": True}
        return {"op": operation, **{side: {**shared, "inputs": {"node": "app-1", **i}} for side, i in sides.items()}}

    def plan_lines(entry: dict[str, Any]) -> list[str]:
        return as_text(read("lab", {"steps": [entry]}, State())).splitlines()[1:]

    golden.check(plan_lines(step("create", newState={"virtual": "10.0.4.9"})), "change", "app-1")
    changed = plan_lines(step("update", oldState={"virtual": "10.0.4.9"}, newState={"virtual": "10.0.4.8"}))
    golden.check(changed, "change", "app-1", "virtual: 10.0.4.9 → 10.0.4.8")


def test_open_firewall_ports_are_reported_with_the_provider_message() -> None:
    def plan_lines(operation: str, side: str, *messages: str) -> list[str]:
        firewall = {"urn": "urn::a::b::app-1", "type": FIREWALL, "custom": True, "inputs": {"node": "app-1"}}
        diagnostics = [{"severity": "info#err", "message": f"app-1: {message}\n"} for message in messages]
        steps = [{"op": operation, side: firewall}]
        return as_text(read("lab", {"steps": steps, "diagnostics": diagnostics}, State())).splitlines()[1:]

    golden.check(plan_lines("create", "newState", "firewall: 80/tcp"), "change", "app-1", "firewall", "80/tcp")
    golden.check(plan_lines("delete", "oldState"), "change", "app-1")


@pytest.mark.parametrize("operation", ["create", "update", "delete"])
def test_an_ha_change_is_reported_with_its_node(operation: str) -> None:
    parent = "urn:pulumi:lab::swarm::swarm:index:SwarmCluster$swarm:index:VirtualMachine::app-1"
    resource = {"urn": "urn::a::b::app-1", "type": Kind.HA, "custom": True, "parent": parent, "inputs": {}}
    step = {"op": operation, "oldState": resource, "newState": resource}
    golden.check(as_text(read("lab", {"steps": [step]}, State())).splitlines()[1:], "change", "app-1")


def test_an_ldap_change_is_reported_without_the_password() -> None:
    def plan_lines(old: dict[str, Any] | None, new: dict[str, Any] | None) -> list[str]:
        resource = {"urn": "urn::a::b::app-1", "type": LDAP, "custom": True}
        sides = {"oldState": old, "newState": new}
        entry = {
            key: {**resource, "inputs": {"node": "app-1", **side}} for key, side in sides.items() if side is not None
        }
        operation = "update" if old and new else "create" if new else "delete"
        return as_text(read("lab", {"steps": [{"op": operation, **entry}]}, State())).splitlines()[1:]

    before = {"directory": {"base": "dc=a"}, "password": "canary", "differing": ["sssd.service"]}
    golden.check(plan_lines(None, before), "change", "app-1", "LDAP", without=["canary"])
    golden.check(plan_lines(before, None), "change", "app-1", "LDAP", without=["canary"])
    golden.check(
        plan_lines(before, {"directory": {"base": "dc=b"}, "password": "other canary", "differing": []}),
        "app-1",
        'differing: ["sssd.service"] → []',
        "directory.base: dc=a → dc=b",
        without=["canary"],
    )


def test_a_mount_change_is_reported_with_its_path() -> None:
    def plan_lines(operation: str, **sides: dict[str, Any]) -> list[str]:
        resource = {"urn": "urn::a::b::app-1:/mnt/a", "type": MOUNT, "custom": True}
        both = {side: {**resource, "inputs": {"node": "app-1", "path": "/mnt/a", **new}} for side, new in sides.items()}
        return as_text(read("lab", {"steps": [{"op": operation, **both}]}, State())).splitlines()[1:]

    old, new = {"source": "nas:/a", "in_force": False}, {"source": "nas:/b", "in_force": True}
    golden.check(plan_lines("create", newState=new), "change", "app-1", "nas:/b", "/mnt/a")
    golden.check(plan_lines("delete", oldState=old), "change", "app-1", "/mnt/a")
    golden.check(plan_lines("update", oldState=old, newState=new), "app-1", "/mnt/a source: nas:/a → nas:/b")


def test_the_unknown_value_marker_matches_pulumi() -> None:
    assert UNKNOWN == rpc.UNKNOWN


def test_a_premature_plugin_exit_message_is_not_a_refusal() -> None:
    text = "Detected that x exited prematurely.\n  we have dumped the STDOUT and STDERR streams of the plugin:\n"
    assert read("lab", {"diagnostics": [{"severity": "error", "message": text}]}, State()).refused == ()


def test_a_refused_change_reports_only_the_reason() -> None:
    plan = read("lab", RECORDED["too many managers demoted"], STATE)
    assert len(plan.refused) == 1
    golden.check(plan.refused[0], "2", "3")
    golden.check(json.loads(as_json(plan))["headline"])


def test_program_refusals_are_reported_separately() -> None:
    message = {"severity": "error", "message": "error: shop_web: no limit\n  more\nshop_db: no limit"}
    assert read("lab", {"diagnostics": [message]}, State()).refused == (
        "shop_web: no limit\n  more",
        "shop_db: no limit",
    )


def test_the_startup_order_is_reported_with_the_setting_names() -> None:
    step = Step("update", Kind.VM, "app-1", {}, {"startup": {"order": 2, "upDelay": 30, "downDelay": -1}})
    change = of_node("app-1", [step], ())
    assert change is not None and [field.path for field in change.fields] == ["startup.order", "startup.up"]


#: Reported by their providers, or as part of another resource.
SILENT = {
    f"{DYNAMIC}{name}"
    for name in (
        "TokenRotation",
        "CaRotation",
        "Undeclared",
        "External",
        "Claim",
        "FirstBoot",
        "Generated",
        "SavedState",
        "RestoredState",
        "Volumes",
        "HostClaim",
        "Departure",
    )
}


def test_the_plan_covers_every_resource_type() -> None:
    """Each resource is reported as part of a node, as a service or one of its dependencies, or separately."""
    kinds = {
        kind.rpartition(":")[2]
        for kind in (
            *SILENT,
            *SWARM,
            *OBJECT_KINDS,
            Kind.CLUSTER,
            Kind.SERVICE,
            Kind.MEMBER,
            Kind.HOST_STATE,
            VIRTUAL_IP,
            FIREWALL,
            Kind.FIREWALL_PEER,
            Kind.VM_FIREWALL,
            LDAP,
            MOUNT,
            FILE_SERVER,
            Kind.GLUSTER_VOLUME,
            Kind.IMAGES,
            *HOOKS,
        )
    }
    files = (ROOT / "providers").rglob("*.py")
    assert kinds == {name for file in files for name in re.findall(r'module="swarm", name="(\w+)"', file.read_text())}
    third_party = {"urn": "urn::a::b::dns", "type": "cloudflare:index:Record", "custom": True}
    settings = {"urn": "urn::a::b::managers", "type": Kind.CLUSTER_SETTINGS, "custom": True}
    steps = [
        {"op": "replace", "oldState": third_party, "newState": third_party},
        {
            "op": "update",
            "oldState": {**settings, "inputs": {"fields": {"snapshotInterval": 5000}, "managers": [1]}},
            "newState": {**settings, "inputs": {"fields": {"snapshotInterval": 6000}, "managers": [2]}},
        },
    ]
    golden.check(
        as_text(read("lab", {"steps": steps}, State())).splitlines(),
        "down      cloudflare:index:Record dns",
        "fields.snapshotInterval: 5000 → 6000",
    )


def test_user_text_is_escaped_in_markdown_and_terminal_output() -> None:
    change = Change(Impact.RESTART, "service", (HOSTILE,), HOSTILE, (Field(HOSTILE, None, HOSTILE),))
    plan = Plan("lab", (change,), (HOSTILE,), (HOSTILE,))
    page = MarkdownIt().enable("table").render(as_markdown(plan))
    assert page.count("<tr>") == 2 and page.count("<li>") == 1
    assert not re.search(r"<(img|a|strong|em)\b|\x1b", page)
    outside = re.sub(r"<code>.*?</code>", "", page)
    assert outside.count("**z**") == 4 and not re.search(r"@admin|#1", outside)
    assert "\x1b" not in as_text(plan) and len(as_text(plan).splitlines()) == 5


def test_a_comment_stays_within_the_length_limit() -> None:
    changes = tuple(
        Change(Impact.RESTART, "service", (f"s{n}",), "restarts", (Field("env.A", "a" * 200, "b" * 200),))
        for n in range(400)
    )
    text = as_markdown(Plan("lab", changes))
    assert len(text) <= LIMIT
    assert all(f"`s{n}`" in text for n in range(400)), "details are left out first"
    golden.check(text.splitlines()[-1], "proxmox-swarm plan --stack", volatile=r"\d+")


def test_the_headline_does_not_count_what_is_removed_or_left_behind_as_changed_in_place() -> None:
    changes = (
        Change(Impact.CHANGE, "secret", ("key",), "gets a new value"),
        Change(Impact.CHANGE, "network", ("web_default",), "removed; other takes over its subnet"),
        Change(Impact.CHANGE, "config", ("web_page",), "removed"),
        Change(Impact.CHANGE, "volume", ("web_data",), "left behind: stack web is removed"),
        Change(Impact.DOWN, "service", ("web_page",), "removed"),
    )
    golden.check(
        headline(Plan("prod", changes)), "1 network and 1 config", "1 volume", "1 secret", without=["1 secret and"]
    )
