"""The probe for hosts that may be offline, against a real SSH server."""

from __future__ import annotations

from dataclasses import replace

import asyncssh

from proxmox_swarm.host import presence
from proxmox_swarm.host.ssh import pool


def test_the_host_key_decides_whether_a_host_is_there(server):
    there = replace(server.target(), may_be_offline=True)
    other_key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
    found = presence.offline([there, replace(there, node="moved", host_key=other_key)])
    assert list(found) == ["moved"]
    assert presence.is_other_machine(found["moved"])


def test_a_host_that_refuses_the_login_is_not_offline(server, client_key, tmp_path, monkeypatch):
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(tmp_path / "other")
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(tmp_path / "other"))
    assert presence.offline([replace(server.target(), may_be_offline=True)]) == {}
    assert server.logins == 0


def test_a_host_that_is_off_is_dialled_once_and_briefly(server, monkeypatch):
    timeouts = []

    async def dial(_target, timeout):
        timeouts.append(timeout)
        raise ConnectionError("no answer")

    monkeypatch.setattr(pool, "_dial", dial)
    off = replace(server.target(), may_be_offline=True)
    for _ in range(2):
        (why,) = presence.offline([off, replace(server.target(), node="always on")]).values()
    assert not presence.is_other_machine(why)
    assert timeouts == [pool.SHORT_DIAL_TIMEOUT]
