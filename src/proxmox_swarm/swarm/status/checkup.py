"""What `doctor` finds on the nodes themselves: SSH, engine, clock, name servers, the swarm's ports. Asks no manager."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, NamedTuple

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.host.locate import locate_all
from proxmox_swarm.host.script import run_script, start_script
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.parallel import all_answers
from proxmox_swarm.swarm.engine.ports import GOSSIP, PortSpec

CONNECT_TIMEOUT = 10.0
PATIENCE = 3.0
TIMEOUT = 90.0
MAX_CLOCK_SKEW = 60


class Probe(NamedTuple):
    """One port of a node, tried from another one."""

    protocol: str
    address: str
    port: int
    label: str


def examine(settings: Settings, targets: Sequence[Target], status: str) -> Iterator[Finding]:
    """All of it, node by node. ``status`` is the command that tells what to do about a node that is down."""
    managers = [target for target in targets if settings.nodes[target.node].role == "manager"]
    # The nodes reach each other by address, and may not resolve the names.
    located = {target.node: target for target in locate_all(targets, leads_from(managers))}
    found, silent = _ask(settings, located)
    passed = {label for told in found.values() for label in (*told["connected"], *told["heard"])}
    for name, error in silent.items():
        yield Finding(f"SSH to {name}", str(error).splitlines()[0], status)
    for name, told in found.items():
        yield from _of_node(settings, name, told, status)
        if told["version"]:  # else nobody listens, and that has been said
            probes = [probe for other in found for probe in _probes(settings, other, located[name])]
            closed = ", ".join(probe.label for probe in probes if probe.label not in passed)
            fix = f"open them in every firewall on the way: {manual.page('install#ports')}. If it is in no swarm: {status}"
            yield Finding(f"ports of {name}", closed and f"closed: {closed}", fix)


def _of_node(settings: Settings, name: str, told: Mapping[str, Any], status: str) -> Iterator[Finding]:
    yield Finding(f"SSH to {name}")
    version = told["version"]
    yield Finding(f"Docker {version} on {name}") if version else Finding(f"Docker on {name}", "does not answer", status)
    off = f"{told['ahead']:+.0f} s from this machine's" if abs(told["ahead"]) > MAX_CLOCK_SKEW else ""
    yield Finding(f"clock of {name}", off, "`timedatectl` here and there: certificates of the swarm go by it")
    dead = ", ".join(server for server, answers in told["dns"].items() if not answers)
    problem = (dead and f"no answer from {dead}") if told["dns"] else "no name server"
    fix = f"open 53/udp to it, or {'correct' if settings.os.dns else 'set'} swarm:os.dns"
    yield Finding(f"DNS of {name}", problem, fix)


def _probes(settings: Settings, source: str, target: Target) -> Iterator[Probe]:
    node = settings.nodes[target.node]
    if source == node.name:
        return
    spec = PortSpec(node.role == "manager", settings.cluster.data_path_port)
    data_path = node.data_path_address(settings.cluster.data_path) or target.address
    way = f"{source} → {node.name}"
    for port in spec.tcp:
        yield Probe("tcp", target.address, port, f"{port}/tcp {way}")
    for port in spec.udp:
        yield Probe("udp", target.address if port == GOSSIP else data_path, port, f"{port}/udp {way}")
    if any(overlay.encrypted for overlay in settings.overlays.values()):
        yield Probe("esp", data_path, 0, f"IP protocol 50 {way}")


def _ask(settings: Settings, targets: Mapping[str, Target]) -> tuple[dict[str, dict[str, Any]], dict[str, HostError]]:
    """What each node tells, and why the others do not. All listen before any sends."""
    silent: dict[str, HostError] = {}

    def on_each(step: Callable[[Target], Any]) -> dict[str, Any]:
        def attempt(target: Target) -> Any:
            try:
                return step(target)
            except HostError as error:
                silent[target.node] = error
                return None

        asked = [target for target in targets.values() if target.node not in silent]
        answers = zip(asked, all_answers(attempt, asked), strict=True)
        return {target.node: answer for target, answer in answers if target.node not in silent}

    def listen(target: Target) -> Any:
        ssh = connect(target, CONNECT_TIMEOUT)
        return running.enter_context(
            start_script(ssh, "checkup", {"listen": True}, what="testing ports", timeout=TIMEOUT, sudo=True)
        )

    def probe(target: Target) -> Any:
        probes = [one for name in listeners for one in _probes(settings, target.node, targets[name])]
        args = {"probes": probes, "patience": PATIENCE}
        told = run_script(connect(target, CONNECT_TIMEOUT), "checkup", args, what="testing ports", timeout=TIMEOUT)
        return {**told, "ahead": told["now"] - time.time()}

    def collect(target: Target) -> Any:
        listeners[target.node].end_input()
        return {**probed[target.node], "heard": listeners[target.node].result()}

    with ExitStack() as running:
        listeners = on_each(listen)
        probed = on_each(probe)
        return on_each(collect), silent
