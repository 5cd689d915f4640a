"""The node table that ``up`` and ``status`` print."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table

from proxmox_swarm.cli.options import say
from proxmox_swarm.common import hints
from proxmox_swarm.common.deadline import SYSTEM_CLOCK, Clock
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.common.text import printable
from proxmox_swarm.operations.status import settled_status
from proxmox_swarm.project import local_copy
from proxmox_swarm.runner.lab_kernel import mesh_warning
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.node_view import KEY_LABEL
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.status.report import GIB, NodeStatus, Status

#: The spaces between two columns.
_GAP = 2
#: The console width if the output is not a terminal, so that no line wraps.
UNLIMITED_WIDTH = 1000
HIDDEN_LABELS = (manual_drain.LABEL, KEY_LABEL)
WORDS = {"whole": "HEALTHY", "degraded": "DEGRADED", "no-quorum": "NO QUORUM", "unknown": "UNKNOWN"}


def print_cluster(stack: Stack, settings: Settings, clock: Clock = SYSTEM_CLOCK) -> Status:
    """Print the nodes in declared order, then the verdict, and return the status. Raises CommandError."""
    state = stack.state()
    deployed = Deployed.of(state)
    previous = local_copy.read(stack.name, stack.project)
    local_copy.save(stack.name, stack.project, deployed)
    if deployed is None:
        raise CommandError(hints.not_up_yet(stack.name))
    with BOARD.phase("status", "asking the managers and waiting for tasks"):
        found = settled_status(Inventory.of(stack.name, deployed, settings), say, clock)
        warning = mesh_warning(stack.name, state)
    if found.quorum is None:
        status = hints.command(stack.name, "status")
        raise CommandError(f"all changes were applied, but no manager responds now. Run `{status}`", found.why)
    with BOARD.paused():
        out = console()
        out.print(nodes_table(found.nodes))
        out.print(verdict_line(found, "STARTING" if _only_starting(found) else ""))
        for problem in found.problems:
            out.print(printable(str(problem)))
        if warning:
            out.print(warning)
        if found.problems:
            out.print(f"next: {hints.command(stack.name, 'status')}")
        if previous is None or previous[0].cluster_id != deployed.cluster_id:  # this computer's first `up` of the swarm
            if stack.name == hints.LAB:
                list_nodes = hints.exec_command(stack.name, "docker", "node", "ls")
                out.print(f"try: {list_nodes} | {hints.for_lab('preview')} | {hints.for_lab('down')}")
            out.print(f"to use the Docker CLI with this swarm: {state.outputs.docker_context}")
    return found


def _only_starting(status: Status) -> bool:
    starting = {s.name for s in status.services or () if s.starting and not (s.stuck or s.stopped or s.needs_up)}
    return bool(starting) and all(p.kind == "service" and p.subject in starting for p in status.problems)


def console() -> Console:
    """Return the console for tables. Lines wrap only if the output is a terminal."""
    result = Console(highlight=False, soft_wrap=True, markup=False, emoji=False)
    if not result.is_terminal:
        result.width = UNLIMITED_WIDTH
    return result


def verdict_line(status: Status, word: str = "") -> str:
    """Return the line with the swarm's verdict and summary. ``word`` replaces the verdict."""
    return f"{word or WORDS[status.verdict]}  swarm {status.cluster_id[:4]}: {status.summary}"


@dataclass(frozen=True)
class NodesTable:
    """A table with node labels in the last column. If the longest label does not fit, the labels get a second table."""

    columns: Sequence[str]
    rows: Sequence[Sequence[str]]

    def __rich_console__(self, _console: Console, options: ConsoleOptions) -> RenderResult:
        *others, labels = zip(self.columns, *self.rows, strict=True)
        needed = sum(max(map(cell_len, cells)) + _GAP for cells in others) + max(
            map(cell_len, " ".join(labels).split())
        )
        if needed <= options.max_width:
            yield _table(self.columns, self.rows)
            return
        yield _table(self.columns[:-1], [row[:-1] for row in self.rows])
        if labelled := [(row[0], row[-1]) for row in self.rows if row[-1]]:
            yield ""
            yield _table((self.columns[0], self.columns[-1]), labelled)


def nodes_table(nodes: Sequence[NodeStatus], *, hosts: bool = False) -> NodesTable:
    """Return the table of nodes. With ``hosts``, it includes certificate expiry and free disk space."""
    rows = []
    for node in nodes:
        labels = " ".join(f"{key}={value}" for key, value in sorted(node.labels.items()) if key not in HIDDEN_LABELS)
        details = [_certificate(node), _free_space(node)] if hosts else []
        rows.append((node.name, node.address, _host(node), node.role, node.state, *details, labels))
    return NodesTable(
        ["NODE", "ADDRESS", "HOST", "ROLE", "STATE", *(["CERT", "FREE"] if hosts else []), "LABELS"], rows
    )


def _table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold")
    wrapped = "LABELS" if "LABELS" in columns else "STATE"
    for column in columns:
        table.add_column(column, no_wrap=column != wrapped, overflow="fold")
    for row in rows:
        table.add_row(*row)
    return table


def _host(node: NodeStatus) -> str:
    """Return the HOST cell: a VM's Proxmox VE host, or the host name and architecture of an existing host."""
    if node.declared is not None and (node.declared.host or node.entry is None):
        return node.declared.host or "-"
    if node.entry is None or (node.declared is None and node.verdict != "enrolled"):
        return "?"
    return f"{node.entry.hostname} ({node.entry.architecture or '?'})"


def _certificate(node: NodeStatus) -> str:
    """Return the CERT cell: the days until the node's certificate expires."""
    if node.certificate is None:
        return "?"
    return f"{node.certificate.left / 86400:.0f} d" if not node.certificate.expired else "EXPIRED"


def _free_space(node: NodeStatus) -> str:
    """Return the FREE cell: the free space on the node's fullest disk."""
    disks = [disk for disk in node.disks if disk.mounted and disk.size]
    if not disks:
        return "?"
    fullest = min(disks, key=lambda disk: disk.free / disk.size)
    return f"{fullest.free / GIB:.0f} GiB ({100 * fullest.free / fullest.size:.0f} %) {fullest.path}"
