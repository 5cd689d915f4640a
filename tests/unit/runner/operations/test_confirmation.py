"""The output of ``up`` before its prompt, and the host keys that stay pinned afterwards."""

import json
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.plan import describe
from proxmox_swarm.runner import known_hosts
from proxmox_swarm.runner.operations.confirmation import review, run_silent_preview
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.run import Run
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.state import State
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import DYNAMIC_PREFIX, urn

SERVICE = urn(f"{DYNAMIC_PREFIX}Service", "notes_app")


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv(known_hosts.VARIABLE, str(tmp_path / "known_hosts"))
    pulumi, messages = FakePulumi(tmp_path), []
    pulumi.state = {"resources": []}
    return SimpleNamespace(
        pulumi=pulumi,
        messages=messages,
        settings=read_settings(pulumi.project, "prod"),
        run=lambda: Run(pulumi.stack, tmp_path / "session", State(), messages.append),
    )


def update(old, new):
    old, new = (
        {"urn": SERVICE, "type": f"{DYNAMIC_PREFIX}Service", "custom": True, "inputs": {"image": i}} for i in (old, new)
    )
    return {"op": "update", "urn": SERVICE, "oldState": old, "newState": new, "diffReasons": ["image"]}


def test_the_prompt_follows_the_plan(site):
    site.pulumi.preview = {"steps": [update("nginx:1", "nginx:2")]}
    run = site.run()
    review(run, run_silent_preview(run, site.settings, []), describe, site.messages.append)
    plan, question = site.messages
    assert "notes_app" in plan and "nginx:1 → nginx:2" in plan and "urn:" not in plan and "prod" in question


def test_there_is_no_prompt_without_a_change(site):
    provider = {"urn": urn("pulumi:providers:pulumi", "default"), "type": "pulumi:providers:pulumi"}
    steps = [{**update("a", "a"), "op": "same"}, {"op": "create", "urn": provider["urn"], "newState": provider}]
    review(site.run(), {"steps": steps}, describe, pytest.fail)


@pytest.mark.parametrize("protected", [True, False])
def test_a_protection_only_change_is_planned_confirmed_and_counted(site, protected):
    """Pulumi 3.259.0 lists it as a step `same`, and omits `protect` where it is false."""
    claim = {"urn": urn(f"{DYNAMIC_PREFIX}Claim", "docker-app-1"), "type": f"{DYNAMIC_PREFIX}Claim", "custom": True}
    claim["inputs"] = {"node": "docker-app-1"}
    old, new = [claim, {**claim, "protect": True}][:: 1 if protected else -1]
    step = {"op": "same", "urn": claim["urn"], "type": claim["type"]}
    review(site.run(), {"steps": [{**step, "oldState": old, "newState": new}]}, describe, site.messages.append)
    plan, question = site.messages
    assert "docker-app-1" in plan and "protected" in plan and "prod" in question
    progress = Progress(site.settings, site.messages.append)
    progress.feed(json.dumps({"resOutputsEvent": {"metadata": {**step, "old": old, "new": new}}}))
    assert progress.changed == 1


def test_a_warning_of_the_plan_is_not_repeated_by_the_run(site):
    run, entry = site.run(), {"severity": "warning", "urn": urn("swarm:index:Stack", "notes")}
    review(run, {"diagnostics": [{**entry, "message": "warning: stack notes: xyzzy\n"}]}, describe, pytest.fail)
    progress = Progress(site.settings, site.messages.append, warned=run.warned)
    progress.feed(json.dumps({"diagnosticEvent": {**entry, "message": "stack notes: xyzzy\n"}}))
    assert "".join(site.messages).count("xyzzy") == 1


def test_a_refusal_is_printed_without_the_pulumi_json(site):
    site.pulumi.codes = {"preview": 255}
    site.pulumi.preview = {"diagnostics": [{"severity": "error", "urn": SERVICE, "message": "error: xyzzy\n"}]}
    with pytest.raises(CommandError) as refused:
        run_silent_preview(site.run(), site.settings, [])
    assert (site.messages, refused.value.detail) == (["error: notes_app: xyzzy"], "")


def test_only_the_keys_of_deleted_nodes_are_unpinned_even_after_a_failure(site):
    def booted(node, address):
        inputs = {"node": node, "address": address, "user": "ops", "host_key": f"ssh-ed25519 {node}"}
        return {"type": f"{DYNAMIC_PREFIX}HostState", "urn": f"urn:x::{node}", "inputs": inputs}

    declared, left = booted("docker-app-1", "192.168.4.30"), booted("left", "10.0.0.2")
    before = {"resources": [declared, left, booted("gone", "10.0.0.3"), booted("reused", "10.0.0.4")]}
    kept = ["192.168.4.30 ssh-ed25519 docker-app-1", "10.0.0.2 ssh-ed25519 left", "10.0.0.4 ssh-ed25519 other"]
    file = known_hosts.pin([*kept, "10.0.0.3 ssh-ed25519 gone"])
    leaving = known_hosts.undeclared_lines(site.settings, State(before))
    with pytest.raises(CommandError), known_hosts.unpin_removed_nodes(site.pulumi.stack, leaving):
        site.pulumi.state = {"resources": [left]}
        raise CommandError("failed")
    assert file.read_text().splitlines() == kept
