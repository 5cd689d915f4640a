"""Every command finds a node in the same way, also after an edit of the settings that `up` has not applied."""

import json
import shutil
from pathlib import Path

import pytest

from proxmox_swarm.operations.nodes import connect, drain
from proxmox_swarm.operations.recovery import unlock
from proxmox_swarm.project.declaration import read_declaration
from proxmox_swarm.runner import environment
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.state import Kind, UnreadableState
from tests.unit.state.records import record

ROOT = Path(__file__).parents[3]
NODE, DEPLOYED = "docker-app-1", "192.168.4.30"
CHECKPOINT = ".pulumi/stacks/swarm/prod.json"


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The example project after an `up`, with its state in a file backend."""
    for name in ("Pulumi.yaml", "Pulumi.prod.yaml"):
        shutil.copy(ROOT / name, tmp_path)
    shutil.copytree(ROOT / "stacks", tmp_path / "stacks")
    for variable in ("XDG_STATE_HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(variable, str(tmp_path))
    monkeypatch.setenv("PULUMI_BACKEND_URL", f"file://{tmp_path}")
    monkeypatch.setattr(environment, "use_tools", lambda *_, **__: None)
    nodes = read_settings(tmp_path, "prod").nodes.values()
    same = {"availability": "active", "labels": {}}
    outputs = {
        "clusterId": "c1",
        "sshUser": "ansible",
        "sshHostKeys": {node.name: f"ssh-ed25519 {node.name}" for node in nodes},
        "nodes": [{"name": n.name, "address": n.address, "role": n.role, "vmId": n.vm_id, **same} for n in nodes],
    }
    (tmp_path / CHECKPOINT).parent.mkdir(parents=True)
    write_state(tmp_path, [record(Kind.ROOT, "swarm-prod", outputs)])
    return tmp_path


def write_state(project, resources):
    (project / CHECKPOINT).write_text(json.dumps({"version": 3, "checkpoint": {"latest": {"resources": resources}}}))


@pytest.mark.parametrize("ip", ["130", "[not an address]"])
def test_all_commands_use_the_deployed_address(project, monkeypatch, ip):
    file = project / "Pulumi.prod.yaml"
    assert "ip: 30" in file.read_text()
    file.write_text(file.read_text().replace("ip: 30", f"ip: {ip}"))
    used, messages = {}, []
    monkeypatch.setattr(drain.manual_drain, "drain", lambda _, target, *a, **k: used.update(drain=target))
    monkeypatch.setattr(drain.manual_drain, "undrain", lambda _, target, *a: used.update(undrain=target))
    monkeypatch.setattr(unlock.autolock, "unlock_managers", lambda swarm, _: used.update(unlock=swarm.managers[0]))
    monkeypatch.setattr(connect, "run_ssh", lambda target, *a, **k: used.update(connect=target))

    used["status"] = read_declaration("prod", project).inventory.expected[0].target
    connect.connect("prod", project, NODE, [])
    drain.drain("prod", project, NODE, "new disk", messages.append)
    drain.undrain("prod", project, NODE)
    unlock.unlock("prod", project, "key")

    addresses = {command: target.address for command, target in used.items()}
    assert addresses == dict.fromkeys(("status", "connect", "drain", "undrain", "unlock"), DEPLOYED)
    assert any("settings" in line for line in messages) == (ip != "130")


def test_a_command_that_changes_the_swarm_does_not_use_the_local_copy(project):
    read_declaration("prod", project)
    write_state(project, "damaged")
    with pytest.raises(UnreadableState):
        drain.drain("prod", project, NODE, "new disk", print)
    assert "local copy" in read_declaration("prod", project).warnings[0]
