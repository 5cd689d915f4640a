"""Whether a host's bridge carries a VLAN."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any

from proxmox_swarm.common.finding import Finding

#: The VLAN of untagged traffic, which a VLAN-aware bridge carries without being told.
_DEFAULT_VLAN = 1


def check_vlans(host: str, bridge: Mapping[str, Any], vlans: Collection[int]) -> Finding:
    """Whether guests with these tags can use a bridge, given as ``nodes/{node}/network`` lists it."""
    name = str(bridge["iface"])
    what = f"bridge {name} of {host}"
    if not vlans or bridge.get("type") != "bridge":  # Open vSwitch carries every tag
        return Finding(what)
    where = f"below {name} in /etc/network/interfaces on {host}, then run `ifreload -a`"
    has_ports = str(bridge.get("bridge_ports", "")).strip() not in ("", "none")
    if not bridge.get("bridge_vlan_aware"):
        # Proxmox VE makes a bridge for each tag, such as vmbr0v20, on the ports of this one (PVE::Network).
        problem = "" if has_ports else "it is not VLAN-aware and has no physical port, so a tagged guest cannot start"
        return Finding(what, problem, f"add `bridge-vlan-aware yes` and `bridge-vids 2-4094` {where}")
    allowed = str(bridge.get("bridge_vids", ""))
    missing = [str(vlan) for vlan in sorted(vlans) if vlan != _DEFAULT_VLAN and not _lists(allowed, vlan)]
    if not (has_ports and missing):
        return Finding(what)
    if not allowed:  # its ports may have lists of their own, which the API does not show
        problem = f"it has no `bridge-vids`, so VLAN {', '.join(missing)} may not leave the host"
        return Finding(what, problem, f"add `bridge-vids 2-4094` {where}", warning=True)
    problem = f"VLAN {', '.join(missing)} is not in its `bridge-vids {allowed}`, and does not leave the host"
    return Finding(what, problem, f"write `bridge-vids {allowed} {' '.join(missing)}` {where}")


def _lists(allowed: str, vlan: int) -> bool:
    """Whether a list such as ``2 4 100-200`` has a VLAN."""
    return any(int(first) <= vlan <= int(last or first) for first, last in re.findall(r"(\d+)(?:-(\d+))?", allowed))
