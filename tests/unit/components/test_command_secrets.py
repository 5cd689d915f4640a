"""When the program runs a secret's command, and which value it takes when it does not."""

from __future__ import annotations

import json
import os
import shlex
from pathlib import Path

import pulumi
import pytest
from pulumi import runtime

from proxmox_swarm.common.run_options import with_lenient_rules
from proxmox_swarm.components import stack_config
from proxmox_swarm.proxmox.endpoint import PLACEHOLDER_TOKEN
from proxmox_swarm.runner.secret_values import with_secret_values
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.secret_commands import KEEP_VARIABLE
from proxmox_swarm.settings.stackfile import ENCRYPTED
from tests.unit.components import graph

COMMAND = ["sh", "-c", "echo >> runs; echo new"]
SECRETS = {"a": {"command": COMMAND}, "b": {"command": COMMAND}}
CREDENTIALS = {"PROXMOX_VE_API_TOKEN": "root@pam!swarm=1"}


@pytest.fixture
def read(tmp_path, monkeypatch):
    """Read the settings as the program does; return the value of both secrets, and how often the command has run."""
    monkeypatch.chdir(tmp_path)
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"):
        monkeypatch.delenv(name, raising=False)
    Path("runs").touch()

    def start(*, preview, variables, deployed=COMMAND, **sections):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        outputs = {"secretCommands": {**graph.SECRET, "value": {shlex.join(deployed): "old"}}}
        state = {"urn:pulumi:prod::swarm::swarm:index:Workloads::workloads": {"outputs": outputs}}
        changed = {f"swarm:{key}": json.dumps(value) for key, value in {"secrets": SECRETS, **sections}.items()}
        found = []

        def program():
            runtime.set_all_config(graph.stack_config() | changed)
            found.append(stack_config.read_settings())

        graph.run(program, preview=preview, state=state)
        (value,) = {found[0].typed_secret(name) for name in SECRETS}
        return value, len(Path("runs").read_text())

    return start


@pytest.mark.parametrize(
    ("preview", "variables", "expected"),
    [
        (False, CREDENTIALS, ("new", 1)),
        (True, CREDENTIALS, ("new", 1)),
        (True, {}, ("old", 0)),
        (True, {"PROXMOX_VE_API_TOKEN": PLACEHOLDER_TOKEN}, ("old", 0)),
        (True, with_lenient_rules(CREDENTIALS), ("old", 0)),
        (False, {**CREDENTIALS, KEEP_VARIABLE: "1"}, ("old", 0)),
    ],
    ids=["up", "preview", "plain preview without credentials", "plan without credentials", "drift", "keep"],
)
def test_a_deployed_secret_command_runs_again_or_keeps_its_value_depending_on_the_run(
    read, preview, variables, expected
):
    assert read(preview=preview, variables=variables) == expected


@pytest.mark.parametrize("variables", [{}, CREDENTIALS])
def test_no_preview_runs_a_new_command(read, variables):
    assert read(preview=True, variables=variables, deployed=["other"]) == (ENCRYPTED, 0)


def test_the_placeholder_is_never_deployed(read):
    assert read(preview=False, variables={KEEP_VARIABLE: "1"}, deployed=["other"]) == ("new", 1)


def test_one_up_runs_a_command_once(read, tmp_path):
    settings = graph.prod(secrets=lambda _: SECRETS)
    stack = with_secret_values(Stack("prod", tmp_path, {"PATH": os.defpath, **CREDENTIALS}), settings, print)
    for preview in (True, False):
        assert read(preview=preview, variables=stack.environment, deployed=["other"]) == ("new", 1)


def test_command_output_is_validated_like_a_secret_in_the_stack_file(read):
    mount = {"type": "ceph", "source": "192.168.4.2:/", "path": "/mnt/a", "user": "swarm", "secret": "a"}
    with pytest.raises(pulumi.RunError, match=r"secrets\.a.*ceph auth get-key") as refused:
        read(preview=False, variables=CREDENTIALS, os={"mounts": [mount]})
    assert "new" not in str(refused.value)
