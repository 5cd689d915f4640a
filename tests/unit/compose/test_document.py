"""Parsing and normalizing Compose files before the Docker CLI reads them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.compose import document
from proxmox_swarm.compose.document import Refused
from tests import golden

CLEAN = "# café\nservices:\n  web:\n    image: nginx\n    hostname: café\n"


def text_of(tmp_path: Path, content: str | bytes) -> str:
    file = tmp_path / "compose.yaml"
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    return document.write(document.read(file))


def refused(tmp_path: Path, content: str | bytes) -> tuple[int, str]:
    with pytest.raises(Refused) as caught:
        text_of(tmp_path, content)
    assert caught.value.hint
    return caught.value.place.line, caught.value.why


@pytest.mark.parametrize(
    "content",
    [
        CLEAN.encode("utf-8-sig"),
        CLEAN.encode("utf-16"),
        b"\xfe\xff" + CLEAN.encode("utf-16-be"),
        CLEAN.replace("\n", "\r\n").encode(),
        CLEAN.replace("\n", "\r").encode(),
        f"---\n{CLEAN}".encode(),
        f"{CLEAN}---\n".encode(),
        f"{CLEAN}...\n---\n# the end\n".encode(),
        CLEAN.rstrip().encode(),
    ],
)
def test_encoding_line_endings_and_document_markers_do_not_change_the_content(tmp_path: Path, content: bytes) -> None:
    assert json.loads(text_of(tmp_path, content).replace("nginx", '"nginx"')) == yaml.safe_load(CLEAN)


def test_tabs_between_tokens_are_whitespace(tmp_path: Path) -> None:
    text = "a:\tb\t# c\nd: {\te: f,\n\tg: h}\t\ni: j\t k\n"
    assert yaml.safe_load(text_of(tmp_path, text)) == {"a": "b", "d": {"e": "f", "g": "h"}, "i": "j\t k"}


@pytest.mark.parametrize(
    ("content", "line", "names"),
    [
        (CLEAN.encode("cp1252"), 1, ["UTF-8"]),
        ("services:\n  web:\n\timage: nginx\n", 3, []),
        ("services:\n  web:\n    image:\u00a0nginx\n    init: true\n", 3, []),
        ("services: {}\n---\nservices: {}\n", 3, []),
        ("services:\n  web: {image: a}\n  web: {image: b}\n", 3, ["web", "line 2"]),
        ("```yaml\nservices: {}\n```\n", 1, []),
        ("services: {web: &web {image: *web}}\n", 1, []),
        ("- services\n", 1, []),
        ("", 1, []),
        ("services: {web: {<<: 5}}\n", 1, []),
    ],
)
def test_invalid_yaml_is_reported_with_its_line(
    tmp_path: Path, content: str | bytes, line: int, names: list[str]
) -> None:
    found, reason = refused(tmp_path, content)
    assert found == line
    golden.check(reason, *names)


def test_an_alias_bomb_is_refused(tmp_path: Path) -> None:
    levels = "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]\n" for n in range(1, 9))
    golden.check(refused(tmp_path, f"a0: &a0 x\n{levels}")[1])


def test_anchors_are_expanded_and_explicit_keys_override_merged_keys(tmp_path: Path) -> None:
    text = text_of(
        tmp_path,
        "x-a: &a {image: nginx, user: a}\nx-b: &b {user: b, init: true}\n"
        "services: {web: {user: c, <<: [*a, *b]}, api: {<<: [*a, *b]}}",
    )
    assert yaml.safe_load(text)["services"] == {
        "web": {"image": "nginx", "user": "c", "init": True},
        "api": {"image": "nginx", "user": "a", "init": True},
    }


def test_scalars_that_differ_between_yaml_versions_are_quoted(tmp_path: Path) -> None:
    """Other scalars are unchanged: the CLI interprets ``0644``."""
    text = text_of(
        tmp_path, "{a: no, b: on, c: 22:22, d: 2024-01-02, e: 0644, f: 1.10, g: true, h: , i: '5', j: !!str 017, k: ~}"
    )
    assert text.replace("\n", " ") == (
        '{"a": "no", "b": "on", "c": "22:22", "d": "2024-01-02", "e": 0644, "f": 1.10, "g": true, "h": null, '
        '"i": "5", "j": "017", "k": ~}'
    )


@pytest.mark.parametrize("text", ["a\u2028b", "a\x85b", "\ufeffa", '"\\', "👩‍🔬", "a\n  b\n", " "])
def test_special_characters_are_written_losslessly(tmp_path: Path, text: str) -> None:
    written = document.write(document.Scalar(text, document.Place(tmp_path, 1)))
    assert yaml.safe_load(written) == text


def test_a_key_path_from_the_cli_is_mapped_to_its_line(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services:\n  my.web:\n    image: nginx\n    ports:\n      - 80:80\n      - target: 5\n")
    tree = document.read(file)
    lines = {path: document.find(tree, path) for path in ("services.my.web.ports.1.target", "services.my.web.image")}
    assert [place and place.line for place in lines.values()] == [6, 3]
    assert document.find(tree, "services.api") is None
