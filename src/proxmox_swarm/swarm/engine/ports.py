"""The swarm's ports: 2377/tcp (managers), 7946/tcp and udp (gossip), 4789/udp or the declared one (overlay traffic).

Encrypted overlays send no UDP: their traffic is ESP, which is IP protocol 50 and has no ports.
"""

from __future__ import annotations

from dataclasses import dataclass

MANAGEMENT = 2377
GOSSIP = 7946


@dataclass(frozen=True)
class PortSpec:
    """What the joining node needs: a manager is connected to on 2377 as well.

    ``data_path`` is its address for overlay traffic where that is another one, ``encrypted`` whether some of that is ESP.
    """

    manager: bool
    data_path_port: int
    data_path: str = ""
    encrypted: bool = False

    @property
    def tcp(self) -> tuple[int, ...]:
        """TCP ports that others connect to on the joining node."""
        return (MANAGEMENT, GOSSIP) if self.manager else (GOSSIP,)

    @property
    def udp(self) -> tuple[int, ...]:
        """UDP ports that others send to on the joining node."""
        return (GOSSIP, self.data_path_port)
