"""The filter for control characters."""

import pytest

from proxmox_swarm.common.text import printable, printable_log_line


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, "é [2J\n\t  z"),
        ({"keep": "", "replacement": "?"}, "é?[2J????z"),
        ({"keep": "\t", "replacement": ""}, "é[2J\tz"),
        ({"replacement": lambda char: f"<{ord(char):x}>"}, "é<1b>[2J\n\t<9b><202e>z"),
    ],
)
def test_control_characters_are_replaced(options, expected):
    assert printable("é\x1b[2J\n\t\x9b\u202ez", **options) == expected


def test_a_log_line_keeps_colors_tabs_and_joiners():
    assert printable_log_line("\x1b[31m\ta\u200d\x1b[2J\r") == "\x1b[31m\ta\u200d\\x1b[2J\\x0d"
