"""Values in daemon.json that break a swarm, or keep dockerd from starting: by themselves or beside another key.

`dockerd --validate` accepts most of them, so a node would find out at its next restart, or at its first start.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

#: Whatever the key is set to.
ANY = object()


@dataclass(frozen=True)
class Conflict:
    """``key`` must not be one of ``values``; with ``beside`` only where these other keys have these values, too.

    A dot leads into a mapping, there: ``features.containerd-snapshotter``.
    """

    key: str
    values: tuple[object, ...]
    reason: str
    accepted: str
    beside: Mapping[str, object] = field(default_factory=dict)

    def applies(self, declared: Mapping[str, object]) -> bool:
        """Whether daemon.json says this."""
        return any(_is(declared, self.key, value) for value in self.values) and all(
            _is(declared, key, value) for key, value in self.beside.items()
        )


SNAPSHOTTER = "features.containerd-snapshotter"

CONFLICTS = (
    # moby daemon/config/config_linux.go, IsSwarmCompatible
    Conflict(
        "live-restore",
        (True,),
        "live-restore is incompatible with swarm mode: a node with it cannot join, and dockerd of a member does not start",
        "no live-restore, or false",
    ),
    # Engines from 29.6 let it pass with features.swarm-nftables, and have no load balancer for services then (moby#49638).
    Conflict(
        "firewall-backend",
        ("nftables",),
        "the nftables backend is incompatible with swarm mode: Docker cannot balance the load of services with it yet",
        "no firewall-backend, or iptables",
    ),
    Conflict(
        "iptables",
        (False,),
        "without iptables rules no service can publish a port and containers reach nothing outside",
        "no iptables, or true",
    ),
    Conflict(
        "ip-forward", (False,), "without forwarding no container reaches another network", "no ip-forward, or true"
    ),
    # moby daemon/image_store_choice.go, and daemon.go where it looks for the driver in containerd
    Conflict(
        "storage-driver",
        ("overlay2", "vfs"),
        "containerd's image store has no such driver, and dockerd would not start",
        "no storage-driver, or overlayfs; or no features.containerd-snapshotter",
        {SNAPSHOTTER: True},
    ),
    Conflict(
        "storage-driver",
        ("overlayfs", "native"),
        "only containerd's image store has this driver, and dockerd would not start",
        "no storage-driver, or overlay2; or no features.containerd-snapshotter",
        {SNAPSHOTTER: False},
    ),
    # moby daemon/command/daemon_linux.go, setPlatformOptions
    Conflict(
        "userns-remap",
        (ANY,),
        "containerd's image store cannot remap users, and dockerd 29 does not start with both",
        "either userns-remap or features.containerd-snapshotter",
        {SNAPSHOTTER: True},
    ),
    # moby daemon/config/config.go, Validate and findConfigurationConflicts
    Conflict(
        "cri-containerd",
        (True,),
        "the embedded containerd has no CRI, and dockerd would not start",
        "either cri-containerd or features.embedded-containerd",
        {"features.embedded-containerd": True},
    ),
    Conflict(
        "host-gateway-ip",
        (ANY,),
        "it is the older name of host-gateway-ips, and dockerd would not start with both",
        "host-gateway-ips alone",
        {"host-gateway-ips": ANY},
    ),
    # moby daemon/daemon_unix.go, verifyDaemonSettings
    Conflict("bip", (ANY,), "dockerd would not start with bridge and bip", "either bridge or bip", {"bridge": ANY}),
    Conflict("bip6", (ANY,), "dockerd would not start with bridge and bip6", "either bridge or bip6", {"bridge": ANY}),
    Conflict(
        "ip6tables",
        (False,),
        "icc: false needs ip6tables where the bridge has IPv6, and dockerd would not start",
        "no ip6tables, or true; or no icc",
        {"icc": False, "ipv6": True},
    ),
)


def found(declared: Mapping[str, object]) -> Iterator[Conflict]:
    """The conflicts in a daemon.json."""
    return (conflict for conflict in CONFLICTS if conflict.applies(declared))


def uses_containerd_images(declared: Mapping[str, object]) -> bool:
    """Whether containerd's image store is asked for."""
    return _is(declared, SNAPSHOTTER, True)


def _is(declared: Mapping[str, object], key: str, value: object) -> bool:
    place: object = declared
    for name in key.split("."):
        if not isinstance(place, Mapping) or name not in place:
            return False
        place = place[name]
    # An empty text is as good as no key; 0 is not false.
    return place not in ("", None) if value is ANY else type(place) is type(value) and place == value
