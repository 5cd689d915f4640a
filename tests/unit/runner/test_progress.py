from __future__ import annotations

import json
import re
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.steps import progress_line
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.settings import Settings, load, read_stack_file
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


def replaced(kind: str, name: str) -> list[str]:
    """The steps of a replacement that deletes first, in the order the CLI tells them."""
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
    """A progress and the lines it has said, without the seconds."""

    def __init__(self, settings: Settings) -> None:
        self.said: list[str] = []
        self.progress = Progress(settings, self.said.append)

    def feed(self, *lines: str) -> list[str]:
        """What is said while these events come in."""
        before = len(self.said)
        for entry in lines:
            self.progress.feed(entry)
        return [re.sub(r" +\d+ s$", "", entry) for entry in self.said[before:]]


@pytest.fixture
def watcher(settings: Settings) -> Watcher:
    return Watcher(settings)


def test_a_bring_up_is_three_lines(watcher: Watcher) -> None:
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


def test_nodes_that_were_there_before_are_told_as_adopted(settings: Settings) -> None:
    before = {name: node.model_copy(update={"host_key": "ssh-ed25519 AAAA"}) for name, node in settings.nodes.items()}
    before["docker-infra-2"] = settings.nodes["docker-infra-2"]
    watcher = Watcher(replace(settings, nodes=before))
    watcher.feed(*(done("create", "HostState", node) for node in NODES), done("create", "Cluster", "managers"))
    golden.check(
        watcher.feed(*(done("create", "Member", node) for node in NODES)),
        "docker-app-1, docker-app-2, docker-app-3 adopted",
        "docker-infra-1, docker-infra-3, swarmpit-mgmt adopted; docker-infra-2 joined",
    )


def test_what_is_said_of_the_swarm_as_a_whole_is_told_when_it_happens(watcher: Watcher) -> None:
    told = watcher.feed(
        diagnostic("info#err", "swarm: unlock key rotated\n"), diagnostic("info#err", "app-1: manager active\n")
    )
    assert told == ["swarm     unlock key rotated"]


def test_phases_are_told_in_their_order_whatever_comes_first(watcher: Watcher) -> None:
    assert watcher.feed(*(done("create", "Member", node) for node in NODES)) == []
    said = watcher.feed(*(done("create", "HostState", node) for node in NODES))
    assert [entry.split()[0] for entry in said] == ["machines", "managers", "workers"]


def test_no_change_says_nothing(watcher: Watcher) -> None:
    for kind in ("FirstBoot", "Claim", "HostState", "Member"):
        assert watcher.feed(*(done("same", kind, node) for node in NODES)) == []
    assert watcher.progress.changed == 0


def test_what_pulumi_makes_for_itself_is_no_change(watcher: Watcher) -> None:
    watcher.feed(done("create", "pulumi:providers:pulumi", "default"))
    assert watcher.progress.changed == 0


def test_a_replacement_is_done_when_the_new_one_is_there(watcher: Watcher) -> None:
    watcher.feed(*(done("same", "HostState", node) for node in NODES if node != "docker-app-2"))
    deleted, replacing, created = replaced("HostState", "docker-app-2")
    assert watcher.feed(deleted, replacing) == [], "it was told before the machine was there"
    golden.check(watcher.feed(created), "machines", "docker-app-2", "rebuilt")
    watcher.feed(done("same", "Member", "docker-app-1"), done("same", "Member", "docker-app-3"))
    deleted, replacing, created = replaced("Member", "docker-app-2")
    assert watcher.feed(deleted, replacing) == []
    golden.check(watcher.feed(created), "managers", "docker-app-2")


def test_only_what_was_touched_is_told(watcher: Watcher) -> None:
    said = watcher.feed(
        *(done("update" if node == "docker-app-3" else "same", "HostState", node) for node in NODES),
        *(done("same", "Member", node) for node in MANAGERS),
        *(done("update", "Member", node) for node in WORKERS[:2]),
        *(done("same", "Member", node) for node in WORKERS[2:]),
    )
    golden.check(said, "machines", "docker-app-3", "workers", "docker-infra-1", "docker-infra-2")


def test_a_node_that_is_removed_finishes_nothing(watcher: Watcher) -> None:
    watcher.feed(*(done("create", "HostState", node) for node in NODES[:-1]))
    assert watcher.feed(done("delete", "HostState", NODES[-1])) == []
    assert watcher.progress.changed == 7


def test_managers_that_join_a_swarm_that_stands_are_not_told_as_init(watcher: Watcher) -> None:
    watcher.feed(*(done("same", "HostState", node) for node in NODES), done("same", "Cluster", "managers"))
    golden.check(
        watcher.feed(*(done("create", "Member", node) for node in MANAGERS)),
        "docker-app-1, docker-app-2, docker-app-3 joined",
    )


def test_a_failure_is_told_at_once_and_once(watcher: Watcher) -> None:
    assert watcher.feed(ERROR) == ["error: docker-app-2: docker-app-2: cannot\nsecond line"]
    assert watcher.feed(ERROR, FAILED, UPDATE_FAILED) == []
    assert watcher.progress.errors == ["docker-app-2: cannot\nsecond line"]
    assert [*watcher.progress.failed] == ["docker-app-2"]


def test_what_proxmox_refuses_is_told_once_without_the_providers_wrapping(watcher: Watcher) -> None:
    # Both are of one failure, recorded from `pulumi up --event-log`.
    why = "#1: received an HTTP 500 response - Reason: unable to open file '/etc/pve/nodes/p/4300.conf' - Permission denied"
    machine = "urn:pulumi:lab::swarm::swarm:index:SwarmCluster$proxmoxve:index/vmLegacy:VmLegacy::app-1"
    messages = (
        f"sdk-v2/provider2.go:572: sdk.helper_schema: All attempts fail:\n{why}: provider=proxmox@8.3.0",
        f"updating {machine}: 1 error occurred:\n\t* All attempts fail:\n{why}\n\n",
    )
    events = [diagnostic("error", message, urn=machine) for message in messages]
    said, what_to_do = watcher.feed(*events)
    assert said == f"error: app-1: {why.removeprefix('#1: ')}"
    golden.check(what_to_do, "pvecm status")


def test_warnings_are_told_and_the_rest_is_not(watcher: Watcher) -> None:
    assert watcher.feed(diagnostic("warning", "mind this\n")) == ["warning: mind this"]
    assert watcher.feed(diagnostic("info", "a provider says\n"), diagnostic("info#err", "on stderr\n"), DEBUG) == []
    assert watcher.progress.errors == []


def test_a_plugin_that_answers_late_at_the_end_is_no_error(watcher: Watcher) -> None:
    """Pulumi gives all providers together five seconds to close, too few on a busy machine."""
    text = (
        "Detected that /home/me/plugins/pulumi-resource-proxmoxve exited prematurely. \n       This is *always* a bug in the"
        " provider.\n       To assist with debugging we have dumped the STDOUT and STDERR streams of the plugin:"
    )
    assert watcher.feed(diagnostic("error", f"{text}\n")) == []
    [crash] = watcher.feed(diagnostic("error", f"{text}panic: runtime error\n"))
    assert crash.endswith("panic: runtime error") and len(watcher.progress.errors) == 1


def test_colours_are_taken_out(watcher: Watcher) -> None:
    text = "<{%fg 1%}>red<{%reset%}> and <{%bold%}>bold<{%reset%}>"
    assert watcher.feed(diagnostic("error", text)) == ["error: red and bold"]


def test_bytes_are_taken_as_the_file_holds_them(watcher: Watcher) -> None:
    watcher.progress.feed(diagnostic("error", "2377/tcp docker-app-2 → docker-app-1: closed").encode())
    assert watcher.progress.errors == ["2377/tcp docker-app-2 → docker-app-1: closed"]


def test_lines_stand_below_each_other() -> None:
    assert progress_line("lab", "pve01-03", 2.4) == "lab       pve01-03" + " " * 47 + "   2 s"
    assert len(progress_line("machines", "7 of 7 booted", 14)) == len(progress_line("workers", "x", 2000))


def test_a_stack_is_told_when_all_of_it_runs(settings: Settings) -> None:
    said = Watcher(settings).feed(
        done("create", "Service", "shop_web"),
        done("create", "Service", "shop_db"),
        done("same", "Service", "other_web"),
        done("create", "swarm:index:Stack", "shop"),
        done("same", "swarm:index:Stack", "other"),
    )
    golden.check(said, "shop", "db, web")


def test_the_reason_of_a_service_that_does_not_stand_comes_first(settings: Settings) -> None:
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
def test_an_answer_of_proxmox_that_does_not_say_what_to_do_is_explained(
    watcher: Watcher, answer: str, names: list[str] | None
) -> None:
    text = f"error updating VM: received an HTTP 500 response - Reason: {answer}"
    said, *more = watcher.feed(diagnostic("error", text, urn="urn:x::app-1"))
    assert said == f"error: app-1: {text}"
    assert len(more) == (names is not None)
    if names is not None:
        golden.check(more, *names)
    assert len(watcher.feed(diagnostic("error", f"{text}, once more", urn="urn:x::app-2"))) == 1, "it is said once"


@pytest.mark.parametrize("text", ["| fatal", "warning: x"])
def test_log_lines_and_warnings_of_a_service_are_shown(settings, text):
    assert Watcher(settings).feed(diagnostic("info#err", f"shop_web: {text}\n")) == [f"shop_web: {text}"]


def test_a_job_that_has_ended_is_not_called_running(settings):
    job = json.loads(done("create", "Service", "shop_migrate"))
    job["resOutputsEvent"]["metadata"]["new"] = {"outputs": {"written": {"deployed": {"outcome": "completed"}}}}
    events = json.dumps(job), done("create", "Service", "shop_web"), done("create", "swarm:index:Stack", "shop")
    golden.check(Watcher(settings).feed(*events), "migrate completed", "web applied")


def test_an_offline_worker_without_steps_holds_back_no_line(watcher: Watcher) -> None:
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
    event = json.loads(done("update", "Service", "shop_db"))
    service = {"outputs": {"written": {"deployed": {"at": "yesterday", "outcome": "running"}}}}
    event["resOutputsEvent"]["metadata"] |= {"old": service, "new": service}
    assert watcher.feed(json.dumps(event), done("same", "swarm:index:Stack", "shop")) == []
