"""The limits of one stack, stated in docs/stacks.md. Those of a single file are in :mod:`settings.yaml_file`.

``include``, ``extends``, ``env_file``, variables and port ranges multiply what a file says, so they are counted expanded.
"""

from __future__ import annotations

import re

from proxmox_swarm.compose.document import Items, Node, Place, Scalar, Table
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.settings.yaml_file import MAX_TEXT, MAX_VALUES

MAX_SERVICES = 5000
MAX_FILES = 200
#: Files that include each other in a row, and services that extend each other in a row.
MAX_CHAIN = 20

_RANGE = re.compile(r"(?<!\d)(\d{1,5})-(\d{1,5})(?:/\w+)?$", re.ASCII)


class Budget:
    """Counts the size of a stack. Beyond a limit it reports that and raises Stop."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._values = 0
        self._text = 0
        self._files = 0
        self._services: set[str] = set()

    def spend(self, place: Place, values: int, text: int) -> None:
        """Count keys and values, and characters."""
        self._values += values
        self._text += text
        if self._values > MAX_VALUES:
            self._beyond(place, f"{MAX_VALUES:,} keys and values")
        if self._text > MAX_TEXT:
            self._beyond(place, f"{MAX_TEXT >> 20} MiB of text")

    def file(self, place: Place, size: int) -> None:
        """Count a Compose file before it is read. Its comments take time too."""
        self._files += 1
        if self._files > MAX_FILES:
            self._beyond(place, f"{MAX_FILES} Compose files")
        self.spend(place, 0, size)

    def tree(self, place: Place, node: Node, counted: int = 0) -> None:
        """Count a tree, of which ``counted`` characters have been counted."""
        values = text = 0
        left = [node]
        while left:
            values += 1
            if isinstance(node := left.pop(), Scalar):
                text += len(node.text)
            elif isinstance(node, Items):
                left += node.items
            else:
                values += len(node.entries) + _ports_in_ranges(node)
                text += sum(map(len, node.entries))
                left += node.entries.values()
        self.spend(place, values, max(0, text - counted))

    def services(self, services: Table) -> None:
        """Count the services of a file."""
        for name, service in services.entries.items():
            self._services.add(name)
            if len(self._services) > MAX_SERVICES:
                self._beyond(service.place, f"{MAX_SERVICES:,} services")

    def _beyond(self, place: Place, limit: str) -> None:
        self._report.refuse(place, f"the stack expands to more than {limit}", "Split it into several stacks.")
        raise Stop


def _ports_in_ranges(service: Table) -> int:
    ports = service.entries.get("ports")
    if not isinstance(ports, Items):
        return 0
    ranges = (_RANGE.search(port.text) for port in ports.items if isinstance(port, Scalar))
    return sum(max(0, int(found[2]) - int(found[1])) for found in ranges if found)
