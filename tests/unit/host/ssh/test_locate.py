"""Hosts that are declared by name, against a real SSH server on loopback."""

from __future__ import annotations

import socket

import asyncssh
import pytest

from proxmox_swarm.common.errors import AuthenticationFailed, HostKeyMismatch, Unreachable
from proxmox_swarm.host.locate import locate, locate_all, login_address
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

HOST_ADDRESS = "192.168.4.110"


@pytest.fixture
def dns(monkeypatch, server):
    """The DNS records and the number of lookups. Nothing listens on 127.0.0.2."""
    records, real = {}, socket.getaddrinfo

    def lookup(host, port, *args, **options):
        if not host.endswith(".lab"):
            return real(host, port, *args, **options)
        records["asked"] = records.get("asked", 0) + 1
        if host not in records:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port or 0)) for address in records[host]]

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    server.environment["SSH_CONNECTION"] = f"192.168.4.1 50000 {HOST_ADDRESS} 22"
    server.program("ip", "#!/bin/sh\necho '192.0.2.1 via 192.168.4.1 dev eth0 src 192.168.4.111 uid 0'\n")
    return records


def other_key():
    return asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()


def test_locating_an_ip_address_needs_no_login(server):
    assert locate(server.target()) == server.target()
    assert server.logins == 0


def test_a_name_with_several_addresses_is_located_once_and_its_connection_is_reused(server, dns):
    dns["ida.lab"] = ["127.0.0.2", "127.0.0.1"]
    declared = server.target(address="ida.lab")
    first, second = locate_all([declared, declared])
    assert (first.address, first.declared, first.by_name, second) == (HOST_ADDRESS, declared, True, first)
    assert connect(first, 5).check(["echo", "here"], timeout=5) == b"here\n"
    assert (server.logins, dns["asked"], login_address(first)) == (1, 1, "127.0.0.1")


def test_a_name_for_loopback_gives_the_address_of_the_default_route(server, dns):
    dns["ida.lab"] = ["127.0.0.1"]
    server.environment["SSH_CONNECTION"] = "127.0.0.1 50000 127.0.1.1 22"
    assert locate(server.target(address="ida.lab")).address == "192.168.4.111"


def test_an_unresolved_name_is_kept_and_appears_in_the_login_error(server, dns):
    declared = server.target(address="ida.lab")
    assert locate(declared) == locate(declared) == declared
    assert dns["asked"] == 1
    with pytest.raises(Unreachable) as caught:
        connect(declared, 5)
    assert isinstance(caught.value.__cause__, socket.gaierror)
    assert "ida.lab" in caught.value.cause


@pytest.mark.parametrize(("offline", "error"), [(False, HostKeyMismatch), (True, Unreachable)])
def test_a_name_that_resolves_to_another_machine_is_not_located(server, dns, offline, error):
    dns["ida.lab"] = ["127.0.0.1"]
    declared = server.target(address="ida.lab", host_key=other_key(), may_be_offline=offline)
    assert not locate(declared).located
    with pytest.raises(error):
        connect(declared, 5)
    assert server.logins == 0


def test_a_refused_login_is_not_reported_as_an_offline_host(server, dns):
    dns["ida.lab"] = ["127.0.0.2", "127.0.0.1"]
    server.stop()
    server.authorized.write_text(other_key())
    server.start()
    with pytest.raises(AuthenticationFailed):
        connect(server.target(address="ida.lab", may_be_offline=True), 5)


@pytest.mark.parametrize("record", [["127.0.0.2"], None])
def test_a_stale_or_missing_record_falls_back_to_a_lead_address(server, dns, record):
    dns.update({"ida.lab": record} if record else {})
    declared = server.target(address="ida.lab", may_be_offline=True)
    assert not locate(declared).located
    assert locate(declared, lambda _: ["127.0.0.1"]).address == HOST_ADDRESS
    assert connect(declared, 5).check(["true"], timeout=5) == b""


def test_a_lead_address_is_tried_immediately_after_a_host_key_mismatch(server, dns, monkeypatch):
    dns["ida.lab"], open_at = ["127.0.0.2"], pool._open_at

    async def another_machine(target, *args):
        if target.address == "127.0.0.2":
            raise pool._mismatch(target)
        return await open_at(target, *args)

    monkeypatch.setattr(pool, "_open_at", another_machine)
    assert locate(server.target(address="ida.lab"), lambda _: ["127.0.0.1"]).address == HOST_ADDRESS


def test_a_host_that_was_missed_or_restarted_is_located_again_after_a_login(server, dns):
    declared = server.target(address="ida.lab")
    assert not locate(declared).located
    dns["ida.lab"] = ["127.0.0.1"]
    connect(declared, 5)
    located = locate(declared)
    assert located.address == HOST_ADDRESS
    server.environment["SSH_CONNECTION"] = "192.168.4.1 50000 192.168.4.120 22"
    server.break_connections()
    connect(located, 5).check(["true"], timeout=5)
    assert locate(located).address == "192.168.4.120"


def test_the_fingerprint_has_the_openssh_format(server):
    assert server.target().fingerprint == server.key.get_fingerprint()
    assert Target("a", "a.lab", "pi", "").fingerprint == ""


def test_a_name_is_resolved_by_the_jump_host(server, dns, tmp_path, monkeypatch):
    class Jump(asyncssh.SSHServer):
        def connection_made(self, connection):
            self.connection = connection

        def connection_requested(self, host, port, *_):
            return host == "ida.lab" and self.connection.forward_connection("127.0.0.1", port)

    async def listen():
        options = {"server_host_keys": [server.key], "authorized_client_keys": str(server.authorized)}
        return await asyncssh.listen("127.0.0.1", 0, server_factory=Jump, **options)

    jump = server._do(listen())
    known = tmp_path / "home/.ssh/known_hosts"
    known.parent.mkdir(parents=True)
    known.write_text(f"[127.0.0.1]:{jump.get_port()} {server.target().host_key}\n")
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", f"me@127.0.0.1:{jump.get_port()}")
    try:
        assert locate(server.target(address="ida.lab")).address == HOST_ADDRESS
        with pytest.raises(Unreachable):
            connect(server.target(address="otto.lab"), 5)
        assert "asked" not in dns
    finally:
        server._loop.call_soon_threadsafe(jump.close)
