"""Stack files with many nodes."""

from __future__ import annotations

from typing import Any

from tests.lab.support import ALL_NODES

HOSTS = ("pve01", "pve02", "pve03")
POOL = "mgmt"


def workers(count: int) -> dict[str, dict[str, Any]]:
    """Return additional workers for the lab's stack file, spread evenly across its hosts."""
    return {
        f"docker-more-{i}": {"pool": POOL, "host": HOSTS[i % len(HOSTS)], "id": 4400 + i, "ip": 100 + i}
        for i in range(1, count + 1)
    }


def address(name: str) -> str:
    """Return the address of an additional worker."""
    return f"192.168.4.{workers(99)[name]['ip']}"


def thirty() -> dict[str, Any]:
    """Return the workers that extend the lab's seven nodes to thirty."""
    return workers(30 - len(ALL_NODES))
