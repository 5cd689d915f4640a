"""After a first boot, SSH is ready only when cloud-init has restarted sshd."""

import os
import subprocess

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host import first_boot
from proxmox_swarm.host.target import Target

TARGET = Target("app-1", "127.0.0.1", "ops", "ssh-ed25519 AAAA")


@pytest.fixture
def guest(tmp_path, monkeypatch):
    """A local guest whose systemctl lists the config stage twice. The first `disconnects` commands fail."""
    calls = tmp_path / "asked"
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(
        f"#!/bin/sh\necho >> {calls}\necho '7 cloud-final.service start waiting'\n"
        f"[ $(wc -l < {calls}) -gt 2 ] || echo '6 cloud-config.service start running'\n"
    )
    systemctl.chmod(0o755)

    class Guest:
        disconnects = 0

        def run(self, argv, timeout):
            if self.disconnects:
                self.disconnects -= 1
                raise Unreachable("connecting by SSH", target="app-1", cause="Connection refused")
            subprocess.run(argv, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, timeout=timeout, check=True)

        def polls(self):
            return len(calls.read_text())

    fake = Guest()
    monkeypatch.setattr(first_boot, "wait_for_ssh", lambda *_: fake)
    return fake


def test_the_wait_survives_an_sshd_restart_and_ends_after_the_config_stage(guest):
    guest.disconnects = 2
    first_boot.wait(TARGET, 30)
    assert guest.polls() == 3


def test_a_connection_that_keeps_breaking_ends_the_wait_at_the_deadline(guest):
    guest.disconnects = 1000
    with pytest.raises(Unreachable):
        first_boot.wait(TARGET, 0.3)
