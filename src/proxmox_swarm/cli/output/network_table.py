"""The table of ``status --network``: latency, loss and packet size between nodes."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from rich.table import Table

from proxmox_swarm.cli.output.json_output import print_json
from proxmox_swarm.cli.output.nodes_table import console
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.swarm.status import checkup, network
from proxmox_swarm.swarm.status.network import PathMeasurement


def print_network(stack: str, project: Path, *, as_json: bool) -> int:
    """Measure the network between the nodes and print the results. Return 1 if it has a problem. Raises CommandError."""
    nodes = read_inventory(stack, project)
    targets = [node.target for node in nodes.nodes.values() if node.declared and node.target]
    addresses = {target.node: nodes.data_path(target) or target.address for target in targets}
    found = network.measure(targets, addresses)
    problems = network.problems(found, [manager.node for manager in nodes.managers if manager in targets])
    responding = [target for target in targets if target.node not in found.silent]
    problems += [one.summary for one in checkup.examine(nodes.settings, responding, "", only_ports=True) if one.problem]
    if as_json:
        ways = [dataclasses.asdict(way) for way in found.ways]
        print_json(int(bool(problems)), {"ways": ways, "silent": dict(found.silent), "problems": problems})
        return 1 if problems else 0
    out = console()
    out.print(_table(found.ways, list(addresses)))
    for line in problems:
        out.print(line)
    out.print("the network is suitable for a swarm" if not problems else "")
    return 1 if problems else 0


def _table(ways: Sequence[PathMeasurement], names: Sequence[str]) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in ("NODE", "ROUND TRIP", "FARTHEST", "LOST", "PACKET"):
        table.add_column(column, no_wrap=True)
    for name in names:
        outgoing = [way for way in ways if way.source == name]
        answered = sorted((way.milliseconds, way.target) for way in outgoing if way.milliseconds is not None)
        if not answered:
            table.add_row(name, "?", "?", "?", "?")
            continue
        sizes = [way.size for way in outgoing if way.size]
        table.add_row(
            name,
            f"{answered[0][0]:.1f}-{answered[-1][0]:.1f} ms",
            answered[-1][1],
            f"{max(way.lost for way in outgoing):.0%}",
            f"{min(sizes)} bytes" if sizes else "?",
        )
    return table
