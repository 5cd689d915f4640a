"""Env files, which provide the values of a stack's variables."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.compose import env_files
from proxmox_swarm.compose.compose import read_declared
from proxmox_swarm.compose.document import Refused
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_as_docker_compose_reads_it(
    tmp_path: Path, encoding: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOST", "of-the-shell")
    first, second = tmp_path / ".env", tmp_path / "prod.env"
    first.write_bytes(
        "# comment\r\nexport HOST=café\r\nURL=http://${HOST}:${PORT:-80} # note\r\nPASS='a${b} #c'\r\nEMPTY=\r\n".encode(
            encoding
        )
    )
    second.write_text('EMPTY="now set"\n')
    assert env_files.read([first, second]) == {
        "HOST": "café",
        "URL": "http://café:80",
        "PASS": "a${b} #c",
        "EMPTY": "now set",
    }


@pytest.mark.parametrize(
    ("content", "line", "names"),
    [
        (b"A=1\n\nB C=1\n", 3, ["NAME=value"]),
        (b"A=1\nB = 'x\n", 2, ["B"]),
        (b"A='1\n2'\nB=${C:?}\n", 3, ["C"]),
        (b"A=\nB=${A:?}\n", 2, ["A"]),
        (b"A=1\nB=${A\n", 2, ["B"]),
        (b"A=1\nB=a\0b\n", 2, ["B"]),
        (b"A=1\nB=${HOME}\n", 2, ["HOME"]),
        (b"A=1\nB=\xe9\n", 2, ["UTF-8"]),
    ],
)
def test_an_invalid_line_is_refused_with_its_number(
    tmp_path: Path, content: bytes, line: int, names: list[str]
) -> None:
    (tmp_path / ".env").write_bytes(content)
    with golden.raises(Refused, *names) as caught:
        env_files.read([tmp_path / ".env"])
    assert caught.value.place.line == line


# From the tests of compose-go: dotenv/godotenv_test.go, dotenv/godotenv_var_expansion_test.go, template/template_test.go.
@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("X=$HOST:5432", "db:5432"),
        ('X="quote $HOST"', "quote db"),
        ("X='quote $HOST'", "quote $HOST"),
        ("X=${EMPTY:-info} ${EMPTY-info}|${UNSET-info}", "info |info"),
        ("X=${HOST:?set it}${EMPTY?set it}", "db"),
        ("X=${HOST:+a}${EMPTY:+b}${EMPTY+c}${UNSET+d}", "ac"),
        ("X=${UNSET:-${EMPTY:-$HOST}} ${HOST:-$UNSET}", "db db"),
        ('X=${UNSET:-{"json":2}}', '{"json":2}'),
        ("X=pa$$word", "pa$word"),
        ("X=5$ $1 $", "5$ $1 $"),
        (r'X="foo\${HOST} ${HOST}"', "foo${HOST} db"),
        (r'X="Z\aZ\bZ\fZ\nZ\rZ\tZ\vZ\\Z\0123Z"', "Z\aZ\bZ\fZ\nZ\rZ\tZ\vZ\\ZSZ"),
        (r'X="\x07 \u12e4 \ b"', r"\x07 \u12e4 \ b"),
        (r'X="escaped\"bar\\"', 'escaped"bar\\'),
        (r"X='Let\'s \n \\'", r"Let's \n \\"),
        (r"X=a\tb", r"a\tb"),
        ("X: Foo=bar", "Foo=bar"),
        ("\texport\tX = 2 ", "2"),
        ("X=123#not-a-comment # comment", "123#not-a-comment"),
        ('X="bar#baz"# comment', "bar#baz"),
        ('X="first\nsecond"', "first\nsecond"),
        ("INHERITED\nX=${INHERITED-unset}", "unset"),
    ],
)
def test_values_are_parsed_as_in_docker_compose(tmp_path: Path, line: str, value: str) -> None:
    (tmp_path / ".env").write_text(f"HOST=db\nEMPTY=\n{line}")
    assert env_files.read([tmp_path / ".env"]) == {"HOST": "db", "EMPTY": "", "X": value}


@pytest.mark.parametrize("line", ["PASS=pa$hunter2", "PASS='hunter2", "hunter2!", "PASS=${hunter2", "PASS='a'hunter2!"])
def test_an_error_shows_no_part_of_a_value(tmp_path: Path, line: str) -> None:
    (tmp_path / ".env").write_text(line)
    with pytest.raises(Refused) as caught:
        env_files.read([tmp_path / ".env"])
    assert "hunter2" not in caught.value.why + caught.value.hint


def test_the_stack_env_replaces_the_shell_environment(project: Project) -> None:
    """As in TestMultipleFiles of compose-go."""
    project.put("compose.yaml", "services: {web: {image: a, environment: [URL]}}")
    project.put(".env", "HOST=localhost\nURL=http://${HOST}")
    declared = Stack.model_validate({"file": "compose.yaml", "envFile": ".env", "env": {"HOST": "prod"}})
    spec = read_declared({"shop": declared}, project.folder, project.docker)["shop"]
    assert spec.services["shop_web"]["TaskTemplate"]["ContainerSpec"]["Env"] == ["URL=http://prod"]


def test_a_declared_stack_has_its_files_variables_and_profiles(project: Project) -> None:
    project.put("a/compose.yaml", "services: {web: {image: 'nginx:${TAG}', environment: [TOKEN, PLAIN]}}")
    project.put("a/prod.yaml", "services: {web: {hostname: '${NAME}'}, debug: {image: b, profiles: [debug]}}")
    project.put("a/.env", "TAG=1\nNAME=from-file\nPLAIN=x\n")
    declared = Stack.model_validate(
        {
            "files": ["a/compose.yaml", "a/prod.yaml"],
            "envFile": "a/.env",
            "env": {"TAG": "2", "TOKEN": "very hidden"},
            "profiles": ["debug"],
        }
    )
    spec = read_declared({"shop": declared}, project.folder, project.docker, {"shop": ["TOKEN"]})["shop"]
    assert spec.services.keys() == {"shop_web", "shop_debug"}
    container = spec.services["shop_web"]["TaskTemplate"]["ContainerSpec"]
    assert (container["Image"], container["Hostname"]) == ("nginx:2", "from-file")
    assert spec.hides(container["Env"])
    assert not spec.hides(container["Image"])
    assert spec.hides({"args": ["--token", "hidden"]})  # a command is split at its spaces
    assert "hidden" not in repr(spec).replace("very hidden", "", 1)  # except in the service spec


def test_a_missing_env_file_is_reported(project: Project) -> None:
    declared = Stack.model_validate({"file": "compose.yaml", "envFile": ["gone.env"]})
    with pytest.raises(StackUnreadable, match=r"gone\.env: No such file or directory\. .*envFile"):
        read_declared({"shop": declared}, project.folder, project.docker)


def test_an_error_does_not_show_encrypted_values(project: Project) -> None:
    project.put("compose.yaml", "services: {web: {image: nginx, deploy: {mode: '${TOKEN}'}}}")
    declared = Stack.model_validate({"file": "compose.yaml", "env": {"TOKEN": "very-hidden"}})
    with pytest.raises(StackUnreadable) as plain:
        read_declared({"shop": declared}, project.folder, project.docker)
    assert "very-hidden" in str(plain.value)
    with pytest.raises(StackUnreadable) as caught:
        read_declared({"shop": declared}, project.folder, project.docker, {"shop": ["TOKEN"]})
    assert "very-hidden" not in str(caught.value)
