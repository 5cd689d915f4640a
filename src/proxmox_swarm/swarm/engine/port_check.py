"""The ports between a node that is about to join and a manager: checked before the join, which would hang without an error.

On the joining node a short-lived program listens on what dockerd will listen on, and answers; the manager connects to it.
In the other direction the managers' own dockerd is what is connected to (UDP cannot be asked of it: it does not answer
strangers).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from proxmox_swarm.host.script import start_script
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.ports import GOSSIP, MANAGEMENT, PortSpec

CONNECT_TIMEOUT = 20.0
#: A port counts as closed when nothing has come back for so long; a lost packet is sent again every tenth of it.
PATIENCE = 1.5
#: ESP that no key is for: the first four bytes are read as the number of a security association.
QUESTION, ANSWER = "proxmox-swarm: does ESP pass?", "proxmox-swarm: ESP passes"


def closed(joiner: Target, manager: Target, peers: Sequence[str], spec: PortSpec) -> list[str]:
    """Each closed port as ``2377/tcp docker-app-2 → docker-app-1: reason``; empty when all is open.

    ``peers`` are the addresses of managers in the swarm, all of which the joining node must reach. About 0.2 s when all
    is open, about 2 s when something is closed. Raises HostError.
    """
    here = {
        "tcp": [(joiner.address, port) for port in spec.tcp],
        "udp": [
            (spec.data_path or joiner.address if port == spec.data_path_port else joiner.address, port)
            for port in spec.udp
        ],
        "esp": [(spec.data_path or joiner.address, 0)] if spec.encrypted else [],
        "question": QUESTION,
        "answer": ANSWER,
    }
    listen = {
        **here,
        "connect": [(address, port) for address in peers for port in (MANAGEMENT, GOSSIP)],
        "patience": PATIENCE,
    }
    knock = {**here, "patience": PATIENCE}
    connection = connect(joiner, CONNECT_TIMEOUT)
    # Both start at the same time; the knocking side tries again while the other's interpreter is still starting.
    common: dict[str, Any] = {"what": "testing ports", "timeout": 20, "sudo": spec.encrypted}
    with start_script(connection, "ports_listen", listen, **common) as listener:
        with start_script(connect(manager, CONNECT_TIMEOUT), "ports_knock", knock, **common) as k:
            inward = k.result()
        listener.end_input()
        outward = listener.result()
    return describe(joiner, manager, spec, inward, outward)


def describe(
    joiner: Target, manager: Target, spec: PortSpec, inward: dict[str, Any], outward: dict[str, Any]
) -> list[str]:
    """What both programs found closed, as :func:`closed` returns it."""
    found = []
    for address, port, reason in outward["closed"]:
        name = manager.node if address == manager.address else address
        found.append(f"{port}/tcp {joiner.node} → {name}: {reason}")
    # A port that something on the joining node holds could not be listened on, hence not tried.
    busy = {(protocol, port): reason for protocol, port, reason in outward["busy"]}
    for (protocol, port), reason in busy.items():
        # The kernel's own VXLAN socket stays for a while after a node has left, and dockerd uses it again.
        if (protocol, port) != ("udp", spec.data_path_port):
            found.append(f"{_name(protocol, port)} on {joiner.node} itself: {reason}")
    for protocol, port, reason in inward["closed"]:
        if (protocol, port) not in busy:
            overlay = protocol == "esp" or (protocol, port) == ("udp", spec.data_path_port)
            at = f" at {spec.data_path}" if spec.data_path and overlay else ""
            found.append(f"{_name(protocol, port)} {manager.node} → {joiner.node}{at}: {reason}")
    return found


def _name(protocol: str, port: int) -> str:
    return "ESP (IP protocol 50, for encrypted networks)" if protocol == "esp" else f"{port}/{protocol}"
