"""The size limits of one Docker stack, listed in docs/compose.md. The limits of a file are in :mod:`settings.yaml_file`.

``include``, ``extends``, ``env_file``, variables and port ranges multiply a file's content, so the expanded size is counted.
"""

from __future__ import annotations

from proxmox_swarm.compose.document import Items, Node, Place, Scalar, Table, listed
from proxmox_swarm.compose.ports import PortEntry
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.settings.yaml_file import MAX_TEXT, MAX_VALUES

MAX_SERVICES = 5000
MAX_FILES = 200
#: The maximum nesting depth of ``include``, and of ``extends``.
MAX_CHAIN = 20


class Budget:
    """The running total of a stack's size. When a limit is exceeded, it reports an error and raises Stop."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._values = 0
        self._text = 0
        self._files = 0
        self._services: set[str] = set()

    def spend(self, place: Place, values: int, text: int) -> None:
        """Add a number of keys and values, and a number of characters, to the total."""
        self._values += values
        self._text += text
        if self._values > MAX_VALUES:
            self._exceeded(place, f"{MAX_VALUES:,} keys and values")
        if self._text > MAX_TEXT:
            self._exceeded(place, f"{MAX_TEXT >> 20} MiB of text")

    def file(self, place: Place, size: int) -> None:
        """Count a Compose file by its size before it is read, because even comments take time to parse."""
        self._files += 1
        if self._files > MAX_FILES:
            self._exceeded(place, f"{MAX_FILES} Compose files")
        self.spend(place, 0, size)

    def tree(self, place: Place, node: Node, counted: int = 0, *, ports: bool = True) -> None:
        """Count the expanded size of a tree. ``counted`` is the number of its characters already in the total."""
        values = text = 0
        pending = [node]
        while pending:
            values += 1
            if isinstance(node := pending.pop(), Scalar):
                text += len(node.text)
            elif isinstance(node, Items):
                pending += node.items
            else:
                values += len(node.entries) + (_ports_in_ranges(node) if ports else 0)
                text += sum(map(len, node.entries))
                pending += node.entries.values()
        self.spend(place, values, max(0, text - counted))

    def ports(self, services: Table) -> None:
        """Count the port ranges of a file's services, which are known only after interpolation."""
        for name, service in services.entries.items():
            self.spend(service.place, _ports_in_ranges(services.table(name)), 0)

    def services(self, services: Table) -> None:
        """Count the services of a file."""
        for name, service in services.entries.items():
            self._services.add(name)
            if len(self._services) > MAX_SERVICES:
                self._exceeded(service.place, f"{MAX_SERVICES:,} services")

    def _exceeded(self, place: Place, limit: str) -> None:
        self._report.refuse(place, f"the stack expands to more than {limit}", "Split it into several stacks.")
        raise Stop


def _ports_in_ranges(service: Table) -> int:
    entries = map(PortEntry.parse, listed(service.entries.get("ports")))
    return sum(entry.count - 1 for entry in entries if entry)
