"""The rule for a removal that fails, which all host features share."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from proxmox_swarm.common.errors import CommandFailed, HostError, Unreachable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.nodes import (
    firewall,
    gluster_server,
    host_feature,
    ldap,
    mount,
    remote_feature,
    virtual_ip,
)
from tests.unit.providers.props import manager

PROVIDERS = [firewall.FirewallProvider, gluster_server.GlusterServerProvider, ldap.LdapProvider, mount.MountProvider]
PROVIDERS += [virtual_ip.VirtualIpProvider, remote_feature.RemoteFeatureProvider]
PROPS = {**manager(2), "path": "/mnt/media", "program": "motd"}


@pytest.mark.parametrize("kind", PROVIDERS)
@pytest.mark.parametrize(
    ("run", "online", "fails"),
    [
        ("node stays", True, True),
        ("node stays", False, True),
        ("machine replaced", False, False),
        ("node leaves", True, False),
        ("node leaves", False, False),
        ("destroy or target", True, False),  # also the rebuild of an only manager, which precedes all checks
        ("destroy or target", False, False),
    ],
)
def test_a_failed_removal_is_an_error_unless_the_machine_is_removed(kind, run, online, fails, monkeypatch, capsys):
    def log_in(_):
        if not online:
            raise Unreachable("connecting by SSH", target="app-2", cause="no route to host")
        return nullcontext()

    def remove_from(*_):
        raise CommandFailed("removing", target="app-2", cause="busy")

    # A machine may outlive its node, and must not keep logins or a mount's key unnoticed.
    fails = fails or (kind in (ldap.LdapProvider, mount.MountProvider) and run != "machine replaced")
    monkeypatch.setattr(host_feature, "log_in", log_in)
    monkeypatch.setattr(kind, "remove_from", remove_from)
    provider_run.current.declared.members = {"app-2"} if run in ("node stays", "machine replaced") else set()
    provider_run.current.declared.managers = None if run == "destroy or target" else {}
    if run == "machine replaced":
        kind().check(PROPS, PROPS)
    with pytest.raises(HostError) if fails else nullcontext():
        kind().delete("app-2", PROPS)
    assert ("app-2" in capsys.readouterr().err) != fails
