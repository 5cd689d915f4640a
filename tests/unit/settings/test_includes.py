"""Included settings files, and settings as Pulumi passes them to the program."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.settings import SettingsError, from_pulumi_config, load, read_stack_file
from proxmox_swarm.settings.includes import expand, merge, with_includes
from proxmox_swarm.settings.stackfile import encrypted_variables
from proxmox_swarm.settings.yaml_values import read_yaml
from tests import golden


@pytest.fixture(autouse=True)
def outside_a_clone(tmp_path, monkeypatch):
    """Hints depend on the current folder, and on how a command in an earlier test was started."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PROXMOX_SWARM_HINT_PROGRAM", raising=False)


def included(config: dict[str, Any], base: Path, **env: str) -> dict[str, object]:
    return with_includes(config, project="swarm", stack="lab", base=base, env=env)


def refused(config: dict[str, Any], base: Path, **env: str) -> str:
    with pytest.raises(SettingsError) as caught:
        included(config, base, **env)
    return str(caught.value)


def test_the_stack_file_overrides_includes_and_later_includes_override_earlier_ones(tmp_path: Path) -> None:
    (tmp_path / "one.yaml").write_text("a: {x: 1, y: 1, z: 1}\nlist: [1, 2]\n")
    (tmp_path / "two.yaml").write_text("a: {y: 2, z: 2}\nb: 2\n")
    config = {"include": ["one.yaml", "two.yaml"], "a": {"z": 3}, "list": [3]}
    assert included(config, tmp_path) == {"a": {"x": 1, "y": 2, "z": 3}, "b": 2, "list": [3]}


def test_merge_does_not_modify_its_arguments() -> None:
    base, override = {"a": {"b": {"c": 1}}}, {"a": {"b": {"d": 2}}}
    assert merge(base, override) == {"a": {"b": {"c": 1, "d": 2}}}
    assert (base, override) == ({"a": {"b": {"c": 1}}}, {"a": {"b": {"d": 2}}})


def test_variables_are_expanded_as_in_a_shell() -> None:
    assert expand("${A:-.lab}/${B}", {"B": "b"}) == ".lab/b"
    assert expand("${A:-.lab}", {"A": ""}) == ".lab"
    assert expand("${A}", {"A": "/x"}) == "/x"
    with pytest.raises(KeyError):
        expand("${A}", {})


def test_the_error_for_a_missing_lab_file_explains_how_to_create_it(tmp_path: Path) -> None:
    text = refused({"include": ["${PROXMOX_SWARM_LAB:-.lab}/settings.yaml"]}, tmp_path)
    assert text.startswith("swarm:include[0] = ")
    golden.check(text, f"{tmp_path}/.lab/settings.yaml")
    assert "`proxmox-swarm up`" in text
    assert "`lab up`" in text


@pytest.mark.parametrize(
    ("content", "names"),
    [
        ("a: 1\na: 2\n", ["line 2", "a"]),
        ("a: [1\n", []),
        ("- 1\n", []),
        ("", []),
        ("1.50: 2\n", ["line 1"]),
        ("a:\n\tb: 1\n", ["line 2"]),
        ("a: 1\n---\nb: 2\n", ["line 3"]),
        ("include: [b.yaml]\n", []),
        ("a: !!python/object/apply:os.system [x]\n", []),
    ],
)
def test_an_invalid_included_file_is_reported_by_name(tmp_path: Path, content: str, names: list[str]) -> None:
    file = tmp_path / "settings.yaml"
    file.write_text(content)
    text = refused({"include": ["settings.yaml"]}, tmp_path)
    assert file.name in text
    golden.check(text, *names)


def test_a_recursive_value_is_refused_as_a_setting(tmp_path: Path) -> None:
    """It parses, and must not lead to endless recursion."""
    (tmp_path / "settings.yaml").write_text("a: &x [*x]\n")
    with golden.raises(SettingsError, "settings.yaml", "line 1"):
        load({"include": ["settings.yaml"]}, project="swarm", stack="lab", base=tmp_path, env={})


def test_unreadable_includes_are_refused(tmp_path: Path) -> None:
    (tmp_path / "latin1.yaml").write_bytes(b"a: \xe9\n")
    golden.check(refused({"include": ["latin1.yaml"]}, tmp_path), "UTF-8")
    golden.check(refused({"include": ["."]}, tmp_path), "swarm:include[0]", ".")
    golden.check(refused({"include": ["${NOPE}/x"]}, tmp_path), "NOPE")
    golden.check(refused({"include": [5]}, tmp_path), "swarm:include[0]", "5")
    golden.check(refused({"include": "settings.yaml"}, tmp_path), "settings.yaml")
    golden.check(refused({"include": ["a.yaml", "b.yaml"]}, tmp_path), "2")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_windows_encodings_and_line_endings_are_accepted(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "a.yaml").write_bytes("---\r\na: {b: café}\r\n---\r\n".encode(encoding))
    assert included({"include": ["a.yaml"]}, tmp_path) == {"a": {"b": "café"}}


def test_files_are_read_as_pulumi_reads_stack_files(tmp_path: Path) -> None:
    # Measured with `pulumi preview` 3.259.0: base-60 numbers and the words yes and no are text, 010 is octal.
    file = tmp_path / "settings.yaml"
    file.write_text(
        "{a: 22:22, b: no, c: 010, d: 29.10, e: true, f: ~, g: 1e3, h: 02:42:10:11:12:13, i: 2024-01-02, j: 0x1F}\n"
    )
    assert read_yaml(file) == {
        "a": "22:22",
        "b": "no",
        "c": 8,
        "d": 29.1,
        "e": True,
        "f": None,
        "g": 1000.0,
        "h": "02:42:10:11:12:13",
        "i": "2024-01-02",
        "j": 31,
    }


def test_settings_from_pulumi_config_equal_those_from_the_stack_file(repository: Path) -> None:
    written = read_stack_file(repository / "Pulumi.prod.yaml", "swarm")
    from_pulumi = {f"swarm:{key}": json.dumps(value, sort_keys=True) for key, value in written.items()}
    from_pulumi |= {"pulumi:tags": "{}", "other:nodes": "{}"}
    config = from_pulumi_config(from_pulumi, "swarm")
    assert config == written

    def settings(raw: dict[str, Any]) -> object:
        return load(raw, project="swarm", stack="prod", base=repository, env={})

    assert settings(config) == settings(written)


def test_scalars_and_damaged_json_stay_text() -> None:
    assert from_pulumi_config({"swarm:nodes": "5", "swarm:os": "{oops"}, "swarm") == {"nodes": "5", "os": "{oops"}


def test_config_must_be_a_mapping_but_may_be_absent(tmp_path: Path) -> None:
    (tmp_path / "Pulumi.x.yaml").write_text("config: 5\n")
    with golden.raises(ValueError):
        read_stack_file(tmp_path / "Pulumi.x.yaml", "swarm")
    (tmp_path / "Pulumi.y.yaml").write_text("encryptionsalt: v1\n")
    assert read_stack_file(tmp_path / "Pulumi.y.yaml", "swarm") == {}


def test_an_encrypted_secret_is_read_as_a_placeholder(tmp_path: Path) -> None:
    (tmp_path / "Pulumi.x.yaml").write_text(
        "config: {'swarm:secrets': {token: {secure: 'v1:abc'}, made: {generate: 1}}}"
    )
    found = read_stack_file(tmp_path / "Pulumi.x.yaml", "swarm")
    assert found["secrets"] == {"token": "(encrypted)", "made": {"generate": 1}}


def test_encrypted_stack_variables_are_listed_by_name(tmp_path: Path) -> None:
    file = tmp_path / "Pulumi.x.yaml"
    file.write_text("config: {'swarm:stacks': {shop: {env: {TOKEN: {secure: 'v1:abc'}, PORT: '80'}}, db: {}}}")
    assert encrypted_variables(file, "swarm") == {"shop": {"TOKEN"}}
    file.write_text("config: {}")
    assert encrypted_variables(file, "swarm") == encrypted_variables(tmp_path / "gone", "swarm") == {}
