"""NodeCommand: its inputs to pulumi-command, and their behavior in a shell."""

from __future__ import annotations

import json
import subprocess
import sys

import asyncssh
import pulumi
import pytest
from pulumi import _types
from pulumi_command import remote

from proxmox_swarm.common.errors import HostKeyMismatch
from proxmox_swarm.components.node_command import NodeCommand, NodeCommandArgs
from proxmox_swarm.components.node_ref import NodeRef, OutdatedOutputs, UnknownNode
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.components.swarm_ref import SwarmRef
from tests.unit.components.graph import PRIVATE, SECRET, prod, run

NAME = "docker-app-2"
ACCESS = {"node": NAME, "address": "192.168.4.31", "user": "ansible", "host_key": "ssh-ed25519 AAAA"}
ROOT_LOGIN = NodeRef(NAME, "192.168.4.31", "root", "ssh-ed25519 AAAA", "e1")


@pytest.fixture(autouse=True)
def known_hosts(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))
    monkeypatch.delenv("PROXMOX_SWARM_SSH_JUMP", raising=False)
    (tmp_path / ".ssh").mkdir()
    return tmp_path / ".ssh" / "known_hosts"


def public_key(kind):
    return " ".join(asyncssh.generate_private_key(kind).export_public_key().decode().split()[:2])


def plain(value):
    return value["value"] if isinstance(value, dict) and SECRET.items() <= value.items() else value


def command(script="true", preview=False, **args):
    return run(lambda: NodeCommand("x", NodeCommandArgs(ROOT_LOGIN, script, **args)), preview=preview)["Command x"]


def in_cluster(find):
    def program():
        cluster = SwarmCluster("prod", prod(), endpoint="https://pve01:8006/", established=True)
        NodeCommand("x", NodeCommandArgs(find(cluster), "true"))

    return run(program)


def in_other_project(name=NAME, **node):
    def program():
        swarm = SwarmRef.of(pulumi.StackReference("organization/swarm/prod"))
        NodeCommand("x", NodeCommandArgs(swarm.node(name), "true"))

    access = {"managers": [ACCESS], "nodes": [ACCESS]}
    return run(program, {"access": access, "clusterId": "c1", "nodes": [{"name": NAME, **node}]})["Command x"]


def execute(resource):
    """Run the command line in a shell, as sshd does."""
    line, stdin = resource.inputs["create"], plain(resource.inputs["stdin"])
    return subprocess.run(["sh", "-c", line], input=stdin, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("find", [lambda cluster: cluster.node(NAME), lambda cluster: cluster.ref().node(NAME)])
def test_a_node_command_runs_after_the_join_with_the_host_key_and_no_private_key(find, monkeypatch, tmp_path):
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(tmp_path / "key"))
    graph = in_cluster(find)
    inputs = graph["Command x"].inputs
    assert graph.direct("Command x") == {f"Member {NAME}", f"FirstBoot {NAME}"}
    given = {key: value for key, value in plain(inputs["connection"]).items() if isinstance(value, str)}
    assert given == {"host": "192.168.4.31", "user": "ansible", "hostKey": f"ssh-ed25519 {NAME}"}
    assert inputs["triggers"] == [f"engine id of {NAME}"]
    assert inputs["create"].startswith("sudo -n -- ")
    assert PRIVATE not in json.dumps(inputs) and str(tmp_path) not in json.dumps(inputs)
    assert "delete" not in inputs


def test_a_rebuild_triggers_a_node_command_in_another_project():
    before, after = in_other_project(engineId="e1").inputs, in_other_project(engineId="e2").inputs
    assert [key for key in before if before[key] != after[key]] == ["triggers"]
    assert plain(after["connection"])["hostKey"] == ACCESS["host_key"]


def test_an_unknown_node_is_refused_with_the_known_names():
    with pytest.raises(UnknownNode, match=f"typo.*{NAME}"):
        in_cluster(lambda cluster: cluster.node("typo"))
    with pytest.raises(UnknownNode, match=f"typo.*{NAME}"):
        in_other_project("typo", engineId="e1")


def test_stack_outputs_without_an_engine_id_are_refused():
    with pytest.raises(OutdatedOutputs, match=NAME):
        in_other_project()


def test_the_inputs_match_the_pulumi_command_schema(known_hosts, monkeypatch):
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", "me@gate.example.org")
    known_hosts.write_text(f"gate.example.org {public_key('ssh-ed25519')}\n")
    resource = command(secrets={"A": "b"})
    connection = plain(resource.inputs["connection"])
    options = {*resource.request.ignoreChanges, *resource.request.replaceOnChanges} - {"triggers[*]"}
    assert resource.request.type == "command:remote:Command"
    for names, declared in (
        ({*resource.inputs, *options}, remote.CommandArgs),
        (connection, remote.ConnectionArgs),
        (connection["proxy"], remote.ProxyConnectionArgs),
    ):
        assert set(names) <= set(_types.input_type_types(declared))
    assert set(resource.request.additionalSecretOutputs) <= set(_types.resource_types(remote.Command))


@pytest.mark.parametrize(
    ("jump", "entry", "host", "port"),
    [
        ("me@gate.example.org", "gate.example.org", "gate.example.org", 22),
        ("me@192.0.2.1:2222", "[192.0.2.1]:2222", "192.0.2.1", 2222),
        ("me@[2001:db8::1]", "2001:db8::1", "2001:db8::1", 22),
    ],
)
def test_the_jump_host_is_pinned_by_a_key_that_the_provider_can_use(known_hosts, monkeypatch, jump, entry, host, port):
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", jump)
    usable, revoked = public_key("ecdsa-sha2-nistp256"), public_key("ssh-ed25519")
    lines = [f"{entry} {key}" for key in (public_key("ssh-rsa"), revoked, usable)]
    known_hosts.write_text("\n".join([*lines, f"@revoked {entry} {revoked}", f"other {public_key('ssh-ed25519')}"]))
    proxy = plain(command().inputs["connection"])["proxy"]
    assert (proxy["user"], proxy["host"], proxy["port"], proxy["hostKey"]) == ("me", host, port, usable)


@pytest.mark.parametrize("kind", [None, "ssh-rsa"])
def test_a_jump_host_without_a_usable_key_is_refused_in_the_preview(known_hosts, monkeypatch, kind):
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", "me@gate.example.org")
    if kind:
        known_hosts.write_text(f"gate.example.org {public_key(kind)}\n")
    with pytest.raises(HostKeyMismatch, match=r"gate\.example\.org"):
        command(preview=True)


def test_values_reach_the_script_as_text_and_no_command_consumes_the_script():
    value = 'it\'s $(echo no) `echo no`\n\\ "two"'
    result = execute(command('cat\nprintf "%s|" "$NODE_NAME" "$NODE_ADDRESS" "$A"', env={"A": value}))
    assert (result.returncode, result.stdout) == (0, f"{NAME}|192.168.4.31|{value}|")


def test_the_script_stops_at_its_first_failure_and_at_the_timeout():
    result = execute(command("sh -c 'exit 3'\necho reached"))
    assert (result.returncode, result.stdout) == (3, "")
    assert execute(command("sleep 30", timeout=1)).returncode == 124


def test_secrets_are_encrypted_and_so_is_the_output():
    resource = command('printf %s "$TOKEN"', secrets={"TOKEN": "hunter2"})
    assert SECRET.items() <= resource.inputs["stdin"].items()
    assert [key for key, value in resource.inputs.items() if "hunter2" in json.dumps(value)] == ["stdin"]
    assert {"stdout", "stderr"} <= set(resource.request.additionalSecretOutputs)
    assert resource.inputs["logging"] == "none"
    assert execute(resource).stdout == "hunter2"


@pytest.mark.parametrize(
    ("args", "named"), [({"env": {"A;b": ""}}, "A;b"), ({"secrets": {"1": ""}}, "'1'"), ({"timeout": 0}, "timeout")]
)
def test_invalid_arguments_are_refused(args, named):
    with pytest.raises(ValueError, match=named):
        command(**args)


def test_up_warns_when_there_is_no_agent(monkeypatch):
    warnings = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: warnings.append(text))
    command()
    monkeypatch.delenv("SSH_AUTH_SOCK")
    command(preview=True)
    assert warnings == []
    command()
    assert len(warnings) == 1 and NAME in warnings[0]


def test_programs_without_a_node_command_do_not_import_pulumi_command():
    modules = ", ".join(f"proxmox_swarm.components.{name}" for name in ("program", "stack", "swarm_ref"))
    code = f"import sys, {modules}; sys.exit('pulumi_command' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True, timeout=120)
