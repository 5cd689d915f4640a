"""Setting a value in a stack's file changes nothing else in its text."""

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from proxmox_swarm.settings import edit
from proxmox_swarm.settings.stackfile import read_stack_file

HEAD = "# top\nconfig:\n\n"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("  swarm:os: {} # a\n\n# end\n", "  swarm:os: {} # a\n  swarm:stacks:\n    new: {}\n\n# end\n"),
        ("  swarm:os: {}", "  swarm:os: {}\n  swarm:stacks:\n    new: {}\n"),
        ("  swarm:stacks: {} # a\n  b: 1\n", "  swarm:stacks: # a\n    new: {}\n  b: 1\n"),
        ("  swarm:stacks: # a\n  b: 1\n", "  swarm:stacks: # a\n    new: {}\n  b: 1\n"),
        ("  stacks: ~\n", "  stacks:\n    new: {}\n"),
        ("  swarm:stacks: {a: {}, } # a\n", "  swarm:stacks: {a: {}, new: {}, } # a\n"),
        ("  swarm:stacks: {\n    a: {} # a\n  }\n", "  swarm:stacks: {\n    a: {}, new: {} # a\n  }\n"),
        (
            "  swarm:stacks:\n      a:\n        after:\n        - b\n        # of a\n\n  # of b\n  b: 1\n",
            "  swarm:stacks:\n      a:\n        after:\n        - b\n        # of a\n      new: {}\n\n  # of b\n  b: 1\n",
        ),
        (
            "  swarm:stacks:\n    a: |\n      é😀\n  b: 1\n",
            "  swarm:stacks:\n    a: |\n      é😀\n    new: {}\n  b: 1\n",
        ),
        ("  b: &b {}\n  swarm:stacks:\n    a: *b\n", "  b: &b {}\n  swarm:stacks:\n    a: *b\n    new: {}\n"),
        ("  swarm:stacks:\n    a:\n---\n", "  swarm:stacks:\n    a:\n    new: {}\n---\n"),
        ("  swarm:stacks:\n    new: old # a\n", "  swarm:stacks:\n    new: {} # a\n"),
        ("  swarm:stacks:\n    new: # a\n      secure: x\n    b: 1\n", "  swarm:stacks:\n    new: {} # a\n    b: 1\n"),
        ("  swarm:stacks:\n    new: |\n      x\n\n    b: 1\n", "  swarm:stacks:\n    new: {}\n\n    b: 1\n"),
        ("", "  swarm:stacks:\n    new: {}\n"),
    ],
)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_only_the_value_is_written(before, after, newline):
    changed = edit.with_setting((HEAD + before).replace("\n", newline), "swarm", ("stacks", "new"), {})
    expected = HEAD + after if before else f"{HEAD[:-1]}{after}\n"
    assert changed == expected.replace("\n", newline)


@pytest.mark.parametrize(
    "text",
    [
        "x-a: &a {b: {}}\nconfig:\n  swarm:stacks: *a\n",
        "config:\n  swarm:stacks: &a {b: {}}\n  swarm:overlays: *a\n",
        "x-a: &a {swarm:stacks: {b: {}}}\nconfig:\n  <<: *a\n",
    ],
)
def test_a_change_that_would_affect_aliased_values_is_refused(text):
    with pytest.raises(edit.NotEditable) as raised:
        edit.with_setting(text, "swarm", ("stacks", "new"), {"a": "private"})
    assert raised.value.path == ("swarm:stacks", "new")
    assert "private" not in str(raised.value)


@given(st.text(st.characters(codec="utf-8", min_codepoint=1)) | st.sampled_from(["no", "1e3", "010", "a:", "a\n"]))
def test_any_written_string_is_read_back_unchanged(tmp_path_factory, value):
    file = tmp_path_factory.mktemp("edit") / "Pulumi.a.yaml"
    file.write_text(edit.with_setting("", "swarm", ("stacks", "a"), {"env": {"A": value}}))
    assert read_stack_file(file, "swarm") == {"stacks": {"a": {"env": {"A": value}}}}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_keeps_its_encoding_mode_and_link(tmp_path, encoding):
    (real := tmp_path / "real").write_bytes("a: é\r\n".encode(encoding))
    real.chmod(0o640)
    (link := tmp_path / "link").symlink_to(real)
    edit.write(link, edit.with_value(edit.read(link), ("b",), 1))
    assert real.read_bytes() == "a: é\r\nb: 1\r\n".encode(encoding)
    assert (real.stat().st_mode & 0o777, sorted(os.listdir(tmp_path))) == (0o640, ["link", "real"])  # noqa: PTH208
