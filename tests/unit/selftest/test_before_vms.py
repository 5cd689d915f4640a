"""`selftest` up to its prompt, and `doctor --report`, against the lab's API with the token that `setup` creates."""

from __future__ import annotations

import asyncio
import os
import re
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.state import HOSTS
from proxmox_swarm.runner.environment import use_environment
from proxmox_swarm.selftest.plan import Options
from proxmox_swarm.selftest.run import FAILED, Selftest


@pytest.fixture(autouse=True)
def own_state_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)


def decline(_question: str) -> None:
    raise CommandError("declined")


async def selftest(messages: list[str]) -> str:
    use_environment("prod", os.environ)
    test = Selftest(Path.cwd(), "prod", messages.append)
    return await asyncio.to_thread(test.run, Options(), decline, keep=False, file=Path("report.yaml"))


def assert_anonymous(machine, text: str) -> None:
    token = machine.saved_variables()["PROXMOX_VE_API_TOKEN"]
    private = (*HOSTS, "192.168", "127.0.0.2", "tank", "nas", "payroll", *token.split("="), str(Path.home()))
    assert [word for word in private if re.search(rf"(?<![a-z]){re.escape(word)}", text)] == []


def test_selftest_skips_an_address_that_responds_only_to_arp(run_on_workstation) -> None:
    async def scenario(machine) -> None:
        await machine.setup()
        last = max(int(node.address.rpartition(".")[2]) for node in machine.settings().nodes.values())
        machine.api.pve.faults.add(Fault("address-taken", value=f"192.168.2.{last + 1}"))
        messages: list[str] = []
        with pytest.raises(CommandError, match="declined"):
            await selftest(messages)
        assert re.findall(r"192\.168\.2\.(\d+)", messages[-1]) == [str(last + 2), str(last + 3)]

    run_on_workstation(scenario)


@pytest.mark.parametrize(
    ("fault", "named"),
    [
        (Fault("ssh-refused", host="pve02"), "SSH to pve02"),
        (Fault("storage-offline", value="local"), "storage local of pve01"),
        (Fault("name-servers", value="100.100.100.100"), "100.100.100.100"),
    ],
    ids=lambda value: getattr(value, "kind", ""),
)
def test_a_fault_is_shown_before_the_prompt_and_written_to_the_report(run_on_workstation, fault, named) -> None:
    async def scenario(machine) -> None:
        await machine.setup()
        machine.api.pve.faults.add(fault)
        messages: list[str] = []
        assert await selftest(messages) == FAILED and named in "\n".join(messages), messages
        assert_anonymous(machine, text := await asyncio.to_thread(Path("report.yaml").read_text))
        assert [step["result"] for step in yaml.safe_load(text)["steps"]][:2] == ["failed", "not run"]

    run_on_workstation(scenario)


def test_doctor_reports_neither_other_guests_nor_storages_that_the_token_cannot_see(run_on_workstation) -> None:
    async def scenario(machine) -> None:
        await machine.setup()
        await machine.api.download()
        await machine.api.create(machine.settings().managers[0].vm_id, name="payroll")
        while "name" not in (await machine.api.get("cluster/resources", type="vm"))[0]:  # noqa: ASYNC110
            await asyncio.sleep(0.2)  # the list has the name of a new VM only after seconds
        machine.api.pve.faults.add(Fault("storage-offline", value="nas"))
        done = await machine.command("doctor", "--stack", "prod", "--report")
        assert done.exit_code == 1 and "payroll" in done.output and "nas" in done.output, done.output
        [file] = (Path.home() / ".local/state/proxmox-swarm/reports").iterdir()
        assert str(file) in done.output
        assert_anonymous(machine, file.read_text())
        assert [line for line in yaml.safe_load(file.read_text())["checks"] if "WRONG" in line and "guest-1" in line]

    run_on_workstation(scenario)
