"""The file for `setup --answers` is read like the settings."""

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.setup.answers import Answers
from tests import golden


@pytest.fixture
def answers(tmp_path):
    def read(text, encoding="utf-8"):
        file = tmp_path / "answers.yaml"
        file.write_text(text, encoding=encoding)
        file.chmod(0o600)
        return Answers(file)

    return read


@pytest.mark.parametrize(
    "password", ["012345", "on", "true", "1_000", "1.50", "0x1F", "12:30", "2024-01-02", "0", "né"]
)
def test_a_password_is_read_literally(answers, password):
    assert answers(f"password: {password}\n").password() == password


def test_a_totp_code_keeps_its_leading_zeros(answers):
    assert answers("totp: 012345\n").code() == "012345"


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
def test_windows_encodings_are_accepted(answers, encoding):
    assert answers("user: rené@pve\r\n", encoding).text("user") == "rené@pve"


@pytest.mark.parametrize(
    "value", [" @x7351", " *x7351", " !x7351", " &x7351", " [x7351]", " {x7351}", " #7351", "x7351"]
)
def test_a_password_that_yaml_misreads_is_refused_and_not_shown(answers, value):
    with pytest.raises(CommandError) as caught:
        answers(f"user: me\npassword:{value}\n")
    assert golden.mentions(caught.value, "line 2") and "7351" not in str(caught.value).rpartition("answers.yaml")[2]


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("firstAddress: 030", "30"),
        ("workers: 5", "workers"),
        ("user:", "user"),
        ("gatway: 10.0.0.1", "gateway"),
        ("host: [a, b]", "host"),
        ("image: {size: 03}", "size"),
    ],
)
def test_an_invalid_answer_is_refused_with_its_line_number(answers, text, name):
    with golden.raises(CommandError, "answers.yaml", "line 2", name):
        answers(f"workers: 3\n{text}\n")


@pytest.mark.parametrize("size", ["8", "8G", "8192M", "8 GiB"])
def test_memory_may_have_a_unit(answers, size):
    assert answers(f"memory: {size}").memory(4) == 8


def test_memory_in_mib_is_refused(answers):
    with golden.raises(CommandError, "line 1", "4096M"):
        answers("memory: 4096").memory(4)
