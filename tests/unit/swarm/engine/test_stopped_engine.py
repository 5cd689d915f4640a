"""The advice when ``docker system dial-stdio`` fails."""

from unittest.mock import Mock

import pytest

from proxmox_swarm.swarm.engine.client import Engine


@pytest.mark.parametrize(
    ("stderr", "stopped"),
    [
        ("Cannot connect to the Docker daemon at unix:///var/run/docker.sock", True),
        ("failed to open the raw stream connection: dial unix /var/run/docker.sock: connect: connection refused", True),
        ("sudo: a password is required", False),
    ],
)
def test_a_stopped_engine_points_to_status_instead_of_sudo(stderr, stopped):
    engine = Engine(Mock())
    engine._tunnel = Mock(why=stderr, first_bytes=b"")
    hint = engine._broken("GET /info", OSError()).hint
    assert ("proxmox-swarm status" in hint, "sudo" in hint) == (stopped, not stopped)
