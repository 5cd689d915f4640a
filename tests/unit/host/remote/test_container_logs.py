"""The engine's log formats (moby api/pkg/stdcopy, daemon/logger/copier.go)."""

from io import BytesIO

from proxmox_swarm.host.remote.container_logs import lines

STAMP, TIME = b"1970-01-02T00:00:01.000000007Z ", 86401 * 10**9 + 7


def frame(stream, text):
    return bytes([stream, 0, 0, 0]) + len(STAMP + text).to_bytes(4, "big") + STAMP + text


def test_a_split_line_is_joined_and_the_last_line_needs_no_newline():
    sent = frame(1, b"long ") + frame(2, b"error\n") + frame(1, b"line\n") + frame(1, b"\xff end")
    assert list(lines(BytesIO(sent))) == [(TIME, "error"), (TIME, "long line"), (TIME, "\ufffd end")]


def test_a_container_with_a_terminal_sends_plain_lines():
    assert list(lines(BytesIO(STAMP + b"one\r\n" + STAMP + b"\r\n"))) == [(TIME, "one"), (TIME, "")]
