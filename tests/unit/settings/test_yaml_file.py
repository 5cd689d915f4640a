"""The YAML parser that settings, answers and Compose files share: its limits and its errors."""

import time
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.settings import yaml_file
from proxmox_swarm.settings.yaml_file import OverLimit, Unreadable, parse_document, read_document


@pytest.fixture(params=[True, False], ids=["libyaml", "python"])
def either_parser(request, monkeypatch):
    monkeypatch.setattr(yaml, "__with_libyaml__", request.param and yaml.__with_libyaml__)


def chain(first, link, length):
    return f"a0: &a0 {first}\n" + "".join(f"a{n}: &a{n} {link.replace('*', f'*a{n - 1}')}\n" for n in range(1, length))


OVER_LIMIT = {
    "size": lambda: "a: " + "x" * yaml_file.MAX_BYTES,
    "alias bomb": lambda: chain("[x]", "[*, *, *, *, *, *, *, *, *]", 12),
    "merge bomb": lambda: chain("{k: v}", "{<<: [*, *, *, *]}", 25),
    "long text, often": lambda: f"a: &a {'x' * 100_000}\nb: [{'*a, ' * 50_000}]",
    "itself": lambda: "a: &a [*a]",
    "brackets": lambda: "a: " + "[" * 500_000,
    "dashes": lambda: "- " * 5000 + "x",
    "deep by aliases": lambda: chain("[x]", "[*]", 100),
    "values": lambda: "[" + "1," * 900_000 + "]",
}


@pytest.mark.parametrize("case", OVER_LIMIT)
def test_a_file_beyond_a_limit_is_refused_quickly(tmp_path, case):
    (file := tmp_path / "a.yaml").write_text(OVER_LIMIT[case]())
    start = time.process_time()
    with pytest.raises(OverLimit):
        read_document(file)
    assert time.process_time() - start < 2


def test_an_endless_file_is_refused():
    with pytest.raises(OverLimit):
        read_document(Path("/dev/zero"))


def test_the_deepest_allowed_nesting_is_read(either_parser):
    assert parse_document("[" * yaml_file.MAX_DEPTH + "]" * yaml_file.MAX_DEPTH)
    with pytest.raises(OverLimit):
        parse_document("[" * (yaml_file.MAX_DEPTH + 1) + "]" * (yaml_file.MAX_DEPTH + 1))


def test_nodes_keep_style_tag_and_line(either_parser):
    values = [value for _, value in parse_document("a: 1\nb: '1'\nc: !!str 1\nd:\tx\ty\n---\n").value]
    assert [(v.value, v.style, v.tag, v.start_mark.line) for v in values] == [
        ("1", None, "", 0),
        ("1", "'", "", 1),
        ("1", None, "tag:yaml.org,2002:str", 2),
        ("x\ty", None, "", 3),
    ]


@pytest.mark.parametrize(
    "value",
    [
        "@Zq7",
        "`Zq7",
        "%Zq7",
        "*Zq7",
        "!Zq7!x y",
        "|Zq7",
        ">Zq7",
        '"Zq7',
        "'Zq7",
        '"\\Zq7"',
        "[Zq7",
        "{Zq7",
        "Zq7: x",
        "'a'Zq7",
        "Zq7\x01",
        "&Zq7$",
        "- Zq7",
        ",Zq7",
    ],
)
def test_a_syntax_error_has_the_line_and_none_of_the_text(either_parser, value):
    with pytest.raises(Unreadable) as caught:
        parse_document(f"user: me\npassword: {value}\nhost: pve\n")
    assert caught.value.line == 2
    assert not set("Z7@`%") & set(str(caught.value))
