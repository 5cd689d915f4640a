"""Commands of one's own on a node: when they run, and what becomes of one that fails."""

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


class Node:
    """A node that remembers the scripts it was given."""

    def __init__(self) -> None:
        self.ran: list[str] = []
        self.result = Result(0, b"", b"")
        self.there = True

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        return None

    def run(self, argv: tuple[str, ...], *, input: bytes, sudo: bool, timeout: float) -> Result:
        assert (argv, sudo, timeout) == (shell.SHELL, True, 600.0)
        self.ran.append(input.decode().removeprefix("export NODE_NAME=app-1\nexport NODE_ADDRESS=10.0.4.30\n"))
        return self.result

    def connect(self, *_: object) -> Node:
        if not self.there:
            raise Unreachable("connecting by SSH", target="app-1")
        return self


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    there = Node()
    monkeypatch.setattr(shell, "connect", there.connect)
    return there


def test_a_hook_runs_once_and_again_where_it_changed(node: Node) -> None:
    outs = HOOK.create(PROPS).outs or {}
    assert not HOOK.diff("app-1", outs, PROPS).changes
    changed = {**PROPS, "undo": "true"}
    assert HOOK.diff("app-1", outs, changed).changes
    HOOK.update("app-1", outs, changed)
    assert node.ran == ["tailscale up"]
    HOOK.update("app-1", outs, {**PROPS, "run": "tailscale up --ssh"})
    assert node.ran[1:] == ["tailscale up --ssh"]
    assert HOOK.diff("app-1", outs, {**PROPS, "machine": "4101"}).replaces == ["machine"]


def test_one_that_fails_says_where_and_its_last_words(node: Node) -> None:
    node.result = Result(3, b"trying\n", b"out of paper\n")
    with pytest.raises(CommandFailed) as failed:
        HOOK.create(PROPS)
    first = str(failed.value).splitlines()[0]
    golden.check(first, "hooks.afterJoin", "app-1", "10.0.4.30", "3", "out of paper")
    assert "trying" in str(failed.value) and "$ tailscale up" in str(failed.value)


def test_secrets_are_in_its_environment_and_in_no_error(node: Node) -> None:
    props = {**PROPS, "secrets": {"TS_AUTHKEY": "it's a key"}}
    outs = HOOK.create(props).outs or {}
    asked = subprocess.run(
        ["sh"], input=node.ran[0].replace("tailscale up", "echo $TS_AUTHKEY"), capture_output=True, text=True
    )
    assert asked.stdout == "it's a key\n"
    changed = {**props, "secrets": {"TS_AUTHKEY": "another"}}
    assert HOOK.diff("app-1", outs, changed).changes
    node.result = Result(1, b"", b"invalid key: another\n")
    with pytest.raises(CommandFailed) as failed:
        HOOK.update("app-1", outs, changed)
    assert len(node.ran) == 2
    assert "invalid key: (TS_AUTHKEY)" in str(failed.value) and "another" not in str(failed.value)


@pytest.mark.parametrize("there", [True, False])
def test_a_node_that_leaves_is_not_kept_by_a_hook(node: Node, there: bool, capsys: pytest.CaptureFixture[str]) -> None:
    node.result, node.there = Result(1, b"", b"no network"), there
    HOOK.delete("app-1", PROPS)
    assert node.ran == ["tailscale logout"] * there
    assert ("no network" if there else "connecting by SSH") in capsys.readouterr().err


def test_commands_that_read_do_not_eat_those_after_them(tmp_path: Path) -> None:
    def run(script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(shell.SHELL, input=script, env={"TMPDIR": str(tmp_path)}, capture_output=True, text=True)

    assert run("cat\necho after").stdout == "after\n"
    failed = run("false\necho after")
    assert (failed.returncode, failed.stdout) == (1, "") and not [*tmp_path.iterdir()]


def test_without_a_script_nothing_is_asked(node: Node) -> None:
    node.there = False
    HOOK.create({**PROPS, "run": None})
    HOOK.delete("app-1", {**PROPS, "undo": None})


def test_a_local_hook_knows_its_node_and_none_of_our_credentials(node, monkeypatch, capsys) -> None:
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "a@b!c=d")
    props = {**PROPS, "local": True, "env": {"ZONE": "$(a) 'b'"}}
    HOOK.create({**props, "run": "echo $NODE_NAME $NODE_ADDRESS $ZONE ${PROXMOX_VE_API_TOKEN:-none}"})
    assert "hook: app-1: app-1 10.0.4.30 $(a) 'b' none\n" in capsys.readouterr().err
    assert node.ran == []


def test_another_value_of_a_variable_runs_it_again(node) -> None:
    assert not HOOK.diff("app-1", PROPS, {**PROPS, "env": None, "local": None}).changes
    HOOK.update("app-1", {**PROPS, "env": {"ROUND": "1"}}, {**PROPS, "env": {"ROUND": "2"}})
    assert node.ran == ["export ROUND=2\ntailscale up"]


def test_output_shows_no_secret_however_it_is_wrapped(capsys) -> None:
    secrets = {"A": "first", "KEY": "first-line\nsecond-line\n", "EMPTY": ""}
    HOOK.create({**PROPS, "local": True, "secrets": secrets, "run": "echo $KEY; printf 'a\\033b'"})
    assert capsys.readouterr().err.splitlines()[1:] == ["hook: app-1: (KEY) (KEY)", "hook: app-1: a b"]


def test_a_local_hook_ends_at_its_deadline_with_all_that_it_started(tmp_path) -> None:
    script = f"(sleep 1; touch {tmp_path}/late) & sleep 60"
    with golden.raises(CommandTimeout, "hooks.afterJoin", "app-1", "0.1 s"):
        HOOK.create({**PROPS, "local": True, "timeout": 0.1, "run": script})
    time.sleep(1.2)
    assert not (tmp_path / "late").exists()


def test_a_node_that_stays_does_not_leave_because_its_hooks_were_taken_out(node: Node) -> None:
    MemberProvider().check({}, {"node": "app-1"})
    HOOK.delete("app-1", PROPS)
    assert node.ran == []


def test_more_time_is_recorded_for_the_leave_and_runs_nothing(node: Node) -> None:
    patient = {**PROPS, "timeout": 3600.0}
    assert HOOK.diff("app-1", PROPS, patient).changes
    assert HOOK.update("app-1", PROPS, patient).outs["timeout"] == 3600.0 and node.ran == []
