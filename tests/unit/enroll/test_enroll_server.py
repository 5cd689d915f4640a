"""The enrollment server over TLS on loopback, for a swarm of fake engines."""

from __future__ import annotations

import asyncio
import hashlib
import http.client
import json
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.enroll import admission as admitting
from proxmox_swarm.enroll import server as serving
from proxmox_swarm.enroll.admission import Admission
from proxmox_swarm.enroll.certificate import server_context
from proxmox_swarm.enroll.codes import Codes
from proxmox_swarm.enroll.on_host import enroll as script
from proxmox_swarm.operations.enroll import serve as operation
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import enrolled
from tests.unit.swarm import conftest

isolated_locks, world = conftest.isolated_locks, conftest.world
CODE_LIFETIME = 600
TLS, PIN = server_context()


def connect(port):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=30)
    connection.connect()
    return connection


def post(port, body, path=serving.PATH):
    connection = connect(port)
    try:
        connection.request("POST", path, body if isinstance(body, bytes) else json.dumps(body))
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    finally:
        connection.close()


def request(world, name, code, manager=True):
    return {"code": code, "hostname": name, "address": world.target(name).address, "canBecomeManager": manager}


def join(world, name, grant):
    world.engine(world.target(name)).swarm_join({"RemoteAddrs": grant["managers"], "JoinToken": grant["token"]})


class EnrollServer:
    """A swarm with the single manager ``a`` and a target of three managers. The test calls ``settle``."""

    def __init__(self, fake):
        self.world, self.swarm, self.log = fake, fake.build(["a"]), []
        handle = Swarm(fake.targets("a"), self.swarm.id, fake)
        self.codes = Codes(handle.deadline(CODE_LIFETIME))
        self.admission = Admission(handle, self.codes, 3, lambda *line: self.log.append(line))
        self.port = 0

    def redeem(self, name, code, **options):
        return post(self.port, request(self.world, name, code, **options))

    def enroll(self, name, role, **options):
        status, grant = self.redeem(name, self.codes.create(role), **options)
        assert status == 200
        join(self.world, name, grant)
        self.admission.settle()
        return grant


@pytest.fixture
def served(world):
    server, loop = EnrollServer(world), asyncio.new_event_loop()
    block = serving.listening(server.admission, "127.0.0.1", 0, TLS)
    server.port = loop.run_until_complete(block.__aenter__())
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    yield server
    asyncio.run_coroutine_threadsafe(block.__aexit__(None, None, None), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


def test_the_pin_is_the_digest_of_the_server_certificate(served):
    connection = connect(served.port)
    assert hashlib.sha256(connection.sock.getpeercert(binary_form=True)).hexdigest() == PIN
    connection.close()


def test_hosts_join_as_managers_up_to_the_requested_number(served):
    grants = [served.enroll(name, "manager") for name in "bcde"]
    assert [grant["role"] for grant in grants] == ["manager", "manager", "worker", "worker"]
    assert sum(node.in_raft for node in served.swarm.nodes.values()) == 3
    assert {grant["caDigest"] for grant in grants} == {ca_digest36(served.swarm.pem)}
    assert len(served.admission.joined) == 4 and served.admission.finished
    assert "SWMTKN" not in str(served.log)


@pytest.mark.parametrize(("role", "can_become_manager"), [("worker", True), ("manager", False)])
def test_a_manager_token_needs_a_manager_code_and_an_eligible_host(served, role, can_become_manager):
    token = served.swarm.token("worker")
    assert served.enroll("b", role, manager=can_become_manager)["token"] == token


def test_a_second_manager_waits_and_keeps_its_code_while_a_worker_goes_ahead(served):
    first, second = served.codes.create("manager"), served.codes.create("manager")
    _, grant = served.redeem("b", first)
    assert served.redeem("c", second)[0] == 503
    assert served.enroll("d", "worker")["role"] == "worker"
    join(served.world, "b", grant)
    served.admission.settle()
    assert served.redeem("c", second)[1]["role"] == "manager"


def test_one_of_many_requests_with_the_same_code_gets_a_token(served):
    code = served.codes.create("worker")
    with ThreadPoolExecutor(8) as threads:
        statuses = [status for status, _ in threads.map(lambda _: served.redeem("b", code), range(8))]
    assert sorted(statuses) == [200] + [403] * 7


def test_unknown_and_expired_codes_are_refused_and_not_logged(served):
    code = served.codes.create("worker")
    assert served.redeem("b", code.replace("worker", "manager"))[0] == 403
    served.world.pass_time(CODE_LIFETIME)
    assert served.redeem("b", code)[0] == 403
    assert [event for event, _ in served.log] == ["refused", "refused"]
    assert code.partition("-")[2] not in str(served.log) + str(vars(served.codes))
    assert not served.admission.finished
    served.world.pass_time(admitting.AFTER_EXPIRY)
    assert served.admission.finished


def test_a_token_is_rotated_when_the_last_host_that_has_it_has_joined(served):
    manager_token = served.swarm.token("manager")
    _, slow = served.redeem("b", served.codes.create("worker"))
    served.world["c"].hostname = "b"
    served.enroll("c", "worker")
    assert served.swarm.token("worker") == slow["token"]
    join(served.world, "b", slow)
    served.admission.settle()
    assert served.swarm.token("worker") != slow["token"]
    assert served.swarm.token("manager") == manager_token


def test_a_join_timeout_rotates_the_token_and_admits_the_next_manager(served):
    _, grant = served.redeem("b", served.codes.create("manager"))
    served.world.pass_time(admitting.JOIN_TIMEOUT)
    served.admission.settle()
    assert served.swarm.token("manager") != grant["token"]
    assert served.enroll("c", "manager")["role"] == "manager"


def test_stopping_rotates_or_names_the_token_that_is_still_valid(served):
    _, grant = served.redeem("b", served.codes.create("worker"))
    served.world["a"].online = False
    with pytest.raises(CommandError, match="--rotate worker"):
        served.admission.close()
    served.world["a"].online = True
    served.admission.close()
    assert served.swarm.token("worker") != grant["token"]
    assert served.redeem("c", served.codes.create("worker"))[0] == 503


def test_a_code_survives_an_outage_of_the_managers(served):
    code = served.codes.create("worker")
    served.world["a"].online = False
    assert served.redeem("b", code)[0] == 503
    served.world["a"].online = True
    assert served.redeem("b", code)[0] == 200


@pytest.mark.parametrize(
    ("change", "status"),
    [
        (b"[", 400),
        (b"[]", 400),
        (b"\xff", 400),
        (b" " * (serving.MAX_BODY + 1), 413),
        ({"code": 7}, 400),
        ({"canBecomeManager": "false"}, 400),
        ({"hostname": "b\n"}, 400),
        ({"hostname": "b\x1b[2J"}, 400),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_a_bad_request_does_not_consume_the_code(served, change, status):
    code = served.codes.create("worker")
    body = change if isinstance(change, bytes) else {**request(served.world, "b", code), **change}
    assert post(served.port, body)[0] == status
    assert all(text.isprintable() for _, text in served.log)
    assert served.codes.unused == 1


def test_a_malformed_request_is_not_logged(served, caplog, capfd):
    connection = connect(served.port)
    connection.sock.sendall(b"worker-0123 \x00\r\n\r\n")
    assert b" 400 " in connection.sock.recv(100)
    connection.close()
    assert "0123" not in caplog.text + "".join(capfd.readouterr())


def test_stalled_clients_do_not_block_other_clients(served):
    with socket.create_connection(("127.0.0.1", served.port)):
        stalled = connect(served.port)
        stalled.sock.sendall(b"POST /v1/enroll HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{")
        assert served.enroll("b", "worker")["role"] == "worker"
        stalled.close()


def test_a_stalled_client_is_dropped(served, monkeypatch):
    monkeypatch.setattr(serving, "REQUEST_TIMEOUT", 0.25)
    stalled = connect(served.port)
    stalled.sock.sendall(b"POST /v1/enroll HTTP/1.1\r\n")
    with stalled.sock, suppress(ConnectionResetError):
        assert stalled.sock.recv(1) == b""


def test_the_command_creates_manager_codes_only_for_missing_managers(world, monkeypatch):
    monkeypatch.setattr(operation, "POLL_INTERVAL", 0.01)
    swarm, roles = world.build(["a", "b"]), []
    tokens = {swarm.token("manager"), swarm.token("worker")}

    def hosts(lines):
        for name, line in zip("cde", lines, strict=True):
            url, _, code = line.split()
            roles.append(code.partition("-")[0])
            join(world, name, post(int(url.rpartition(":")[2]), request(world, name, code))[1])

    with ThreadPoolExecutor(1) as thread:
        handle = Swarm(world.targets("a"), swarm.id, world)
        options = operation.Options(3, 3, CODE_LIFETIME, "127.0.0.1", 0)
        operation.serve(handle, options, lambda lines: thread.submit(hosts, lines), lambda *_: None)
    assert roles == ["manager", "worker", "worker"]
    assert (len(swarm.nodes), sum(node.in_raft for node in swarm.nodes.values())) == (5, 3)
    assert not tokens & {swarm.token("manager"), swarm.token("worker")}


def test_an_interrupted_command_rotates_the_token(world):
    swarm, grants = world.build(["a"]), []

    def host(line):
        url, _, code = line.split()
        grants.append(post(int(url.rpartition(":")[2]), request(world, "b", code))[1])

    def interrupt_after_the_response(admission):
        if grants:
            raise KeyboardInterrupt
        return False

    with ThreadPoolExecutor(1) as thread, pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(operation, "POLL_INTERVAL", 0.01)
        patch.setattr(Admission, "finished", property(interrupt_after_the_response))
        handle = Swarm(world.targets("a"), swarm.id, world)
        options = operation.Options(1, 0, CODE_LIFETIME, "127.0.0.1", 0)
        operation.serve(handle, options, lambda lines: thread.submit(host, lines[0]), lambda *_: None)
    assert swarm.token("worker") != grants[0]["token"]


def test_the_status_reads_the_labels_that_the_script_writes():
    for name in ("LABEL_WAY", "LABEL_HOST_KEY", "LABEL_MANAGER"):
        assert getattr(enrolled, name) == getattr(script, name)
