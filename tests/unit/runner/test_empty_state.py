"""A preview without a state leaves no files behind."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.proxmox.endpoint import PLACEHOLDER_TOKEN
from proxmox_swarm.runner.empty_state import preview_without_state
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi


class Tools:
    def __init__(self) -> None:
        self.linked: list[Path] = []

    def link_plugins(self, home: Path) -> None:
        self.linked.append(home)


@pytest.fixture
def pulumi(tmp_path: Path) -> FakePulumi:
    fake = FakePulumi(tmp_path)
    for name in ("PULUMI_BACKEND_URL", "PULUMI_HOME", "PROXMOX_VE_API_TOKEN"):
        del fake.environment[name]
    return fake


def test_backend_home_and_passphrase_are_temporary(pulumi: FakePulumi) -> None:
    before = {path.name: path.read_text() for path in pulumi.project.iterdir()}
    pulumi.codes, tools = {"preview": 7}, Tools()
    assert preview_without_state(pulumi.stack, tools, ["--json"]) == 7
    preview_without_state(pulumi.stack, tools, [])
    init_call, preview_call, second_init, _ = pulumi.calls
    folder = Path(init_call["cwd"])
    assert init_call["words"] == ["stack", "init", "prod", "--non-interactive"]
    assert preview_call["words"][:3] == ["preview", "--stack", "prod"] and preview_call["words"][-1] == "--json"
    assert str(folder / "Pulumi.prod.yaml") in preview_call["words"], "the salt is written into a copy"
    assert preview_call["cwd"] == str(pulumi.project), "the program and what it includes are the project's"
    environment = preview_call["environment"]
    assert environment["PULUMI_BACKEND_URL"] == f"file://{folder / 'state'}"
    assert environment["PULUMI_HOME"] == str(folder / "home") == str(tools.linked[0])
    assert environment["PROXMOX_VE_API_TOKEN"] == PLACEHOLDER_TOKEN
    assert not RunOptions.of(environment).import_machines
    phrase = environment["PULUMI_CONFIG_PASSPHRASE"]
    assert phrase != second_init["environment"]["PULUMI_CONFIG_PASSPHRASE"]
    assert not any(phrase in word for call in pulumi.calls for word in call["words"])
    assert not folder.exists()
    assert {path.name: path.read_text() for path in pulumi.project.iterdir()} == before


def test_existing_credentials_are_used(pulumi: FakePulumi) -> None:
    pulumi.environment |= {"PROXMOX_VE_USERNAME": "root@pam", "PROXMOX_VE_PASSWORD": "x"}
    preview_without_state(pulumi.stack, Tools(), [])
    assert "PROXMOX_VE_API_TOKEN" not in pulumi.calls[-1]["environment"]


def test_a_failure_to_create_the_temporary_stack_is_reported(pulumi: FakePulumi) -> None:
    pulumi.codes, pulumi.stderr = {"stack": 255}, {"stack": "what it said"}
    with golden.raises(CommandError) as failed:
        preview_without_state(pulumi.stack, Tools(), [])
    assert failed.value.detail == "what it said"
    assert len(pulumi.calls) == 1


def test_a_missing_stack_file_is_reported(pulumi: FakePulumi) -> None:
    (pulumi.project / "Pulumi.prod.yaml").unlink()
    with golden.raises(CommandError, "Pulumi.prod.yaml"):
        preview_without_state(pulumi.stack, Tools(), [])
    assert pulumi.calls == []
