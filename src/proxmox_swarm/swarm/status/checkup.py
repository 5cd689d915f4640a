"""The `doctor` checks on each node: SSH, engine, clock, name servers and swarm ports. They work without a quorum."""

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
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.ports import GOSSIP, PortSpec
from proxmox_swarm.swarm.status.report import MAX_CLOCK_SKEW

CONNECT_TIMEOUT = 10.0
PROBE_TIMEOUT = 3.0
TIMEOUT = 90.0


class Probe(NamedTuple):
    """A test of one port on a node, sent from another node."""

    protocol: str
    address: str
    port: int
    label: str


def examine(
    settings: Settings, targets: Sequence[Target], status: str, *, only_ports: bool = False
) -> Iterator[Finding]:
    """Yield the findings for each node. ``status`` is the command to suggest for a node that is down."""
    managers = [target for target in targets if settings.nodes[target.node].role == "manager"]
    # The nodes reach each other by address, and may not resolve the names.
    located = {target.node: target for target in locate_all(targets, leads_from(managers))}
    results, errors = _run_checks(settings, located)
    passed = {label for result in results.values() for label in (*result["connected"], *result["heard"])}
    for name, error in () if only_ports else errors.items():
        yield Finding(f"SSH to {name}", str(error).splitlines()[0], status)
    for name, result in results.items():
        yield from () if only_ports else _node_findings(settings, name, result, status)
        if result["version"]:  # without an engine nothing listens, and that is already reported
            probes = [probe for other in results for probe in _probes(settings, other, located[name])]
            closed = ", ".join(probe.label for probe in probes if probe.label not in passed)
            page = manual.page("install#ports")
            fix = f"open these ports in every firewall between the nodes: {page}. If the node is in no swarm: {status}"
            yield Finding(f"ports of {name}", closed and f"closed: {closed}", fix)


def _node_findings(settings: Settings, name: str, result: Mapping[str, Any], status: str) -> Iterator[Finding]:
    yield Finding(f"SSH to {name}")
    version = result["version"]
    yield Finding(f"Docker {version} on {name}") if version else Finding(f"Docker on {name}", "does not answer", status)
    skew = f"{result['ahead']:+.0f} s from this machine's clock" if abs(result["ahead"]) > MAX_CLOCK_SKEW else ""
    fix = "check `timedatectl` on this machine and on the node: swarm certificates require correct clocks"
    yield Finding(f"clock of {name}", skew, fix)
    dead = ", ".join(server for server, responds in result["dns"].items() if not responds)
    problem = (dead and f"no answer from {dead}") if result["dns"] else "no name server"
    fix = f"open 53/udp to the name server, or {'correct' if settings.os.dns else 'set'} os.dns"
    yield Finding(f"DNS of {name}", problem, fix)


def _probes(settings: Settings, source: str, target: Target) -> Iterator[Probe]:
    node = settings.nodes[target.node]
    if source == node.name:
        return
    spec = PortSpec(node.role == "manager", settings.cluster.data_path_port)
    data_path = node.data_path_address(settings.cluster.data_path) or target.address
    route = f"{source} → {node.name}"
    for port in spec.tcp:
        yield Probe("tcp", target.address, port, f"{port}/tcp {route}")
    yield Probe("udp", target.address, GOSSIP, f"{GOSSIP}/udp {route}")
    if target.address not in (data_path, node.address):
        return  # `up` has not applied the node's new `ip` yet, so its separate data path address is unknown
    yield Probe("udp", data_path, spec.data_path_port, f"{spec.data_path_port}/udp {route}")
    if any(overlay.encrypted for overlay in settings.overlays.values()):
        yield Probe("esp", data_path, 0, f"IP protocol 50 {route}")


def _run_checks(
    settings: Settings, targets: Mapping[str, Target]
) -> tuple[dict[str, dict[str, Any]], dict[str, HostError]]:
    """Return the check results by node, and the errors of unreachable nodes. All nodes listen before any sends."""
    errors: dict[str, HostError] = {}

    def on_each(step: Callable[[Target], Any]) -> dict[str, Any]:
        def attempt(target: Target) -> Any:
            try:
                return step(target)
            except HostError as error:
                errors[target.node] = error
                return None

        reachable = [target for target in targets.values() if target.node not in errors]
        results = zip(reachable, map_parallel(attempt, reachable), strict=True)
        return {target.node: result for target, result in results if target.node not in errors}

    def listen(target: Target) -> Any:
        ssh = connect(target, CONNECT_TIMEOUT)
        return running.enter_context(
            start_script(ssh, "checkup", {"listen": True}, what="testing ports", timeout=TIMEOUT, sudo=True)
        )

    def probe(target: Target) -> Any:
        probes = [item for name in listeners for item in _probes(settings, target.node, targets[name])]
        args = {"probes": probes, "timeout": PROBE_TIMEOUT}
        result = run_script(connect(target, CONNECT_TIMEOUT), "checkup", args, what="testing ports", timeout=TIMEOUT)
        return {**result, "ahead": result["now"] - time.time()}

    def collect(target: Target) -> Any:
        listeners[target.node].end_input()
        return {**probed[target.node], "heard": listeners[target.node].result()}

    with ExitStack() as running:
        listeners = on_each(listen)
        probed = on_each(probe)
        return on_each(collect), errors
