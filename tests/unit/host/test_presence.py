"""The probe for hosts that may be offline, against a real SSH server."""

from __future__ import annotations

from dataclasses import replace

import asyncssh

from proxmox_swarm.host import presence
from proxmox_swarm.host.ssh import pool


def test_a_host_with_another_host_key_counts_as_offline(server):
    target = replace(server.target(), may_be_offline=True)
    other_key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
    found = presence.offline([target, replace(target, node="moved", host_key=other_key)])
    assert list(found) == ["moved"]
    assert presence.is_other_machine(found["moved"])


def test_a_host_that_refuses_the_login_is_not_offline(server, client_key, tmp_path, monkeypatch):
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(tmp_path / "other")
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(tmp_path / "other"))
    assert presence.offline([replace(server.target(), may_be_offline=True)]) == {}
    assert server.logins == 0


def test_an_offline_host_is_dialled_once_with_a_short_timeout(server, monkeypatch):
    timeouts = []

    async def dial(_target, timeout):
        timeouts.append(timeout)
        raise ConnectionError("no answer")

    monkeypatch.setattr(pool, "_dial", dial)
    offline = replace(server.target(), may_be_offline=True)
    for _ in range(2):
        (error,) = presence.offline([offline, replace(server.target(), node="always on")]).values()
    assert not presence.is_other_machine(error)
    assert timeouts == [pool.SHORT_DIAL_TIMEOUT]
