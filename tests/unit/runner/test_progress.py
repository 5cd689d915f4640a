from __future__ import annotations

import json
import re
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.steps import BOARD, progress_line
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.state import Kind
from tests import golden

ROOT = Path(__file__).parents[3]
MANAGERS = ["docker-app-1", "docker-app-2", "docker-app-3"]
WORKERS = ["docker-infra-1", "docker-infra-2", "docker-infra-3", "swarmpit-mgmt"]
NODES = [*MANAGERS, *WORKERS]

# Recorded from `pulumi up --event-log` (3.259.0), shortened.
PRELUDE = '{"sequence":0,"timestamp":1795256236,"preludeEvent":{"config":{"proof:a":"one"}}}'
DEBUG = (
    '{"sequence":4,"timestamp":1795256236,"diagnosticEvent":{"prefix":"debug: ","message":"beginning rpc register '
    'resource\\n","color":"never","severity":"debug"}}'
)
INFO = (
    '{"sequence":9,"timestamp":1795256237,"diagnosticEvent":{"message":"one: said by provider\\n\\n","color":"never",'
    '"severity":"info"}}'
)
STACK = (
    '{"sequence":30,"timestamp":1795256250,"resOutputsEvent":{"metadata":{"op":"same","urn":"urn:pulumi:proof::proof::'
    'pulumi:pulumi:Stack::proof-proof","type":"pulumi:pulumi:Stack"}}}'
)
ERROR = (
    '{"sequence":24,"timestamp":1795256262,"diagnosticEvent":{"urn":"urn:pulumi:proof::proof::pulumi-python:dynamic/'
    'swarm:Member::docker-app-2","prefix":"error: ","message":"\\u003c{%reset%}\\u003eException calling application: '
    'docker-app-2: cannot\\nsecond line\\u003c{%reset%}\\u003e\\n","color":"never","severity":"error"}}'
)
FAILED = (
    '{"sequence":25,"timestamp":1795256262,"resOpFailedEvent":{"metadata":{"op":"create","urn":"urn:pulumi:proof::'
    'proof::pulumi-python:dynamic/swarm:Member::docker-app-2","type":"pulumi-python:dynamic/swarm:Member","old":null},'
    '"status":0,"steps":2}}'
)
UPDATE_FAILED = (
    '{"sequence":27,"timestamp":1795256262,"diagnosticEvent":{"prefix":"error: ","message":"update failed\\n",'
    '"color":"never","severity":"error"}}'
)
SUMMARY = '{"sequence":40,"timestamp":1795256250,"summaryEvent":{"maybeCorrupt":false,"durationSeconds":2}}'
CANCEL = '{"sequence":41,"timestamp":1795256250,"cancelEvent":{}}'


def done(operation: str, kind: str, name: str) -> str:
    """The event of a finished step."""
    full = kind if ":" in kind else f"pulumi-python:dynamic/swarm:{kind}"
    metadata = {"op": operation, "urn": f"urn:pulumi:lab::swarm::swarm:index:SwarmCluster${full}::{name}", "type": full}
    return json.dumps({"sequence": 9, "timestamp": 1795256250, "resOutputsEvent": {"metadata": metadata}})


def deployed(operation: str, stack: str, service: str, **state: Any) -> str:
    """The event of a service. Its states name its parent (pulumi sdk/go/common/apitype/events.go)."""
    event = json.loads(done(operation, "Service", f"{stack}_{service}"))
    state["parent"] = json.loads(done("same", "swarm:index:Stack", stack))["resOutputsEvent"]["metadata"]["urn"]
    event["resOutputsEvent"]["metadata"] |= {"old": None if operation == "create" else state, "new": state}
    return json.dumps(event)


def replaced(kind: str, name: str) -> list[str]:
    """The steps of a delete-before-replace, in the order that the CLI emits them."""
    return [done(operation, kind, name) for operation in ("delete-replaced", "replace", "create-replacement")]


def recorded(effect: Effect) -> str:
    return json.dumps({"effect": asdict(effect)})


def diagnostic(severity: str, message: str, **more: Any) -> str:
    return json.dumps({"diagnosticEvent": {"severity": severity, "message": message, "color": "never", **more}})


@pytest.fixture(scope="module")
def settings() -> Settings:
    file = ROOT / "Pulumi.prod.yaml"
    return load(read_stack_file(file, "swarm"), project="swarm", stack="prod", base=ROOT)


class Watcher:
    """A ``Progress`` and its output lines, without the durations."""

    def __init__(self, settings: Settings) -> None:
        self.messages: list[str] = []
        self.progress = Progress(settings, self.messages.append)

    def feed(self, *lines: str) -> list[str]:
        """Feed the events and return the new output lines."""
        before = len(self.messages)
        for entry in lines:
            self.progress.feed(entry)
        return [re.sub(r" +\d+ s$", "", entry) for entry in self.messages[before:]]


@pytest.fixture
def watcher(settings: Settings) -> Watcher:
    return Watcher(settings)


def test_a_first_up_prints_three_lines(watcher: Watcher) -> None:
    vm = "proxmoxve:index/vmLegacy:VmLegacy"
    assert watcher.feed(PRELUDE, DEBUG, INFO) == []
    for node in NODES[:-1]:
        assert watcher.feed(done("create", vm, node), done("create", "HostState", node)) == []
    golden.check(watcher.feed(done("create", "HostState", NODES[-1])), "machines", "7 of 7")
    assert watcher.feed(done("create", "Cluster", "managers"), done("create", "ClusterSettings", "managers")) == []
    golden.check(
        watcher.feed(*(done("create", "Member", node) for node in MANAGERS)),
        "managers",
        "docker-app-1 initialized",
        "docker-app-2, docker-app-3 joined",
    )
    golden.check(watcher.feed(*(done("create", "Member", node) for node in reversed(WORKERS))), "workers", "4 of 4")
    assert watcher.feed(STACK, SUMMARY, CANCEL) == []
    assert watcher.progress.changed == 6 + 7 + 2 + 7
    assert not watcher.progress.failed


def test_existing_nodes_are_reported_as_adopted(settings: Settings) -> None:
    before = {name: node.model_copy(update={"host_key": "ssh-ed25519 AAAA"}) for name, node in settings.nodes.items()}
    before["docker-infra-2"] = settings.nodes["docker-infra-2"]
    watcher = Watcher(replace(settings, nodes=before))
    watcher.feed(*(done("create", "HostState", node) for node in NODES), done("create", "Cluster", "managers"))
    golden.check(
        watcher.feed(*(done("create", "Member", node) for node in NODES)),
        "docker-app-1, docker-app-2, docker-app-3 adopted",
        "docker-infra-1, docker-infra-3, swarmpit-mgmt adopted; docker-infra-2 joined",
    )


def test_swarm_messages_are_printed_immediately(watcher: Watcher) -> None:
    lines = watcher.feed(
        diagnostic("info#err", "swarm: unlock key rotated\n"), diagnostic("info#err", "app-1: manager active\n")
    )
    assert lines == ["swarm     unlock key rotated"]


def test_phases_are_printed_in_order_regardless_of_event_order(watcher: Watcher) -> None:
    assert watcher.feed(*(done("create", "Member", node) for node in NODES)) == []
    messages = watcher.feed(*(done("create", "HostState", node) for node in NODES))
    assert [entry.split()[0] for entry in messages] == ["machines", "managers", "workers"]


def test_nothing_is_printed_without_changes(watcher: Watcher) -> None:
    for kind in ("FirstBoot", "Claim", "HostState", "Member"):
        assert watcher.feed(*(done("same", kind, node) for node in NODES)) == []
    assert watcher.progress.changed == 0


def test_a_default_provider_is_not_counted_as_a_change(watcher: Watcher) -> None:
    watcher.feed(done("create", "pulumi:providers:pulumi", "default"))
    assert watcher.progress.changed == 0


def test_a_replacement_is_reported_when_the_new_resource_is_created(watcher: Watcher) -> None:
    watcher.feed(*(done("same", "HostState", node) for node in NODES if node != "docker-app-2"))
    deleted, replacing, created = replaced("HostState", "docker-app-2")
    assert watcher.feed(deleted, replacing) == [], "the report predates the machine"
    golden.check(watcher.feed(created), "machines", "docker-app-2", "rebuilt")
    watcher.feed(done("same", "Member", "docker-app-1"), done("same", "Member", "docker-app-3"))
    deleted, replacing, created = replaced("Member", "docker-app-2")
    assert watcher.feed(deleted, replacing) == []
    golden.check(watcher.feed(created), "managers", "docker-app-2")


def test_only_changed_nodes_are_reported(watcher: Watcher) -> None:
    messages = watcher.feed(
        *(done("update" if node == "docker-app-3" else "same", "HostState", node) for node in NODES),
        *(done("same", "Member", node) for node in MANAGERS),
        *(done("update", "Member", node) for node in WORKERS[:2]),
        *(done("same", "Member", node) for node in WORKERS[2:]),
    )
    golden.check(messages, "machines", "docker-app-3", "workers", "docker-infra-1", "docker-infra-2")


def test_a_removed_node_does_not_complete_a_phase(watcher: Watcher) -> None:
    watcher.feed(*(done("create", "HostState", node) for node in NODES[:-1]))
    assert watcher.feed(done("delete", "HostState", NODES[-1])) == []
    assert watcher.progress.changed == 7


def test_managers_that_join_an_existing_swarm_are_reported_as_joined(watcher: Watcher) -> None:
    watcher.feed(*(done("same", "HostState", node) for node in NODES), done("same", "Cluster", "managers"))
    golden.check(
        watcher.feed(*(done("create", "Member", node) for node in MANAGERS)),
        "docker-app-1, docker-app-2, docker-app-3 joined",
    )


def test_a_failure_is_reported_immediately_and_only_once(watcher: Watcher) -> None:
    assert watcher.feed(ERROR) == ["error: docker-app-2: docker-app-2: cannot\nsecond line"]
    assert watcher.feed(ERROR, FAILED, UPDATE_FAILED) == []
    assert watcher.progress.errors == ["docker-app-2: cannot\nsecond line"]
    assert [*watcher.progress.failed] == ["docker-app-2"]


def test_each_resource_that_fails_for_one_reason_is_named(watcher):
    events = [diagnostic("error", "no manager", urn=f"urn:x::{name}") for name in ("one_a", "shop", "shop")]
    golden.check(watcher.feed(*events), "one_a", "shop")


@pytest.mark.parametrize("operation", ["create", "update", "delete"])
def test_no_step_is_named_after_a_pulumi_type(operation):
    for kind in [*(kind for kind in Kind if "swarm:index" not in kind), "random:index/randomPassword:RandomPassword"]:
        urn = f"urn:pulumi:lab::swarm::{kind}::x"
        metadata = {"op": operation, "urn": urn, "type": kind, "new": {"custom": True}}
        ResourceSteps(print).take({"resourcePreEvent": {"metadata": metadata}})
        if step := BOARD.running.pop(urn, None):
            assert not re.search("[A-Z][a-z]", step.doing.replace("GlusterFS", "").replace("Raft", "")), step.doing


def test_a_proxmox_error_is_reported_once_without_the_provider_wrapping(watcher: Watcher) -> None:
    # Both messages come from one failure, recorded from `pulumi up --event-log`.
    text = "#1: received an HTTP 500 response - Reason: unable to open file '/etc/pve/nodes/p/4300.conf' - Permission denied"
    machine = "urn:pulumi:lab::swarm::swarm:index:SwarmCluster$proxmoxve:index/vmLegacy:VmLegacy::app-1"
    messages = (
        f"sdk-v2/provider2.go:572: sdk.helper_schema: All attempts fail:\n{text}: provider=proxmox@8.3.0",
        f"updating {machine}: 1 error occurred:\n\t* All attempts fail:\n{text}\n\n",
    )
    events = [diagnostic("error", message, urn=machine) for message in messages]
    error, hint = watcher.feed(*events)
    assert error == f"error: app-1: {text.removeprefix('#1: ')}"
    golden.check(hint, "pvecm status")


def test_warnings_are_printed_but_info_and_debug_are_not(watcher: Watcher) -> None:
    assert watcher.feed(diagnostic("warning", "mind this\n")) == ["warning: mind this"]
    assert watcher.feed(diagnostic("info", "a provider says\n"), diagnostic("info#err", "on stderr\n"), DEBUG) == []
    assert watcher.progress.errors == []


def test_a_plugin_that_closes_late_is_not_an_error(watcher: Watcher) -> None:
    """Pulumi gives all providers together five seconds to close, too few on a busy machine."""
    text = (
        "Detected that /home/me/plugins/pulumi-resource-proxmoxve exited prematurely. \n       This is *always* a bug in the"
        " provider.\n       To assist with debugging we have dumped the STDOUT and STDERR streams of the plugin:"
    )
    assert watcher.feed(diagnostic("error", f"{text}\n")) == []
    [crash] = watcher.feed(diagnostic("error", f"{text}panic: runtime error\n"))
    assert crash.endswith("panic: runtime error") and len(watcher.progress.errors) == 1


def test_color_markup_is_removed(watcher: Watcher) -> None:
    text = "<{%fg 1%}>red<{%reset%}> and <{%bold%}>bold<{%reset%}>"
    assert watcher.feed(diagnostic("error", text)) == ["error: red and bold"]


def test_events_are_accepted_as_utf_8_bytes(watcher: Watcher) -> None:
    watcher.progress.feed(diagnostic("error", "2377/tcp docker-app-2 → docker-app-1: closed").encode())
    assert watcher.progress.errors == ["2377/tcp docker-app-2 → docker-app-1: closed"]


def test_progress_lines_are_aligned() -> None:
    assert progress_line("lab", "pve01-03", 2.4) == "lab       pve01-03" + " " * 47 + "   2 s"
    assert len(progress_line("machines", "7 of 7 booted", 14)) == len(progress_line("workers", "x", 2000))


def test_a_stack_is_reported_when_all_its_services_are_deployed(settings: Settings) -> None:
    messages = Watcher(settings).feed(
        deployed("create", "shop", "web"),
        deployed("create", "shop", "db"),
        deployed("same", "other", "web"),
        done("create", "swarm:index:Stack", "shop"),
        done("same", "swarm:index:Stack", "other"),
    )
    golden.check(messages, "shop", "db, web")


def test_a_service_is_reported_with_its_own_stack_whatever_its_prefix(watcher):
    watcher.feed(deployed("create", "shop_admin", "web"), deployed("create", "shop", "admin_log"))
    golden.check(watcher.feed(done("create", "swarm:index:Stack", "shop")), "admin_log", without=["admin_web"])
    golden.check(watcher.feed(done("create", "swarm:index:Stack", "shop_admin")), "web", without=["log"])


def test_a_service_error_is_reported_without_the_pulumi_wrapping(settings: Settings) -> None:
    text = "1 error occurred:\n\t* deploying service shop_web: rejected\n\n"
    event = {"diagnosticEvent": {"urn": "urn:x::shop_web", "message": text, "severity": "error"}}
    assert Watcher(settings).feed(json.dumps(event)) == ["error: shop_web: deploying service shop_web: rejected"]


@pytest.mark.parametrize(
    ("answer", "names"),
    [
        ("VM is locked (backup)", []),
        ("cluster not ready - no quorum?", ["pvecm status"]),
        (
            "unable to open file '/etc/pve/nodes/pve01/qemu-server/4101.conf.tmp.77' - Permission denied",
            ["pvecm status"],
        ),
        ("command '/usr/bin/qemu-img resize -f raw /a/b.raw 9' failed: exit code 1", []),
        ("VM is locked (create)", None),
        ("can't lock file '/var/lock/qemu-server/lock-4101.conf' - got timeout", None),
    ],
)
def test_known_proxmox_errors_get_a_hint(watcher: Watcher, answer: str, names: list[str] | None) -> None:
    text = f"error updating VM: received an HTTP 500 response - Reason: {answer}"
    error, *more = watcher.feed(diagnostic("error", text, urn="urn:x::app-1"))
    assert error == f"error: app-1: {text}"
    assert len(more) == (names is not None)
    if names is not None:
        golden.check(more, *names)
    assert len(watcher.feed(diagnostic("error", f"{text}, once more", urn="urn:x::app-2"))) == 1, "it is reported once"


@pytest.mark.parametrize("text", ["| fatal", "warning: x"])
def test_log_lines_and_warnings_of_a_service_are_shown(settings, text):
    assert Watcher(settings).feed(diagnostic("info#err", f"shop_web: {text}\n")) == [f"shop_web: {text}"]


def test_a_finished_job_is_reported_as_completed(settings):
    job = deployed("create", "shop", "migrate", outputs={"written": {"deployed": {"outcome": "completed"}}})
    events = job, deployed("create", "shop", "web"), done("create", "swarm:index:Stack", "shop")
    golden.check(Watcher(settings).feed(*events), "migrate completed", "web applied")


def test_a_skipped_offline_worker_does_not_delay_the_summary_line(watcher: Watcher) -> None:
    watcher.feed(*(recorded(Effect("node", name, Impact.CHANGE, "", Topic.SKIPPED)) for name in WORKERS[-2:]))
    (line,) = watcher.feed(*(done("create", "HostState", node) for node in NODES[:-2]))
    assert "5 of 5" in line


def test_a_manager_that_restarts_while_a_worker_boots_gets_its_own_duration(settings: Settings, monkeypatch) -> None:
    now = [0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    lines: list[str] = []
    progress, manager, worker = Progress(settings, lines.append, started=0), MANAGERS[-1], WORKERS[-1]
    for second, events in {
        1: [done("same", "HostState", node) for node in NODES[:-1]]
        + [done("same", "Member", n) for n in MANAGERS[:-1]],
        5: [done("update", "Member", manager).replace("resOutputsEvent", "resourcePreEvent")],
        6: [recorded(Effect("node", manager, Impact.RESTART, "", Topic.RESTARTED))],
        35: [done("update", "Member", manager)],
        48: [done("create", "HostState", worker)],
    }.items():
        now[0] = second
        for event in events:
            progress.feed(event)
    assert [line.split() for line in lines] == [
        ["machines", worker, "booted", "48", "s"],
        ["managers", manager, "restarted", "30", "s"],
    ]


@pytest.mark.parametrize(("severity", "prefix"), [("warning", ""), ("info#err", "warning: ")])
def test_a_loss_of_data_is_printed_once(watcher, severity, prefix):
    lost = Effect("path", "/srv", Impact.DATA, "deleted on w1")
    events = [recorded(lost), diagnostic(severity, f"{prefix}{lost}\n")] * 2
    assert watcher.feed(*events) == ["warning: path /srv: deleted on w1"]


def test_an_update_that_deploys_nothing_does_not_repeat_the_last_outcome(watcher):
    event = deployed(
        "update", "shop", "db", outputs={"written": {"deployed": {"at": "yesterday", "outcome": "running"}}}
    )
    assert watcher.feed(event, done("same", "swarm:index:Stack", "shop")) == []
