"""Warn about a Docker Engine that works in a swarm, but not as the services expect."""

from __future__ import annotations

import re
from collections.abc import Iterator

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding

#: The first and last versions in which service names can stop resolving (moby#50129, moby#53141).
_DNS_FAULTS = (((28, 2, 2), (28, 2, 2)), ((29, 0, 0), (29, 7, 2)))


def examine(node: str, version: str, *, limits_memory: bool) -> Iterator[Finding]:
    """Yield the warnings for a node's engine."""
    numbers = tuple(map(int, re.findall(r"\d+", version)[:3]))
    if any(first <= numbers <= last for first, last in _DNS_FAULTS):
        fix = f"upgrade Docker; until then, see {manual.page('troubleshooting#a-running-service-does-not-work')}"
        yield Finding(f"Docker {version} on {node}", "service names can stop resolving", fix, warning=True)
    if not limits_memory:
        fix = "enable the memory cgroup: on a Raspberry Pi, add cgroup_enable=memory to /boot/firmware/cmdline.txt and reboot"
        yield Finding(f"memory limits on {node}", "the engine ignores them", fix, warning=True)
