"""A host's changed address, user or port is only recorded, so the run tests the login first."""

import pytest

from proxmox_swarm.common.errors import AuthenticationFailed, HostKeyMismatch, Unreachable
from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.components.planning.checks import host_logins
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.state import Kind
from tests.unit.settings.test_existing_hosts import only_hosts
from tests.unit.state.records import record, state_of

SETTINGS = only_hosts()
NODE = SETTINGS.hosts["anton"]


def problems(monkeypatch, former, errors, excluded=()):
    """Return the refusals and the number of logins. The declared and the former login raise ``errors``."""
    tried = []

    def connect(target, _timeout):
        tried.append(target)
        is_former = (target.address, target.user, target.port) != (NODE.address, NODE.user, NODE.port)
        if error := errors[is_former]:
            raise error("logging in", target=str(target), cause="the-cause")

    monkeypatch.setattr(connection, "connect", connect)
    claim = {"node": "anton", "address": NODE.address, "user": NODE.user, "host_key": NODE.host_key, **former}
    recorded = state_of(record(Kind.HOST_CLAIM, "anton", claim))
    return refusals_in(host_logins.examine(SETTINGS, recorded, excluded)), len(tried)


@pytest.mark.parametrize(
    ("former", "error", "named"),
    [
        ({"user": "former"}, AuthenticationFailed, "former"),
        ({"address": "192.168.1.99"}, HostKeyMismatch, "192.168.1.99"),
        ({"ssh_port": "2222"}, Unreachable, "2222"),
    ],
)
def test_a_login_that_fails_is_refused_while_the_former_one_works(monkeypatch, former, error, named):
    [problem], _ = problems(monkeypatch, former, (error, None))
    assert named in problem and "the-cause" in problem


@pytest.mark.parametrize("errors", [(None, None), (None, Unreachable), (AuthenticationFailed, AuthenticationFailed)])
def test_a_changed_login_is_accepted_if_it_works_or_both_logins_fail(monkeypatch, errors):
    assert problems(monkeypatch, {"user": "former"}, errors)[0] == []


def test_an_unchanged_or_excluded_host_is_not_contacted(monkeypatch):
    assert problems(monkeypatch, {}, (None, None)) == ([], 0)
    assert problems(monkeypatch, {"user": "former"}, (None, None), ["anton"]) == ([], 0)
