"""Hooks on a node: when they run, and how failures are handled."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandFailed, CommandTimeout, Unreachable
from proxmox_swarm.host.features import hook as shell
from proxmox_swarm.host.ssh.connection import Result
from proxmox_swarm.providers.nodes import hook
from proxmox_swarm.providers.swarm.member import MemberProvider
from tests import golden

HOOK = hook.HookProvider()
PROPS: dict[str, Any] = {
    "node": "app-1", "address": "10.0.4.30", "user": "ops", "host_key": "ssh-ed25519 AAAA", "machine": "4100",
    "timeout": 600.0, "moments": {"run": "hooks.afterJoin", "undo": "hooks.beforeLeave"},
    "run": "tailscale up", "undo": "tailscale logout",
}  # fmt: skip


class FakeShell:
    """A fake node that records the scripts it runs."""

    def __init__(self) -> None:
        self.scripts: list[str] = []
        self.result = Result(0, b"", b"")
        self.online = True

    def __enter__(self) -> FakeShell:
        return self

    def __exit__(self, *_: object) -> None:
        return None

    def run(self, argv: tuple[str, ...], *, input: bytes, sudo: bool, timeout: float) -> Result:
        assert (argv, sudo, timeout) == (shell.SHELL, True, 600.0)
        self.scripts.append(input.decode().removeprefix("export NODE_NAME=app-1\nexport NODE_ADDRESS=10.0.4.30\n"))
        return self.result

    def connect(self, *_: object) -> FakeShell:
        if not self.online:
            raise Unreachable("connecting by SSH", target="app-1")
        return self


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> FakeShell:
    fake = FakeShell()
    monkeypatch.setattr(shell, "connect", fake.connect)
    return fake


def test_a_hook_runs_once_and_again_when_its_script_changes(node: FakeShell) -> None:
    outs = HOOK.create(PROPS).outs or {}
    assert not HOOK.diff("app-1", outs, PROPS).changes
    changed = {**PROPS, "undo": "true"}
    assert HOOK.diff("app-1", outs, changed).changes
    HOOK.update("app-1", outs, changed)
    assert node.scripts == ["tailscale up"]
    HOOK.update("app-1", outs, {**PROPS, "run": "tailscale up --ssh"})
    assert node.scripts[1:] == ["tailscale up --ssh"]
    assert HOOK.diff("app-1", outs, {**PROPS, "machine": "4101"}).replaces == ["machine"]


def test_a_failed_hook_reports_the_node_and_its_last_output(node: FakeShell) -> None:
    node.result = Result(3, b"trying\n", b"out of paper\n")
    with pytest.raises(CommandFailed) as failed:
        HOOK.create(PROPS)
    first = str(failed.value).splitlines()[0]
    golden.check(first, "hooks.afterJoin", "app-1", "10.0.4.30", "3", "out of paper")
    assert "trying" in str(failed.value) and "$ tailscale up" in str(failed.value)


def test_secrets_are_passed_in_the_environment_and_redacted_in_errors(node: FakeShell) -> None:
    props = {**PROPS, "secrets": {"TS_AUTHKEY": "it's a key"}}
    outs = HOOK.create(props).outs or {}
    result = subprocess.run(
        ["sh"], input=node.scripts[0].replace("tailscale up", "echo $TS_AUTHKEY"), capture_output=True, text=True
    )
    assert result.stdout == "it's a key\n"
    changed = {**props, "secrets": {"TS_AUTHKEY": "another"}}
    assert HOOK.diff("app-1", outs, changed).changes
    node.result = Result(1, b"", b"invalid key: another\n")
    with pytest.raises(CommandFailed) as failed:
        HOOK.update("app-1", outs, changed)
    assert len(node.scripts) == 2
    assert "invalid key: (TS_AUTHKEY)" in str(failed.value) and "another" not in str(failed.value)


@pytest.mark.parametrize("online", [True, False])
def test_a_failed_before_leave_hook_does_not_block_the_removal(
    node: FakeShell, online: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    node.result, node.online = Result(1, b"", b"no network"), online
    HOOK.delete("app-1", PROPS)
    assert node.scripts == ["tailscale logout"] * online
    assert ("no network" if online else "connecting by SSH") in capsys.readouterr().err


def test_a_command_that_reads_stdin_does_not_consume_the_script(tmp_path: Path) -> None:
    def run(script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(shell.SHELL, input=script, env={"TMPDIR": str(tmp_path)}, capture_output=True, text=True)

    assert run("cat\necho after").stdout == "after\n"
    failed = run("false\necho after")
    assert (failed.returncode, failed.stdout) == (1, "") and not [*tmp_path.iterdir()]


def test_a_hook_without_a_script_does_not_connect(node: FakeShell) -> None:
    node.online = False
    HOOK.create({**PROPS, "run": None})
    HOOK.delete("app-1", {**PROPS, "undo": None})


def test_a_local_hook_gets_the_node_variables_but_no_proxmox_credentials(node, monkeypatch, capsys) -> None:
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "a@b!c=d")
    props = {**PROPS, "local": True, "env": {"ZONE": "$(a) 'b'"}}
    HOOK.create({**props, "run": "echo $NODE_NAME $NODE_ADDRESS $ZONE ${PROXMOX_VE_API_TOKEN:-none}"})
    assert "hook: app-1: app-1 10.0.4.30 $(a) 'b' none\n" in capsys.readouterr().err
    assert node.scripts == []


def test_a_changed_variable_runs_the_hook_again(node) -> None:
    assert not HOOK.diff("app-1", PROPS, {**PROPS, "env": None, "local": None}).changes
    HOOK.update("app-1", {**PROPS, "env": {"ROUND": "1"}}, {**PROPS, "env": {"ROUND": "2"}})
    assert node.scripts == ["export ROUND=2\ntailscale up"]


def test_multiline_and_overlapping_secrets_are_redacted_in_the_output(capsys) -> None:
    secrets = {"A": "first", "KEY": "first-line\nsecond-line\n", "EMPTY": ""}
    HOOK.create({**PROPS, "local": True, "secrets": secrets, "run": "echo $KEY; printf 'a\\033b'"})
    assert capsys.readouterr().err.splitlines()[1:] == ["hook: app-1: (KEY) (KEY)", "hook: app-1: a b"]


def test_a_timeout_kills_a_local_hook_and_its_child_processes(tmp_path) -> None:
    script = f"(sleep 1; touch {tmp_path}/late) & sleep 60"
    with golden.raises(CommandTimeout, "hooks.afterJoin", "app-1", "0.1 s"):
        HOOK.create({**PROPS, "local": True, "timeout": 0.1, "run": script})
    time.sleep(1.2)
    assert not (tmp_path / "late").exists()


def test_removing_the_hooks_of_a_remaining_node_does_not_run_before_leave(node: FakeShell) -> None:
    MemberProvider().check({}, {"node": "app-1"})
    HOOK.delete("app-1", PROPS)
    assert node.scripts == []


def test_a_changed_timeout_is_recorded_without_running_the_hook(node: FakeShell) -> None:
    longer_timeout = {**PROPS, "timeout": 3600.0}
    assert HOOK.diff("app-1", PROPS, longer_timeout).changes
    assert HOOK.update("app-1", PROPS, longer_timeout).outs["timeout"] == 3600.0 and node.scripts == []
