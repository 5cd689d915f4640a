"""An outage of the workstation's link is waited out, and a host that is down is not waited for."""

import asyncio
import http.server
import socket
import threading
import time

import pytest
import requests

from proxmox_swarm.common import outage
from proxmox_swarm.common.errors import ConnectionBroke, Unreachable
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.host.ssh.connection import _WRITE, connect
from proxmox_swarm.host.storage import read_paths
from proxmox_swarm.proxmox.api.transport import Session
from proxmox_swarm.swarm.data.locations import ask_each
from proxmox_swarm.swarm.engine.client import Engine
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.engine.managers import Swarm
from tests import golden


class Blackhole:
    """Drops new connections, as tests/lab/link.py does with packets."""

    def __init__(self, monkeypatch):
        self.until, self.port = 0, None
        dial, create_connection = pool._dial, socket.create_connection

        async def dial_ssh(target, timeout):
            if self.drops(target.port):
                await asyncio.sleep(0.05)
                raise ConnectionError("no answer")
            return await dial(target, timeout)

        def dial_tcp(endpoint, *options, **more):
            if self.drops(endpoint[1]):
                raise TimeoutError
            return create_connection(endpoint, *options, **more)

        monkeypatch.setattr(pool, "_dial", dial_ssh)
        monkeypatch.setattr(socket, "create_connection", dial_tcp)
        monkeypatch.setattr("urllib3.util.connection.create_connection", lambda endpoint, *_, **__: dial_tcp(endpoint))
        monkeypatch.setattr(outage, "DIAL_TIMEOUT", 0.2)

    def drops(self, port):
        return time.monotonic() < self.until and self.port in (None, port)

    def start(self, seconds, server=None, port=None):
        self.until, self.port = time.monotonic() + seconds, port
        if server:
            server.break_connections()


@pytest.fixture
def blackhole(monkeypatch):
    return Blackhole(monkeypatch)


def test_a_command_waits_for_the_link_even_beyond_its_own_timeout(server, blackhole, capsys):
    host = connect(server.target(), 10)
    blackhole.start(2, server)
    assert host.run(["echo", "ok"], timeout=1.5).stdout == b"ok\n"
    golden.check(capsys.readouterr().err, "55 s")


def test_an_engine_request_waits_for_the_link(server, docker, blackhole):
    docker.answers["GET /nodes"] = (200, "[]")
    engine = Engine(server.target())
    engine.nodes()
    blackhole.start(0.7, server)
    assert engine.nodes() == []


def test_a_silent_host_fails_at_once_while_another_host_responds(server, blackhole, capsys):
    host = connect(server.target(), 10)
    with socket.create_server(("127.0.0.1", 0)) as other:
        outage.LINK.expect([other.getsockname()])
        blackhole.start(600, server, port=server.port)
        with pytest.raises(Unreachable):
            host.run(["true"], timeout=10)
    assert not capsys.readouterr().err


def test_there_is_no_wait_if_no_host_has_ever_responded(server, blackhole, capsys):
    blackhole.start(600)
    with pytest.raises(Unreachable):
        connect(server.target(), 10)
    assert not capsys.readouterr().err


def test_a_link_that_stays_down_is_waited_for_once_and_named(server, docker, blackhole, monkeypatch, capsys):
    monkeypatch.setattr(outage, "OUTAGE_TIMEOUT", 0.5)
    monkeypatch.setattr(outage, "RESULT_AGE", 0)
    host, swarm = connect(server.target(), 10), Swarm([server.target()], "id")
    blackhole.start(600, server)
    with golden.raises(Unreachable, "VPN"):
        host.run(["true"], timeout=10)
    with golden.raises(NoManager, "VPN"):
        swarm.manager(swarm.deadline(10))
    assert len(capsys.readouterr().err.splitlines()) == 1


def test_a_read_is_repeated_after_a_reset_and_another_command_is_not(server):
    host = connect(server.target(), 10)
    server.program("sudo", '#!/bin/sh\nshift 2; echo >>runs; [ "$(wc -l <runs)" = 2 ] || sleep 3; exec "$@"\n')
    runs = server.folder / "runs"

    def reset_at(count):
        while not runs.exists() or len(runs.read_text()) < count:
            time.sleep(0.02)
        server.break_connections()

    threading.Thread(target=reset_at, args=(1,), daemon=True).start()
    assert len(read_paths(host, ["/"], timeout=20)) == 1
    threading.Thread(target=reset_at, args=(3,), daemon=True).start()
    with pytest.raises(ConnectionBroke):
        host.run(["true"], sudo=True, timeout=20)
    assert len(runs.read_text()) == 3


def test_a_file_is_not_replaced_by_input_that_was_cut_short(server):
    host, path = connect(server.target(), 10), server.folder / "file"
    path.write_text("old")
    argv = ["sh", "-c", _WRITE, "sh", str(path), "644", str(path.stat().st_uid), "8"]
    assert host.run(argv, input=b"half", timeout=10).code != 0
    assert path.read_text() == "old" and not list(server.folder.glob("file.*"))


@pytest.fixture
def api():
    """An HTTP server that closes the connection instead of answering, as often as ``drop`` says."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            server.requests += 1
            if server.drop:
                server.drop -= 1
            else:
                self.send_response(204)
                self.end_headers()

        do_POST = do_GET  # noqa: N815

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server, Session(False) as session:
        server.requests = server.drop = 0
        server.send = lambda method: session.request(method, f"http://127.0.0.1:{server.server_port}/x").status_code
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        server.send("GET")
        yield server
        server.shutdown()


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_a_request_to_proxmox_that_was_not_sent_waits_for_the_link(api, blackhole, method):
    blackhole.start(0.7)
    assert (api.send(method), api.requests) == (204, 2)


def test_after_a_reset_only_a_read_from_proxmox_is_repeated(api):
    api.drop = 1
    assert (api.send("GET"), api.requests) == (204, 3)
    api.drop = 1
    with pytest.raises(requests.ConnectionError):
        api.send("POST")
    assert api.requests == 4


def test_nodes_that_were_silent_only_during_an_outage_are_asked_again(server, blackhole):
    host = connect(server.target(), 10)
    blackhole.start(2, server)
    assert ask_each([server.target()], lambda _: host.run(["true"], timeout=10).code, timeout=1.5) == {"n1": 0}
