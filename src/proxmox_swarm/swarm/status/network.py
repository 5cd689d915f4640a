"""The network between the nodes: round trips, losses and packet sizes of all pairs, and what a swarm makes of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.parallel import all_answers

COUNT = 20
#: Of network cards (jumbo frames, Ethernet) and of tunnels on the way (PPPoE, VXLAN, WireGuard); IPv6 takes 1280 at least.
SIZES = (9000, 1500, 1492, 1450, 1420, 1400, 1350, 1280)
CONNECT_TIMEOUT = 10.0
#: Milliseconds. Raft confirms each change after one round trip to a majority; etcd's guides ask for less than this.
RAFT = 50
#: Docker's gossip (memberlist's defaults for a LAN) suspects a node whose answer takes this long.
GOSSIP = 500


@dataclass(frozen=True)
class Way:
    """From one node to another. ``milliseconds`` is the median, None when nothing came back; ``lost`` a share of 1."""

    source: str
    target: str
    milliseconds: float | None
    lost: float
    size: int | None
    sent_size: int | None


@dataclass(frozen=True)
class Network:
    """All ways; ``silent`` are the nodes that could not be asked, with the reason."""

    ways: Sequence[Way]
    silent: Mapping[str, str]


def measure(nodes: Sequence[Target], addresses: Mapping[str, str]) -> Network:
    """Have each node measure the way to all others, at the ``addresses`` that they use for the swarm."""

    def ask(node: Target) -> list[Way] | HostError:
        others = {address: name for name, address in addresses.items() if name != node.node}
        args = {"addresses": list(others), "count": COUNT, "sizes": SIZES}
        try:
            connection = connect(node, CONNECT_TIMEOUT)
            found = run_script(connection, "round_trips", args, what="measuring the network", timeout=60)
        except HostError as error:
            return error
        return [_way(node.node, name, found[address]) for address, name in others.items()]

    answers = dict(zip([node.node for node in nodes], all_answers(ask, nodes), strict=True))
    return Network(
        [way for answer in answers.values() if not isinstance(answer, HostError) for way in answer],
        {name: str(answer) for name, answer in answers.items() if isinstance(answer, HostError)},
    )


def _way(source: str, target: str, found: Mapping[str, object]) -> Way:
    times, size, sent = found["milliseconds"], found["size"], found["sent_size"]
    assert isinstance(times, list)  # noqa: S101 (as the program says)
    return Way(
        source,
        target,
        median(times) if times else None,
        1 - len(times) / COUNT,
        size if isinstance(size, int) else None,
        sent if isinstance(sent, int) else None,
    )


def problems(network: Network, managers: Sequence[str]) -> list[str]:
    """What a swarm would suffer from, in words; the worst first."""
    cut, lossy, small, far = [], [], [], []
    for way in network.ways:
        between = f"{way.source} → {way.target}"
        if way.milliseconds is None:
            cut.append(f"{between}: nothing comes back")
            continue
        if way.lost:
            lossy.append(f"{between}: {way.lost:.0%} lost. Gossip takes a node for dead that does not answer in time")
        if way.size != way.sent_size:
            small.append(
                f"{between}: packets of {way.sent_size} bytes are lost on the way, {way.size or 'none tried'} pass. Large "
                "answers hang: set `mtu` of the network in settings to what passes"
            )
        if way.milliseconds > GOSSIP / 2:
            far.append(f"{between}: {way.milliseconds:.0f} ms. Gossip suspects a node after {GOSSIP} ms")
        elif way.milliseconds > RAFT and {way.source, way.target} <= set(managers):
            far.append(
                f"{between}: {way.milliseconds:.0f} ms between managers. Each change waits for it; raft is at home "
                f"below {RAFT} ms: keep managers in one place, workers may be far"
            )
    return [*(f"{name}: {reason}" for name, reason in network.silent.items()), *cut, *lossy, *small, *far]
