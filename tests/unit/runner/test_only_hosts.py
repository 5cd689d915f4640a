"""A stack that has only existing hosts needs nothing of Proxmox VE, and is not described as VMs."""

from __future__ import annotations

import json
import re
from pathlib import Path

import asyncssh
import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.common.errors import AuthenticationFailed, Unreachable
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.host import prerequisites
from proxmox_swarm.operations import doctor, host_checks
from proxmox_swarm.plan.model import Impact
from proxmox_swarm.plan.nodes import Step, of_node
from proxmox_swarm.runner import reachability
from proxmox_swarm.runner.environment import use_tools
from proxmox_swarm.runner.operations.preview import Refresh, preview
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.scope import deletion
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.state import Kind
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.state.records import record, state_of

FOR_VMS = re.compile(r"VM|boot|adopted|image|machine is")
INPUTS = {"node": "ida", "address": "ida.test", "role": "manager", "shared": True}


def host(name: str, **keys) -> dict:
    key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
    return {"address": f"{name}.test", "user": "pi", "hostKey": key, **keys}


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    fake = FakePulumi(tmp_path)
    nodes = {"ida": host("ida", role="manager"), "otto": host("otto", mayBeOffline=True)}
    (fake.project / "Pulumi.prod.yaml").write_text(json.dumps({"config": {"swarm:nodes": nodes}}))
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_SWARM_SSH_KEY", "SSH_AUTH_SOCK"):
        fake.environment.pop(name, None)
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "user/.ssh").mkdir(parents=True)
    fake.environment["HOME"] = str(tmp_path / "user")
    monkeypatch.setenv("HOME", fake.environment["HOME"])
    monkeypatch.chdir(fake.project)
    fake.state = {"resources": []}
    return fake


@pytest.mark.parametrize(("stack", "needed"), [("prod", []), ("vms", [True]), ("missing", []), (None, [])])
def test_the_plugin_is_fetched_only_for_a_stack_with_proxmox(pulumi, monkeypatch, stack, needed):
    Path("Pulumi.vms.yaml").write_text("config: {swarm:include: [more.yaml]}")
    Path("more.yaml").write_text("proxmox: {endpoints: ['https://pve.test:8006']}")
    tools, asked = toolchain.Toolchain(Path("/bin"), None, Path("/bin/docker")), []
    monkeypatch.setattr(toolchain, "locate", lambda plugin: None if plugin else tools)
    monkeypatch.setattr(toolchain, "ensure", lambda _, plugin: asked.append(plugin) or tools)
    use_tools({}, print, to_run=stack).link_plugins(Path("home"))
    assert [plugin for plugin in asked if plugin] == needed
    assert not Path("home/plugins").exists()


@pytest.mark.parametrize(("file", "obstacle"), [("id_rsa", ""), ("id_rsa.pub", reachability.NO_KEY)])
def test_an_ssh_key_is_all_that_a_preview_needs_to_refresh(pulumi, file, obstacle):
    (Path.home() / ".ssh" / file).touch()
    preview(pulumi.stack, print, refresh=(refresh := Refresh()))
    assert refresh.obstacle == obstacle
    assert ("--refresh" in pulumi.calls[-1]["words"]) == (not obstacle)
    assert has_credentials(read_settings(pulumi.project, "prod")) == (not obstacle)


def test_progress_plan_and_destroy_describe_hosts(pulumi):
    messages = []
    progress = Progress(read_settings(pulumi.project, "prod"), messages.append)
    for name in ("ida", "otto"):
        metadata = {"op": "create", "type": Kind.HOST_STATE, "urn": f"urn::{Kind.HOST_STATE}::{name}"}
        progress.feed(json.dumps({"resOutputsEvent": {"metadata": metadata}}))
    assert "2 of 2" in messages[0]
    new = of_node("ida", [Step("create", Kind.MEMBER, "ida", {}, INPUTS, on_existing_host=True)], [])
    removed = of_node(
        "ida", [Step("delete", Kind.MEMBER, "ida", INPUTS, {}, on_existing_host=True)], [], lambda: ["shop_db"]
    )
    assert (new.impact, removed.impact) == (Impact.NEW, Impact.DOWN)
    assert "ida.test" in new.words and "shop_db" in removed.words
    rows = deletion.summary(state_of(record(Kind.MEMBER, "ida", INPUTS)), [])
    assert "ida" in rows[0]
    assert not FOR_VMS.findall("\n".join([*messages, new.words, removed.words, *rows]))


def test_the_doctor_checks_hosts_before_the_first_up_and_not_proxmox(pulumi, monkeypatch):
    def check(target):
        raise (Unreachable if target.node == "otto" else AuthenticationFailed)("logging in", cause="no")

    monkeypatch.setattr(prerequisites, "check", check)
    monkeypatch.setattr(doctor.preflight, "checks", pytest.fail)
    monkeypatch.setattr(doctor, "_backend", lambda *_: host_checks.Finding("backend", "none"))
    *_, ida, otto = doctor.findings("prod", pulumi.project)
    assert "ida" in ida.what and ida.blocks
    assert "otto" in otto.what and otto.problem and not otto.blocks
