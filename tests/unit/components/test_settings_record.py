"""The state records the settings for the commands, without secret values."""

from __future__ import annotations

import json
from dataclasses import replace

import pulumi.runtime
import pytest

from proxmox_swarm.components.planning import settings_record
from proxmox_swarm.settings import reader
from proxmox_swarm.settings.record import Record
from proxmox_swarm.settings.stackfile import ENCRYPTED
from proxmox_swarm.state import Kind
from tests.unit.components.graph import prod
from tests.unit.state.records import record, state_of

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"
NODES = {"a": {"address": "a.invalid", "user": "root", "hostKey": KEY, "role": "manager"}}


def test_the_record_resolves_to_the_same_settings():
    settings = prod()
    assert (
        Record.read(settings_record.outputs(settings)["settings"]).settings(project="swarm", stack="prod") == settings
    )


def test_secrets_commands_and_secret_variables_are_left_out():
    secrets = {"typed": "canary", "read": {"command": ["vault", "canary"]}, "made": {"generate": 2}}
    settings = prod(secrets=lambda _: secrets, stacks=lambda _: {"web": {"env": {"A": "canary", "B": "plain"}}})
    text = settings_record.outputs(replace(settings, secret_variables={"web": frozenset("A")}))["settings"]
    found = Record.read(text).settings(project="swarm", stack="prod")
    assert "canary" not in text and found.secrets.keys() == secrets.keys()
    assert found.stacks["web"].env == {"A": ENCRYPTED, "B": "plain"}
    assert settings.raw["stacks"]["web"]["env"]["A"] == "canary"


@pytest.mark.parametrize("in_file", [{"secure": "v1:x"}, "another file has the encrypted value"])
def test_a_value_that_pulumi_decrypted_is_not_recorded(tmp_path, monkeypatch, in_file):
    def values(proxy):
        return {"nodes": NODES, "docker": {"daemon": {"proxies": {"http-proxy": proxy}}}}

    (file := tmp_path / "Pulumi.prod.yaml").write_text(json.dumps({"config": values(in_file)}))
    monkeypatch.setattr(pulumi.runtime, "is_config_secret", lambda key: key == "swarm:docker")
    settings = reader.read_settings(file, project="swarm", stack="prod", base=tmp_path, from_pulumi=values("canary"))
    outputs = settings_record.outputs(settings)
    assert "canary" in json.dumps(settings.docker.daemon) and "canary" not in json.dumps(outputs)
    assert bool(outputs) == isinstance(in_file, dict)


def test_deploy_adds_its_stack_to_the_record_and_keeps_the_rest():
    last = prod()
    state = state_of(record(Kind.SWARM_CLUSTER, "prod", {"clusterId": "id", **settings_record.outputs(last)}))
    now = prod(stacks=lambda _: {"new": {}}, nodes=lambda nodes: dict(list(nodes.items())[:3]))
    outputs = settings_record.after_deploy(now, state)
    found = Record.read(outputs["settings"]).settings(project="swarm", stack="prod")
    assert (outputs["clusterId"], found.nodes, {*found.stacks}) == ("id", last.nodes, {*last.stacks, "new"})
