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
from proxmox_swarm.common.steps import BOARD, printable
from proxmox_swarm.operations.routing_mesh import mesh_warning
from proxmox_swarm.operations.status import settled_status
from proxmox_swarm.project import deployed as record
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.nodes import KEY_LABEL
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.status.report import GIB, NodeStatus, Status

#: The spaces between two columns.
_GAP = 2
#: Where nobody looks at a screen, lines are as long as they are.
UNBOUNDED = 1000
HIDDEN_LABELS = (manual_drain.LABEL, KEY_LABEL)
WORDS = {"whole": "HEALTHY", "degraded": "DEGRADED", "no-quorum": "NO QUORUM", "unknown": "UNKNOWN"}


def print_cluster(stack: Stack, settings: Settings, clock: Clock = SYSTEM_CLOCK) -> None:
    """Print the nodes in declared order, then the verdict. Raises CommandError."""
    outputs = stack.outputs()
    state = stack.deployment()
    deployed = record.of_state(state)
    known = record.read_copy(stack.name, stack.project)
    record.keep_copy(stack.name, stack.project, deployed)
    if deployed is None:
        raise CommandError(hints.not_up_yet(stack.name))
    with BOARD.phase("status", "asking the managers and waiting for tasks"):
        found = settled_status(Declaration(stack.project, settings, deployed), say, clock)
        warning = mesh_warning(state)
    if found.quorum is None:
        status = hints.command(stack.name, "status")
        raise CommandError(f"all changes were made, but no manager lists the nodes now. Run `{status}`", found.why)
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
        if known is None or known[0].cluster_id != deployed.cluster_id:  # the first `up` of this swarm from here
            if stack.name == hints.LAB:
                out.print(f"try: lab exec -- docker node ls | {hints.for_lab('preview')} | {hints.for_lab('down')}")
            out.print(f"from any machine that reaches the nodes: {outputs['dockerContext']}")


def _only_starting(status: Status) -> bool:
    starting = {s.name for s in status.services or () if s.starting and not (s.stuck or s.stopped or s.needs_up)}
    return bool(starting) and all(p.kind == "service" and p.subject in starting for p in status.problems)


def console() -> Console:
    """The console for tables. Lines are not wrapped unless the output is a terminal."""
    made = Console(highlight=False, soft_wrap=True, markup=False)
    if not made.is_terminal:
        made.width = UNBOUNDED
    return made


def verdict_line(status: Status, word: str = "") -> str:
    """The verdict, or ``word`` in its place, with a summary."""
    return f"{word or WORDS[status.verdict]}  swarm {status.cluster_id[:4]}: {status.summary}"


@dataclass(frozen=True)
class NodesTable:
    """Rows whose last column has the labels. If the longest label does not fit there, the labels get a second table."""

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
    """The table of nodes. With ``hosts`` it includes certificates and free disk space."""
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
    """A VM's Proxmox VE host; an existing host's own host name and architecture."""
    if node.declared is not None and (node.declared.host or node.entry is None):
        return node.declared.host or "-"
    if node.entry is None or (node.declared is None and node.verdict != "enrolled"):
        return "?"
    return f"{node.entry.hostname} ({node.entry.architecture or '?'})"


def _certificate(node: NodeStatus) -> str:
    """The time a certificate has left."""
    if node.certificate is None:
        return "?"
    return f"{node.certificate.left / 86400:.0f} d" if not node.certificate.expired else "EXPIRED"


def _free_space(node: NodeStatus) -> str:
    """The free space of the fullest disk."""
    disks = [disk for disk in node.disks if disk.mounted and disk.size]
    if not disks:
        return "?"
    least = min(disks, key=lambda disk: disk.free / disk.size)
    return f"{least.free / GIB:.0f} GiB ({100 * least.free / least.size:.0f} %) {least.path}"
