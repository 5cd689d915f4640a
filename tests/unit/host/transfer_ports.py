"""Support for tests in which two hosts on this machine connect to each other."""

import socket
import sys

import pytest

from proxmox_swarm.host.ssh import direct_pipe


@pytest.fixture
def transfer_ports(monkeypatch):
    """One free port instead of the fixed ones, which tests in other processes would share."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        ports = [free.getsockname()[1]]
    monkeypatch.setattr(direct_pipe, "TRANSFER_PORTS", ports)
    return ports


def use_this_python(*servers):
    """A version manager's shim takes longer to start than the programs take to run."""
    for server in servers:
        server.program("python3", f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
