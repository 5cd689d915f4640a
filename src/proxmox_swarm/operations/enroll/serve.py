"""``enroll serve``: serve join tokens over HTTPS until the codes are used or have expired."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.enroll.admission import ANSWER_TIMEOUT, Admission
from proxmox_swarm.enroll.certificate import server_context
from proxmox_swarm.enroll.codes import Codes
from proxmox_swarm.enroll.server import listening
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster.bootstrap import InitOptions, find_or_init
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.local import with_port
from proxmox_swarm.swarm.engine.local_socket import LocalAccess, LocalEngine
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.ports import MANAGEMENT
from proxmox_swarm.swarm.quorum.majority import quorum_of

INIT_TIMEOUT = 60.0
POLL_INTERVAL = 0.5

Report = Callable[[str, str], None]


@dataclass(frozen=True)
class Options:
    """Options for ``hosts`` codes that expire after ``seconds``. ``managers`` is the desired total; 0 adds no manager."""

    hosts: int
    managers: int
    seconds: float
    address: str
    port: int


def own_swarm(report: Report, *, start_at: str = "") -> Swarm:
    """Return the swarm that this computer is a manager of. If it is in no swarm, create one at ``start_at``, if given.

    Raises CommandError, OperationError.
    """
    engine = LocalEngine()
    access, local = LocalAccess(local=engine), engine.info()
    if local.state == "inactive" and start_at:
        target = Target(local.hostname, start_at, "", "")
        cluster_id = find_or_init([target], InitOptions(), deadline=INIT_TIMEOUT, access=access).cluster_id
        report("started", f"swarm {cluster_id} on {target}")
        return Swarm([target], cluster_id, access)
    if local.state == "inactive":
        raise CommandError("this computer is not in a swarm. To create one here, add --init --listen ADDRESS")
    if not local.manages:
        state = f"{local.state} {local.error}".strip() if local.control or local.state != "active" else "worker"
        raise CommandError(
            f"this computer is not a working manager of its swarm ({state}). "
            f"Run this on a manager: {', '.join(local.managers) or '`docker info` on another node lists them'}"
        )
    return Swarm([Target(local.hostname, local.node_address, "", "")], local.cluster_id, access)


def serve(swarm: Swarm, options: Options, show: Callable[[list[str]], None], report: Report) -> None:
    """Pass one code per host to ``show``, then serve join tokens. Raises CommandError unless every host joins."""
    deadline = swarm.deadline(ANSWER_TIMEOUT)
    manager = swarm.manager(deadline)
    present = quorum_of(nodes.list_nodes(manager.engine, deadline)).managers
    for_managers = min(max(options.managers - present, 0), options.hosts)
    address = options.address or _address_towards(manager.address)
    codes = Codes(swarm.deadline(options.seconds))
    admission = Admission(swarm, codes, options.managers, report)
    tls, pin = server_context()

    async def run() -> None:
        async with listening(admission, address, options.port, tls) as port:
            url = f"https://{with_port(address, port)}"
            kinds = f"{for_managers} for managers, {options.hosts - for_managers} for workers"
            report("serving", f"swarm {swarm.id} at {url}; codes: {kinds}")
            show(
                [
                    f"{url} {pin} {codes.create('manager' if n < for_managers else 'worker')}"
                    for n in range(options.hosts)
                ]
            )
            while not admission.finished:
                await asyncio.sleep(POLL_INTERVAL)
                await asyncio.to_thread(admission.settle)

    try:
        asyncio.run(run())
    finally:
        admission.close()
    if len(admission.joined) < options.hosts:
        raise CommandError(
            f"{len(admission.joined)} of {counted(options.hosts, 'host')} joined, and "
            f"{counted(codes.unused, 'code')} expired unused. "
            "Run this again for the other hosts"
        )
    deadline = swarm.deadline(ANSWER_TIMEOUT)
    quorum = quorum_of(nodes.list_nodes(swarm.manager(deadline).engine, deadline))
    shortage = f"; you asked for {counted(options.managers, 'manager')}" if quorum.managers < options.managers else ""
    report("done", f"{options.hosts} of {counted(options.hosts, 'host')} joined; {quorum}{shortage}")


def _address_towards(manager: str) -> str:
    """Return the local address that routes to a manager, on a network that hosts must reach anyway. No packet is sent."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in manager else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((manager, MANAGEMENT))
            return str(probe.getsockname()[0])
    except OSError as error:
        raise CommandError(
            f"this computer has no route to {manager} ({error}). Specify this computer's address with --listen"
        ) from error
