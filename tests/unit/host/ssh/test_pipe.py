"""A stream goes from host to host over TLS, or through this process if they cannot connect. Both hosts are this machine."""

# ruff: noqa: F811 - the imported fixture

import base64
import hashlib
import json
import os
import socket
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from proxmox_swarm.common.errors import CommandTimeout, ConnectionBroke
from proxmox_swarm.host import script
from proxmox_swarm.host.remote import peer_stream
from proxmox_swarm.host.ssh import direct_pipe, relayed_pipe
from proxmox_swarm.host.ssh.pipe import pipe
from tests import golden
from tests.unit.host.ssh_server import Server
from tests.unit.host.transfer_ports import transfer_ports, use_this_python  # noqa: F401


class Hosts:
    def __init__(self, first, second, ports):
        self.first, self.second, self.ports, self.said, self.passed, self.relayed = first, second, ports, [], [], 0

    def pipe(self, writer, reader, head=b"", passed=None, **target):
        ends = (self.first.target(node="a"), writer), (self.second.target(node="b", **target), reader)
        return pipe(*ends, head, passed or self.passed.append, say=self.said.append)


@pytest.fixture
def hosts(server, tmp_path, client_key, transfer_ports, monkeypatch):
    (tmp_path / "other").mkdir()
    hosts, relay = Hosts(server, Server(tmp_path / "other", client_key), transfer_ports), relayed_pipe.run

    use_this_python(hosts.first, hosts.second)

    def counted(*arguments):
        hosts.relayed += 1
        return relay(*arguments)

    monkeypatch.setattr(relayed_pipe, "run", counted)
    yield hosts
    hosts.second.stop()


def wait_for(condition):
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


def test_the_head_and_the_data_arrive_directly_and_both_results_come_back(hosts):
    (hosts.first.folder / "data").write_bytes(data := os.urandom(3_000_000))
    sent, received = hosts.pipe("cat data; echo w >&2; exit 3", "sha256sum; echo r >&2; exit 4", b"\0head\n")
    assert sent == (3, b"w\n")
    assert received == (4, hashlib.sha256(b"\0head\n" + data).hexdigest().encode() + b"  -\n", b"r\n")
    assert (sum(hosts.passed), hosts.relayed, hosts.said) == (len(data), 0, [])


def test_more_streams_than_ports_run_at_once(hosts):
    with ThreadPoolExecutor() as threads:
        results = list(threads.map(lambda number: hosts.pipe(f"echo {number}", "cat")[1][1], range(3)))
    assert (results, hosts.relayed) == ([b"0\n", b"1\n", b"2\n"], 0)


def test_a_reader_that_exits_first_ends_the_writer(hosts):
    assert hosts.pipe("yes", "head -c 2; exit 5") == ((-1, b""), (5, b"y\n", b""))


def test_a_host_that_is_declared_by_name_listens_on_its_address_in_the_swarm(hosts):
    hosts.second.program("docker", "#!/bin/sh\necho 127.0.0.2\n")
    listening = f"0200007F:{hosts.ports[0]:04X}".encode()
    assert listening in hosts.pipe("true", "cat /proc/net/tcp", address="localhost")[1][1]
    assert not hosts.relayed


@pytest.mark.parametrize("fault", ["busy", "no python", "silent", "another certificate"])
def test_hosts_that_cannot_connect_use_this_process_and_say_so_once(hosts, monkeypatch, fault):
    with ExitStack() as stack:
        if fault == "busy":
            stack.enter_context(socket.create_server(("127.0.0.1", hosts.ports[0])))
            monkeypatch.setattr(direct_pipe, "DIAL_TIMEOUT", 0.1)
        elif fault == "no python":
            hosts.first.program("python3", "#!/bin/sh\necho \"No module named '_ssl'\" >&2; exit 1\n")
        elif fault == "silent":  # Another program gets the connection, as it does through a port forward.
            port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            start = direct_pipe._End.start

            async def redirected(end, args):
                return await start(end, args) and ["127.0.0.1", port]

            monkeypatch.setattr(direct_pipe._End, "start", redirected)
            monkeypatch.setattr(direct_pipe, "DIAL_TIMEOUT", 0.1)
        else:
            identity = direct_pipe._identity
            payload = script.payload
            other = {"identity": "".join(identity("reader"))}
            monkeypatch.setattr(
                script, "payload", lambda name, args: payload(name, args | other if "ports" in args else args)
            )
        for _ in range(2):
            assert hosts.pipe("echo >>ran; echo data", "cat >>got", b"head ")[1][0] == 0
    assert (hosts.second.folder / "got").read_text() == "head data\n" * 2
    assert (hosts.first.folder / "ran").read_text() == "\n" * 2
    assert (len(hosts.said), hosts.relayed) == (1, 2)
    golden.check([line.replace(f"port {line.partition(', port ')[2][:5]}", "port N") for line in hosts.said], "a", "b")


def test_the_listener_accepts_only_the_peer_and_only_once(tmp_path, transfer_ports):
    writer, reader, other = map(direct_pipe._identity, ("writer", "reader", "writer"))
    args = {"identity": "".join(reader), "peer": writer[1], "ports": transfer_ports, "address": "127.0.0.1"}
    args |= {"command": "cat", "head": "", "lease": 60, "timeout": 10}

    def dial(identity):
        tls = peer_stream.context({"identity": "".join(identity), "peer": reader[1]}, server=False)
        peer = tls.wrap_socket(socket.create_connection(("127.0.0.1", transfer_ports[0]), 10))
        try:
            peer.sendall(peer_stream.PROBE)
            if peer.recv(1) != peer_stream.ACCEPTED:
                raise ConnectionError
        except OSError:
            peer.close()
            raise
        return peer

    with subprocess.Popen(script.ARGV, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        process.stdin.write(script.payload("peer_stream", args))
        events = (json.loads(line) for line in process.stdout if line.startswith(b"["))
        assert next(events)[0] == "ready"
        with pytest.raises((ssl.SSLError, ConnectionError)):
            dial(other)
        with dial(writer) as peer:
            peer.sendall(peer_stream.ACCEPTED + peer_stream.LENGTH.pack(2) + b"ok")
            next(events)
            with pytest.raises(ConnectionRefusedError):
                dial(writer)
            peer.sendall(peer_stream.LENGTH.pack(0))
            assert list(events)[-1] == ["exit", 0, base64.b64encode(b"ok").decode()]


def test_a_stream_that_breaks_is_an_error_and_never_starts_again(hosts):
    """The writer's command kills its end of the stream."""
    end = "pid=$$; until grep -q python /proc/$pid/comm; do pid=$(ps -o ppid= $pid | tr -d ' '); done; kill -9 $pid"
    with pytest.raises(ConnectionBroke):
        hosts.pipe(f"echo part; {end}", "echo >>ran; cat")
    wait_for((hosts.second.folder / "ran").exists)
    assert ((hosts.second.folder / "ran").read_text(), hosts.relayed) == ("\n", 0)


def test_both_commands_end_if_this_process_falls_silent(hosts, monkeypatch):
    """As after a cut link, the hosts' sessions stay open: the callback blocks the loop that renews the lease."""
    monkeypatch.setattr(direct_pipe, "LEASE", 1.0)
    ended = [host.folder / "ended" for host in (hosts.first, hosts.second)]
    with pytest.raises(ConnectionBroke):
        hosts.pipe(
            "sh -c 'while echo; do sleep 0.05; done'; touch ended",
            "cat; touch ended",
            passed=lambda _: wait_for(lambda: all(path.exists() for path in ended)),
        )
    with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", hosts.ports[0])):
        pytest.fail("a listener is left")


@pytest.mark.parametrize(("writer", "reader", "node"), [("echo; cat", "cat", "a"), ("yes", "sleep 4", "b")])
def test_a_stall_names_the_host_that_causes_it(hosts, monkeypatch, writer, reader, node):
    def passed(_):
        monkeypatch.setattr(relayed_pipe, "STALL_TIMEOUT", 1.0)

    with pytest.raises(CommandTimeout) as raised:
        hosts.pipe(writer, reader, passed=passed)
    assert raised.value.target.split()[0] == node
