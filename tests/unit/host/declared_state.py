"""The result of ``host.state.observe`` for a host without drift."""

from typing import Any

from proxmox_swarm.host.state import HostSpec


def wanted(spec: HostSpec) -> dict[str, Any]:
    """The declared values in the shape that ``observe`` returns."""
    return {
        "daemon": dict(spec.daemon),
        "dns_servers": list(spec.dns_servers),
        "dns_search": list(spec.dns_search),
        "apt_cache": spec.apt_cache,
        "prune": spec.prune,
        "sysctl": dict(spec.sysctl) or None,
        "modules": list(spec.modules) or None,
    }
