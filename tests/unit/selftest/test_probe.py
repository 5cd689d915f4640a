"""The test's service and its clients, on loopback: a transfer that stalls or is changed never counts as passed."""

from __future__ import annotations

import socket
import threading

import pytest

from proxmox_swarm.selftest import probe


class Stalling(probe.Handler):
    def do_GET(self) -> None:  # noqa: N802
        super().do_GET() if self.path == "/name" else self.rfile.read()


class Changing(probe.Handler):
    def send_header(self, keyword, value) -> None:
        super().send_header(keyword, "0" if keyword == "Digest" else value)


@pytest.fixture
def serve(monkeypatch):
    servers = []

    def start(handler):
        servers.append(server := probe.Server(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setattr(probe, "PORT", server.socket.getsockname()[1])
        monkeypatch.setattr(socket, "gethostbyname_ex", lambda name: (name, [], ["127.0.0.1"]))

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def test_a_task_does_not_count_data_from_itself(serve) -> None:
    serve(probe.Handler)
    assert probe.names("127.0.0.1", probe.PORT) == {"names": [socket.gethostname()]}
    assert probe.fetch("service", 100)["failed"] == "discovery"


def test_all_bytes_of_another_task_arrive(serve, monkeypatch) -> None:
    serve(probe.Handler)
    monkeypatch.setattr(probe, "is_own", lambda _: False)
    assert probe.fetch("service", 1 << 20) == {"received": 1 << 20}


@pytest.mark.parametrize(("handler", "stage"), [(Stalling, "large"), (Changing, "small")])
def test_the_stage_that_fails_is_named(serve, monkeypatch, handler, stage) -> None:
    serve(handler)
    monkeypatch.setattr(probe, "is_own", lambda _: False)
    monkeypatch.setattr(probe, "TIMEOUT", 1)
    assert probe.fetch("service", 100)["failed"] == stage
