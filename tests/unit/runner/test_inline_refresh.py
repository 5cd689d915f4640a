"""`up` starts Pulumi once if the refresh finds no drift. Otherwise it plans from the refreshed state."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import CONTINUE, STOP, RunOptions
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.components.planning import refresh_verdict
from proxmox_swarm.providers.workarounds import silent_exit
from proxmox_swarm.runner import engine, machines
from proxmox_swarm.runner.operations.up import up
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.runner.state_updates import PURGE, UNREFERENCED, record_option
from proxmox_swarm.state import Kind, Resource
from proxmox_swarm.state.resource import SIGNATURE
from proxmox_swarm.state.urn import DYNAMIC
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import find, node_resources, urn

NODE = "docker-app-1"


class Engine:
    """Pulumi's engine: `--refresh` reads every resource, then starts the program; a preview stores nothing.

    The events are those of 3.259.0 (pkg/resource/deploy/deployment_executor.go, and a run in the lab).
    """

    def __init__(self, pulumi):
        self.pulumi = pulumi
        self.world = lambda resource: resource
        self.steps = []
        self.refresh_fails = False
        self.program_waits = True
        self.runs = []
        self.deployed_with = []

    def run(self, stack, record, words, listener):
        self.runs.append(" ".join(word for word in words if word in ("up", "preview", "refresh", "--refresh")))
        options = RunOptions.of(stack.environment)

        def emit(kind, operation, old, new):
            step = {"op": operation, "urn": old["urn"], "type": old["type"], "old": old, "new": new}
            listener.feed(json.dumps({kind: {"metadata": step}}).encode())

        if "--refresh" in words or words[0] == "refresh":
            found = []
            for old in self.pulumi.state["resources"]:
                emit("resourcePreEvent", "refresh", old, old)
                if self.refresh_fails:
                    return engine.PulumiResult(255, "error: no answer from pve01")
                found.append(self.world(json.loads(json.dumps(old))))
                emit("resOutputsEvent", "refresh", old, found[-1])
            if words[0] != "preview":
                self.pulumi.state = {"resources": [resource for resource in found if resource]}
        if words[0] == "refresh":
            return engine.PulumiResult(0, "")
        if self.program_waits:
            try:
                asyncio.run(refresh_verdict.wait(options))
            except SystemExit:
                return engine.PulumiResult(255, "error: update failed")
        for operation, resource in self.steps:
            emit("resourcePreEvent", operation, resource, resource)
        if words[0] == "up":
            self.deployed_with.append(options)
        steps = [{"op": operation, "urn": resource["urn"]} for operation, resource in self.steps]
        return engine.PulumiResult(0, "", json.dumps({"steps": steps}))


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    fake = FakePulumi(tmp_path)
    state = {"resources": node_resources(NODE, "pve01")}
    vm = find(state, Kind.VM, NODE)
    vm["inputs"]["vmId"] = 4100
    record_option(Resource(vm), UNREFERENCED, False)
    record_option(Resource(vm), PURGE, read_settings(fake.project, fake.name).nodes[NODE].purged_on_rebuild)
    find(state, Kind.MEMBER, NODE)["outputs"] = {"node": NODE, "verdict": "ok"}
    state["resources"] += [
        {"type": Kind.CLUSTER, "urn": urn(Kind.CLUSTER, "managers"), "outputs": {}},
        {"type": "pulumi:pulumi:Stack", "urn": "urn::pulumi:pulumi:Stack::swarm-prod", "outputs": fake.outputs},
    ]
    fake.state = state
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {})
    return fake


@pytest.fixture
def fake(pulumi, monkeypatch):
    def end(status):
        raise SystemExit(status)

    fake_engine = Engine(pulumi)
    monkeypatch.setattr(engine, "run", fake_engine.run)
    monkeypatch.setattr(silent_exit, "os", SimpleNamespace(_exit=end))
    monkeypatch.setattr(refresh_verdict, "TIMEOUT", 0)
    return fake_engine


def runs(pulumi, fake):
    assert not pulumi.calls, "nothing else starts Pulumi: each start derives the passphrase's key"
    return fake.runs


def changing(kind, **values):
    return lambda resource: {**resource, **values} if resource["type"] == kind else resource


def test_without_drift_pulumi_runs_once(pulumi, fake):
    up(pulumi.stack, print)
    assert runs(pulumi, fake) == ["up --refresh"]
    assert len(fake.deployed_with) == 1


def test_the_refresh_phase_is_displayed_until_all_resources_are_read(pulumi, fake, monkeypatch):
    phases, wait = [], refresh_verdict.wait

    def record_phase(value):
        phases.append([step.subject for step in BOARD.running.values() if step.phase][-1])
        return value

    fake.world = record_phase
    monkeypatch.setattr(refresh_verdict, "wait", lambda options: record_phase(wait(options)))
    up(pulumi.stack, print)
    assert phases == ["refresh"] * len(pulumi.state["resources"]) + ["apply"]


def test_the_refresh_counts_the_nodes_that_exist(pulumi, fake):
    messages = []
    up(pulumi.stack, messages.append)
    assert len(read_settings(pulumi.project, pulumi.name).nodes) > 1
    assert messages[0].split()[:4] == ["refresh", "refreshed", "1", "node"]


@pytest.mark.parametrize("more", [{"networkInterfaceNames": ["eth0", "veth1"]}, {"__meta": '{"private_state":"e30="}'}])
def test_container_interfaces_and_provider_metadata_are_not_drift(pulumi, fake, more):
    fake.world = lambda r: {**r, "outputs": {**r["outputs"], **more}} if r["type"] == Kind.VM else r
    up(pulumi.stack, print)
    assert runs(pulumi, fake) == ["up --refresh"]


def test_a_node_that_the_refresh_finds_unhealthy_goes_first_and_nothing_is_read_twice(pulumi, fake):
    fake.world = changing(Kind.MEMBER, outputs={"node": NODE, "verdict": "left"})
    up(pulumi.stack, print)
    assert runs(pulumi, fake) == ["up --refresh", "up"]
    assert [options.first for options in fake.deployed_with] == [(NODE,)]


@pytest.mark.parametrize(
    "world",
    [
        lambda r: None if r["type"] == Kind.VM else r,
        changing(Kind.VM, id="other"),
        changing(Kind.MEMBER, initErrors=["failed"]),
    ],
    ids=["gone", "id", "init-errors"],
)
def test_any_difference_stops_the_first_program(pulumi, fake, world):
    fake.world = world
    up(pulumi.stack, print)
    assert [options.refresh_verdict for options in fake.deployed_with] == [None]


def test_with_a_prompt_pulumi_runs_twice(pulumi, fake):
    asked = []
    fake.steps = [("update", find(pulumi.state, Kind.MEMBER, NODE))]
    up(pulumi.stack, print, confirm=lambda _: asked.append([*fake.runs]))
    assert asked == [["preview --refresh"]]
    assert runs(pulumi, fake) == ["preview --refresh", "up"]


def test_the_prompt_is_based_on_the_refreshed_state(pulumi, fake):
    asked = []
    fake.world = changing(Kind.MEMBER, outputs={"node": NODE, "verdict": "left"})
    fake.steps = [("update", find(pulumi.state, Kind.MEMBER, NODE))]
    up(pulumi.stack, print, confirm=lambda _: asked.append([*fake.runs]))
    assert asked == [["preview --refresh", "refresh", "preview"]]
    assert [options.first for options in fake.deployed_with] == [(NODE,)]


def test_a_drift_in_a_secret_that_only_the_preview_saw_is_repaired(pulumi, fake):
    masked = {"env": {SIGNATURE: "1b47061264138c4ac30d75fd1eb44270", "ciphertext": "[secret]"}}
    fake.steps = [
        (
            "update",
            {
                "type": f"{DYNAMIC}Service",
                "urn": f"urn::{DYNAMIC}Service::a_b",
                "outputs": masked,
            },
        )
    ]
    up(pulumi.stack, print, confirm=lambda _: None)
    assert runs(pulumi, fake) == ["preview --refresh", "up --refresh"]


def test_a_program_that_does_not_wait_is_not_run_again(pulumi, fake):
    fake.world, fake.program_waits = changing(Kind.VM, id="other"), False
    up(pulumi.stack, print)
    assert runs(pulumi, fake) == ["up --refresh"]


def test_a_refresh_that_fails_is_reported_with_its_reason(pulumi, fake):
    fake.refresh_fails = True
    with pytest.raises(CommandError) as failed:
        up(pulumi.stack, print)
    assert "pve01" in failed.value.detail
    assert runs(pulumi, fake) == ["up --refresh"]


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        (Kind.MEMBER, {"outputs": {"node": NODE, "verdict": "unreachable"}}),
        (Kind.VM, {"pendingReplacement": True}),
        (Kind.VM, {"replacementTrigger": "of an earlier image"}),
        (Kind.CLUSTER, {"type": f"{DYNAMIC}Other"}),
    ],
    ids=["unhealthy", "half-rebuilt", "rebuild", "no-swarm"],
)
def test_a_state_that_needs_attention_gets_a_separate_refresh(pulumi, fake, kind, values):
    pulumi.state = {"resources": [changing(kind, **values)(resource) for resource in pulumi.state["resources"]]}
    up(pulumi.stack, print)
    assert "refresh" in runs(pulumi, fake) and "up --refresh" not in runs(pulumi, fake)


@pytest.mark.parametrize(("verdict", "continues"), [(CONTINUE, True), (STOP, False), (None, False)])
def test_the_program_continues_only_on_the_continue_verdict(tmp_path, monkeypatch, verdict, continues):
    statuses = []
    monkeypatch.setattr(silent_exit, "os", SimpleNamespace(_exit=statuses.append))
    monkeypatch.setattr(refresh_verdict, "TIMEOUT", 0)
    if verdict:
        (tmp_path / "verdict").write_text(verdict)
    asyncio.run(refresh_verdict.wait(RunOptions(refresh_verdict=str(tmp_path / "verdict"))))
    assert statuses == ([] if continues else [32])


def test_a_state_that_is_not_in_a_local_file_is_exported_once_before_and_once_after(pulumi, fake, monkeypatch):
    seen = []
    monkeypatch.setattr(Stack, "_state_in_file", lambda _: None)
    monkeypatch.setattr("proxmox_swarm.runner.stack.FRESH", 600)
    up(pulumi.stack, print, report=lambda stack, _: seen.extend([stack.outputs(), stack.deployment()]))
    assert [call["words"][:2] for call in pulumi.calls] == [["stack", "export"]] * 2
    assert seen == [pulumi.outputs, pulumi.state]


def test_pulumi_whoami_runs_only_once(tmp_path, monkeypatch):
    asked = []
    answer = SimpleNamespace(returncode=0, stdout=json.dumps({"url": "s3://states"}))
    monkeypatch.setattr(Stack, "_run_unscoped", lambda _, *words: asked.append(words[0]) or answer)
    stack = Stack("prod", tmp_path, {})
    assert (stack.backend(), stack.state_folder(), stack.shows_locks()) == ("s3://states", None, True)
    assert asked == ["whoami"]


def test_a_null_that_a_refresh_omits_is_not_drift(pulumi, fake):
    """A provider that returns the outputs as it got them, as for an offline worker, has lost their nulls."""
    stored = changing(Kind.CLUSTER, outputs={"wanted": {"prune": None, "daemon": {}}})
    pulumi.state = {"resources": [stored(resource) for resource in pulumi.state["resources"]]}
    fake.world = changing(Kind.CLUSTER, outputs={"wanted": {"daemon": {}}})
    up(pulumi.stack, print)
    assert runs(pulumi, fake) == ["up --refresh"]


@pytest.mark.parametrize("confirm", [None, lambda _: None], ids=["yes", "question"])
def test_a_refresh_that_finds_drift_is_reported_once(pulumi, fake, confirm):
    lines = []
    fake.world = changing(Kind.VM, id="other")
    up(pulumi.stack, lines.append, confirm=confirm)
    assert [line.split()[0] for line in lines].count("refresh") == 1
