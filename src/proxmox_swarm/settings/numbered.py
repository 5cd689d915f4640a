"""The nodes that a pool makes by itself, by number."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.errors import Problem, listed


def makes_any(pools: object) -> bool:
    """Whether a pool, as it is written, makes nodes: then none need be listed."""
    return isinstance(pools, Mapping) and any(isinstance(pool, Mapping) and "count" in pool for pool in pools.values())


def with_numbered(
    written: Mapping[str, object],
    pools: Mapping[str, schema.Pool | None],
    proxmox: schema.Proxmox | None,
    problems: list[Problem],
) -> dict[str, object]:
    """The nodes as they are written, and those of the pools under them: what is written of one wins, key by key."""
    nodes = dict(written)
    for name, pool in pools.items():
        if not isinstance(pool, schema.NumberedPool) or pool.count is None:
            continue
        hosts = pool.hosts or (list(proxmox.hosts) if proxmox is not None and len(proxmox.hosts) == 1 else [])
        missing = _missing(name, pool, hosts, proxmox)
        problems += missing
        for number in range(1, pool.count + 1):
            if missing or number in pool.without:
                continue
            made = {
                "pool": name,
                "host": hosts[(number - 1) % len(hosts)],
                "id": (pool.first_id or 0) + number - 1,
                "ip": (pool.first_ip or 0) + number - 1,
            }
            own = nodes.get(f"{name}-{number}", {})
            nodes[f"{name}-{number}"] = {**made, **own} if isinstance(own, Mapping) else own
    return nodes


def _missing(name: str, pool: schema.NumberedPool, hosts: list[str], proxmox: schema.Proxmox | None) -> list[Problem]:
    """What a pool that makes nodes has to say besides."""
    wanted = {
        "id": (pool.first_id is not None, "the id of its first node in Proxmox VE, such as 4200"),
        "ip": (pool.first_ip is not None, "the last octet of its first node's address, such as 40"),
        "hosts": (bool(hosts), f"a list of keys of proxmox.hosts: {listed(proxmox.hosts) if proxmox else 'none yet'}"),
    }
    return [
        Problem(("pools", name, key), None, "missing, with `count`", accepted)
        for key, (there, accepted) in wanted.items()
        if not there
    ]
