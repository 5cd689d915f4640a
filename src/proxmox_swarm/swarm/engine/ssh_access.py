"""Access to the nodes over SSH.

The SSH, Docker and certificate libraries are imported on first use. The Pulumi program imports this package but calls
none of it during a preview, and these imports would take a third of that program's time.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from proxmox_swarm.common.deadline import SYSTEM_CLOCK, Clock
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.ports import GOSSIP

if TYPE_CHECKING:
    from proxmox_swarm.host.facts import HostFacts
    from proxmox_swarm.host.probes import Endpoint, Probes, Results
    from proxmox_swarm.host.storage import PathFacts
    from proxmox_swarm.swarm.engine.api import EngineApi
    from proxmox_swarm.swarm.engine.ports import PortSpec

CONNECT_TIMEOUT = 20.0
#: Seconds for dockerd to stop or start. Each container gets 10 s to stop, and dockerd is slow with many containers.
DOCKERD_TIMEOUT = 120.0


@dataclass(frozen=True)
class SshAccess:
    """The implementation of :class:`~proxmox_swarm.swarm.engine.access.Access` for real nodes."""

    clock: Clock = SYSTEM_CLOCK

    def engine(self, target: Target) -> EngineApi:  # noqa: D102 - Access documents this and the following methods
        from proxmox_swarm.swarm.engine import client

        return client.engine(target)

    def cluster_on_disk(self, target: Target, root: str) -> str:  # noqa: D102
        return _certificate_subject(target, root)[0]

    def role_on_disk(self, target: Target, root: str) -> str:  # noqa: D102
        return _certificate_subject(target, root)[1]

    def host_facts(self, target: Target, mounts: Sequence[str]) -> HostFacts:  # noqa: D102
        from proxmox_swarm.host.facts import read_facts
        from proxmox_swarm.host.ssh.connection import connect

        with connect(target, CONNECT_TIMEOUT) as connection:
            return read_facts(connection, mounts, timeout=CONNECT_TIMEOUT)

    def path_facts(self, target: Target, paths: Sequence[str]) -> list[PathFacts]:  # noqa: D102
        from proxmox_swarm.host.ssh.connection import connect
        from proxmox_swarm.host.storage import read_paths

        with connect(target, CONNECT_TIMEOUT) as connection:
            return read_paths(connection, paths, timeout=CONNECT_TIMEOUT)

    def probe(self, target: Target, probes: Probes) -> Results:  # noqa: D102
        from proxmox_swarm.host.probes import probe
        from proxmox_swarm.host.ssh.connection import connect

        return probe(connect(target, CONNECT_TIMEOUT), probes)

    def closed_from_here(self, endpoints: list[Endpoint], timeout: float) -> list[Endpoint]:  # noqa: D102
        from proxmox_swarm.host.remote.probes import connect_all

        return [one for one, error in zip(endpoints, connect_all(endpoints, timeout), strict=True) if error]

    def closed_ports(  # noqa: D102
        self, joiner: Target, manager: Target, peers: Sequence[str], spec: PortSpec
    ) -> list[str]:
        from proxmox_swarm.swarm.engine import port_check

        return port_check.closed(joiner, manager, peers, spec)

    def runs_network_agent(self, target: Target) -> bool:  # noqa: D102
        from proxmox_swarm.host.ssh.connection import connect

        listening = f":{GOSSIP:04X} [0:]+ 0A "  # the local port, no peer, state LISTEN
        with connect(target, CONNECT_TIMEOUT) as connection:
            command = ["grep", "-qsE", listening, "/proc/net/tcp", "/proc/net/tcp6"]
            return connection.run(command, timeout=CONNECT_TIMEOUT).code == 0

    def addresses(self, target: Target) -> list[str]:  # noqa: D102
        from proxmox_swarm.host.ssh.connection import connect

        with connect(target, CONNECT_TIMEOUT) as connection:
            listed = connection.check(
                ["ip", "-o", "address", "show", "scope", "global"], sudo=True, timeout=CONNECT_TIMEOUT
            )
        return re.findall(r" inet6? ([0-9a-f.:]+)", listed.decode(errors="replace"))

    def leave_as_same_node(self, target: Target, root: str) -> None:  # noqa: D102
        _leave_swarm(target, {"root": root, "timeout": DOCKERD_TIMEOUT})

    def forget_node(self, target: Target, root: str) -> None:  # noqa: D102
        _leave_swarm(target, {"root": root, "forget": True})

    def set_hostname(self, target: Target, name: str) -> None:  # noqa: D102
        from proxmox_swarm.host.ssh.connection import connect

        with connect(target, CONNECT_TIMEOUT) as connection:
            connection.check(["hostnamectl", "set-hostname", "--", name], sudo=True, timeout=CONNECT_TIMEOUT)

    def stop_engine(self, target: Target) -> None:  # noqa: D102
        _switch_dockerd(target, "stop", "stopping dockerd")

    def start_engine(self, target: Target) -> None:  # noqa: D102
        _switch_dockerd(target, "start", "starting dockerd")


def _leave_swarm(target: Target, args: dict[str, object]) -> None:
    from proxmox_swarm.host.script import run_script
    from proxmox_swarm.host.ssh.connection import connect

    with connect(target, CONNECT_TIMEOUT) as connection:
        run_script(connection, "leave_swarm", args, what="leaving the swarm to rejoin it", timeout=3 * DOCKERD_TIMEOUT)


def _switch_dockerd(target: Target, verb: str, action: str) -> None:
    """Stop or start dockerd with :mod:`proxmox_swarm.host.remote.swarm_files`."""
    from proxmox_swarm.host.script import run_script
    from proxmox_swarm.host.ssh.connection import connect

    with connect(target, CONNECT_TIMEOUT) as connection:
        args = {verb: True, "timeout": DOCKERD_TIMEOUT}
        run_script(connection, "swarm_files", args, what=action, timeout=2 * DOCKERD_TIMEOUT)


def _certificate_subject(target: Target, root: str) -> tuple[str, str]:
    """Return the swarm id and role from the node certificate (swarmkit ca/certificates.go); both "" without one."""
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    from proxmox_swarm.host.ssh.connection import connect

    with connect(target, CONNECT_TIMEOUT) as connection:
        data = connection.read_file(f"{root}/swarm/certificates/swarm-node.crt")
    if not data:
        return "", ""
    subject = x509.load_pem_x509_certificate(data).subject
    swarm, role = (
        str(found[0].value) if (found := subject.get_attributes_for_oid(part)) else ""
        for part in (NameOID.ORGANIZATION_NAME, NameOID.ORGANIZATIONAL_UNIT_NAME)
    )
    return swarm, role.removeprefix("swarm-")
