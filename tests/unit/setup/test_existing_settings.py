"""`setup`, `hosts add` and `enroll adopt` replace only the unchanged example stack file."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.setup import host_stack, hosts, wizard
from proxmox_swarm.setup.new_stack import has_own_settings
from tests.unit.setup.test_hosts_add import FILE, ssh_hosts

__all__ = ["ssh_hosts"]

ROOT = Path(__file__).parents[3]
EXAMPLE = (ROOT / FILE).read_text()
OWN_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl me"
EDITED = {
    "value": EXAMPLE.replace("cpu: 4", "cpu: 2"),
    "comment": f"# Ask Ada first.\n{EXAMPLE}",
    "salt": f"encryptionsalt: v1:salt\n{EXAMPLE}",
}


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_the_unchanged_example_is_replaced(ssh_hosts, line_end):
    FILE.write_text(EXAMPLE, newline=line_end)
    assert not has_own_settings(FILE), "after a change of the example, update EXAMPLE_DIGEST"
    assert list(ssh_hosts.added(ssh_hosts.host("a")).nodes) == ["a"]


@pytest.mark.parametrize("placeholder", ["# - ssh-ed25519", "- ssh-ed25519"])
def test_hosts_add_extends_an_edited_example(ssh_hosts, placeholder):
    text = EXAMPLE.replace("- ssh-ed25519", f"- {OWN_KEY}\n      {placeholder}")
    FILE.write_text(text)
    assert len(ssh_hosts.added(ssh_hosts.host("a")).nodes) == 8
    assert set(text.splitlines()) < set(FILE.read_text().splitlines())


@pytest.mark.parametrize("edit", EDITED)
def test_hosts_add_refuses_an_edited_example_without_a_real_key(ssh_hosts, edit):
    FILE.write_text(EDITED[edit])
    done = ssh_hosts.add(ssh_hosts.host("a"), "--accept-new")
    assert FILE.read_text() == EDITED[edit]
    assert "access.keys" in str(done.exception)


def test_setup_refuses_an_edited_example_without_a_real_key(run_on_workstation):
    async def scenario(machine):
        FILE.write_text(EDITED["value"])
        done = await machine.setup()
        assert FILE.read_text() == EDITED["value"]
        assert "access.keys" in str(done.exception) and not machine.api.pve.access.users

    run_on_workstation(scenario)


def test_setup_keeps_settings_that_quote_the_example(run_on_workstation):
    async def scenario(machine):
        await machine.setup()
        FILE.write_text(text := f"{FILE.read_text()}# replace by yours\n")
        assert (await machine.setup()).exit_code == 0
        assert FILE.read_text() == text

    run_on_workstation(scenario)


def test_setup_keeps_a_file_that_was_saved_during_the_dialog(run_on_workstation, monkeypatch):
    monkeypatch.setattr(wizard, "_require_valid", lambda *_: FILE.write_text("# mine\n"))

    async def scenario(machine):
        assert isinstance((await machine.setup()).exception, CommandError)
        assert FILE.read_text() == "# mine\n"

    run_on_workstation(scenario)


def test_hosts_add_keeps_a_file_that_was_saved_during_the_dialog(ssh_hosts):
    ssh_hosts.host("a")
    address = hosts.Address("a.test", ssh_hosts.servers["a"].port, "pi")
    with pytest.raises(CommandError):
        host_stack.add_hosts("prod", [address], lambda _: FILE.write_text("# mine\n"), print)
    assert FILE.read_text() == "# mine\n"
