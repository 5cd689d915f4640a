"""What ``up`` prints before it asks, and which host keys stay pinned after it."""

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
from tests.unit.runner.states import OURS, urn

SERVICE = urn(f"{OURS}Service", "notes_app")


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv(known_hosts.VARIABLE, str(tmp_path / "known_hosts"))
    pulumi, said = FakePulumi(tmp_path), []
    pulumi.state = {"resources": []}
    return SimpleNamespace(
        pulumi=pulumi,
        said=said,
        settings=read_settings(pulumi.project, "prod"),
        run=lambda: Run(pulumi.stack, tmp_path / "session", State(), said.append),
    )


def update(old, new):
    old, new = ({"urn": SERVICE, "type": f"{OURS}Service", "custom": True, "inputs": {"image": i}} for i in (old, new))
    return {"op": "update", "urn": SERVICE, "oldState": old, "newState": new, "diffReasons": ["image"]}


def test_the_question_follows_the_plan(site):
    site.pulumi.preview = {"steps": [update("nginx:1", "nginx:2")]}
    run = site.run()
    review(run, run_silent_preview(run, site.settings, []), describe, site.said.append)
    plan, question = site.said
    assert "notes_app" in plan and "nginx:1 → nginx:2" in plan and "urn:" not in plan and "prod" in question


def test_nothing_is_asked_without_a_change(site):
    provider = {"urn": urn("pulumi:providers:pulumi", "default"), "type": "pulumi:providers:pulumi"}
    steps = [{**update("a", "a"), "op": "same"}, {"op": "create", "urn": provider["urn"], "newState": provider}]
    review(site.run(), {"steps": steps}, describe, pytest.fail)


@pytest.mark.parametrize("protected", [True, False])
def test_a_change_of_protection_alone_is_planned_asked_about_and_counted(site, protected):
    """Pulumi 3.259.0 lists it as a step `same`, and omits `protect` where it is false."""
    claim = {"urn": urn(f"{OURS}Claim", "docker-app-1"), "type": f"{OURS}Claim", "custom": True}
    claim["inputs"] = {"node": "docker-app-1"}
    old, new = [claim, {**claim, "protect": True}][:: 1 if protected else -1]
    step = {"op": "same", "urn": claim["urn"], "type": claim["type"]}
    review(site.run(), {"steps": [{**step, "oldState": old, "newState": new}]}, describe, site.said.append)
    plan, question = site.said
    assert "docker-app-1" in plan and "protected" in plan and "prod" in question
    progress = Progress(site.settings, site.said.append)
    progress.feed(json.dumps({"resOutputsEvent": {"metadata": {**step, "old": old, "new": new}}}))
    assert progress.changed == 1


def test_a_warning_of_the_plan_is_not_repeated_by_the_run(site):
    run, entry = site.run(), {"severity": "warning", "urn": urn("swarm:index:Stack", "notes")}
    review(run, {"diagnostics": [{**entry, "message": "warning: stack notes: xyzzy\n"}]}, describe, pytest.fail)
    progress = Progress(site.settings, site.said.append, warned=run.warned)
    progress.feed(json.dumps({"diagnosticEvent": {**entry, "message": "stack notes: xyzzy\n"}}))
    assert "".join(site.said).count("xyzzy") == 1


def test_a_refusal_is_printed_without_pulumis_json(site):
    site.pulumi.codes = {"preview": 255}
    site.pulumi.preview = {"diagnostics": [{"severity": "error", "urn": SERVICE, "message": "error: xyzzy\n"}]}
    with pytest.raises(CommandError) as refused:
        run_silent_preview(site.run(), site.settings, [])
    assert (site.said, refused.value.detail) == (["error: notes_app: xyzzy"], "")


def test_only_the_keys_of_deleted_nodes_are_unpinned_even_after_a_failure(site):
    def booted(node, address):
        inputs = {"node": node, "address": address, "user": "ops", "host_key": f"ssh-ed25519 {node}"}
        return {"type": f"{OURS}HostState", "urn": f"urn:x::{node}", "inputs": inputs}

    declared, left = booted("docker-app-1", "192.168.4.30"), booted("left", "10.0.0.2")
    before = {"resources": [declared, left, booted("gone", "10.0.0.3"), booted("reused", "10.0.0.4")]}
    kept = ["192.168.4.30 ssh-ed25519 docker-app-1", "10.0.0.2 ssh-ed25519 left", "10.0.0.4 ssh-ed25519 other"]
    file = known_hosts.pin([*kept, "10.0.0.3 ssh-ed25519 gone"])
    leaving = known_hosts.undeclared_lines(site.settings, State(before))
    with pytest.raises(CommandError), known_hosts.unpin_removed_nodes(site.pulumi.stack, leaving):
        site.pulumi.state = {"resources": [left]}
        raise CommandError("failed")
    assert file.read_text().splitlines() == kept
