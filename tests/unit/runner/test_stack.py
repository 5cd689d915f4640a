"""``Stack``: the errors of failed commands, reading the state, and creating a stack."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import stack as module
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import UnreadableState
from tests import golden


def test_only_the_errors_of_a_failed_command_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PROXMOX_SWARM_DEBUG", raising=False)
    text = "Refreshing (lab):\n ~ x refreshing\nDiagnostics:\n    error: refreshing x: 1 error:\n    \t* no route\nOutputs:\n"
    assert module._errors(text + text) == "error: refreshing x: 1 error:\n* no route"
    assert module._errors("what is this") == "what is this"
    locked = module._errors("error: VM is locked (backup)")
    golden.check(locked, "error: VM is locked (backup)")
    monkeypatch.setenv("PROXMOX_SWARM_DEBUG", "1")
    assert module._errors(text) == text


@pytest.mark.parametrize(("url", "expected"), [("file://./there", "{project}/there"), ("file:///a/b?x=1", "/a/b")])
def test_the_state_folder_comes_from_the_file_backend_url(tmp_path: Path, url: str, expected: str) -> None:
    stack = Stack("prod", tmp_path, {"PULUMI_BACKEND_URL": url})
    assert stack.state_folder() == Path(expected.format(project=tmp_path))


def test_a_tilde_in_the_backend_url_is_the_home_of_the_account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The CLI also ignores HOME here."""
    import pwd

    monkeypatch.setenv("HOME", "/elsewhere")
    stack = Stack("prod", tmp_path, {"PULUMI_BACKEND_URL": "file://~/swarm-state"})
    assert stack.state_folder() == Path(pwd.getpwuid(os.getuid()).pw_dir) / "swarm-state"


@pytest.mark.parametrize(
    "content", [None, b"\x1f\x8b", b'{"version": 4, "checkpoint": {}}', b'{"version": 3, "deployment": {}}']
)
def test_a_state_in_an_unknown_format_is_read_through_the_cli(
    content: bytes | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "Pulumi.yaml").write_text("name: swarm\n")
    file = tmp_path / "state" / ".pulumi/stacks" / "swarm" / "prod.json"
    file.parent.mkdir(parents=True)
    if content is not None:
        file.write_bytes(content)
    responses = {"export": '{"deployment": {"resources": []}}', "output": '{"a": 1}'}
    monkeypatch.setattr(Stack, "run", lambda _stack, *words: responses[words[1]])
    stack = Stack("prod", tmp_path, {"PULUMI_BACKEND_URL": (tmp_path / "state").as_uri()})
    assert (stack.deployment(), stack.outputs()) == ({"resources": []}, {"a": 1})


def test_stack_init_gets_the_name_only_once(tmp_path: Path) -> None:
    """The CLI refuses a name that is also passed as an option."""
    (tmp_path / "pulumi").write_text('#!/bin/sh\necho "$@" >said\n')
    (tmp_path / "pulumi").chmod(0o755)
    Stack("prod", tmp_path, {"PATH": f"{tmp_path}:{os.environ['PATH']}"}).create()
    assert (tmp_path / "said").read_text() == "stack init prod --non-interactive\n"


def test_a_section_can_be_appended_to_the_settings_of_a_new_stack(tmp_path: Path) -> None:
    """The CLI appends the salt, after which an indented line is a syntax error."""
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text("# about\nconfig:\n  swarm:stacks: {}\n")
    (tmp_path / "pulumi").write_text(f"#!/bin/sh\necho 'encryptionsalt: v1:a=:v1:b' >>{file.name}\n")
    (tmp_path / "pulumi").chmod(0o755)
    Stack("prod", tmp_path, {"PATH": f"{tmp_path}:{os.environ['PATH']}"}).create()
    assert file.read_text().startswith("# about\n")
    assert yaml.safe_load(f"{file.read_text()}  swarm:docker: {{}}\n") == {
        "encryptionsalt": "v1:a=:v1:b",
        "config": {"swarm:stacks": {}, "swarm:docker": {}},
    }


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [("demo", "", "encryptionsalt: v1:new\n"), ("demo", *["encryptionsalt: v1:old\n"] * 2), ("lab", "", "")],
)
def test_in_the_lab_a_new_stack_gets_its_salt_above_the_settings(tmp_path, name, before, after):
    """Without a salt in the file, the first run would append one. Only the file of the stack `lab` is read-only."""
    file, config = tmp_path / f"Pulumi.{name}.yaml", "config:\n  swarm:stacks: {}\n"
    file.write_text(before + config)
    (tmp_path / "Pulumi.yaml").write_text("name: swarm\n")
    (tmp_path / "pulumi").write_text(f"#!/bin/sh\n[ $2 != init ] || echo 'encryptionsalt: v1:new' >>{file.name}\n")
    (tmp_path / "pulumi").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER": "true"}
    Stack(name, tmp_path, environment).create()
    assert file.read_text() == after + config


def file_backed(project: Path, content: bytes, *, name: str = "name: swarm\n", suffix: str = ".json") -> Stack:
    (project / "Pulumi.yaml").write_text(name)
    file = project / "state" / ".pulumi/stacks" / "swarm" / f"prod{suffix}"
    file.parent.mkdir(parents=True)
    file.write_bytes(content)
    return Stack("prod", project, {"PULUMI_BACKEND_URL": (project / "state").as_uri()})


@pytest.mark.parametrize(
    "name", ["name: swarm # ours\n", 'name: "swarm"\n', "name:\n  swarm\n", "{name: swarm}\n", "\ufeffname: swarm\r\n"]
)
def test_the_stack_is_found_with_any_yaml_spelling_of_the_project_name(tmp_path: Path, name: str) -> None:
    stack = file_backed(tmp_path, b'{"version": 3, "checkpoint": {"latest": {"resources": []}}}', name=name)
    lock = tmp_path / "state" / ".pulumi/locks/organization" / "swarm" / "prod" / "1.json"
    lock.parent.mkdir(parents=True)
    lock.write_text('{"pid": 7, "username": "me", "hostname": "here", "timestamp": "2026-01-01T00:00:00Z"}')
    assert stack.exists()
    assert stack.deployment() == {"resources": []}
    assert [found.pid for found in stack.locks()] == [7]


@pytest.mark.parametrize("name", ["runtime: python\n", "name:\n", "name: [swarm\n"])
def test_a_project_without_a_readable_name_is_an_error(tmp_path: Path, name: str) -> None:
    with pytest.raises(CommandError, match=r"Pulumi\.yaml"):
        file_backed(tmp_path, b"", name=name).exists()


@pytest.mark.parametrize("suffix", [".json.gz", ".json.zst"])
def test_a_compressed_state_exists(tmp_path: Path, suffix: str) -> None:
    assert file_backed(tmp_path, b"compressed", suffix=suffix).exists()


@pytest.mark.parametrize("exported", ["", "[]", '{"version": 3}', '{"deployment": []}'])
def test_an_unreadable_state_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, exported: str) -> None:
    monkeypatch.setattr(Stack, "run", lambda *_: exported)
    stack = file_backed(tmp_path, exported.encode())
    with pytest.raises(UnreadableState):
        stack.state()
    with pytest.raises(UnreadableState):
        stack.edit(lambda _: True)
