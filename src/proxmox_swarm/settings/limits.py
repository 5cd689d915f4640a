"""Size limits of a stack's settings. The limits of a single file are in :mod:`proxmox_swarm.settings.yaml_file`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

from proxmox_swarm.settings.errors import Path, Problem

MAX_NODES = 1000
#: The maximum length of any list or mapping, such as ``stacks`` or ``access.keys``.
MAX_ENTRIES = 1000
MAX_INCLUDES = 100
#: Pulumi passes the configuration to a program in one environment variable, whose size Linux limits (MAX_ARG_STRLEN).
MAX_CONFIG_BYTES = 128 << 10
#: The cross-checks stop after this many problems, because some of them compare every pair of entries.
MAX_PROBLEMS = 1000


def check(config: Mapping[str, object]) -> list[Problem]:
    """Return a problem for each limit that the raw settings exceed. Nothing is validated, so this is fast at any size."""
    if (count := _count_nodes(config)) > MAX_NODES:
        path = ("nodes",) if config.get("nodes") else ("pools",)
        return [Problem(path, None, f"at least {count} nodes are declared", f"up to {MAX_NODES} nodes in a stack")]
    return [problem for name, value in config.items() for problem in _check_lengths(value, (str(name),))]


def check_stack_file(config: Mapping[str, object]) -> list[Problem]:
    """Run :func:`check` on the settings in the stack file, and check that Pulumi can pass them to the program."""
    if problems := check(config):
        return problems
    encoded = {name: json.dumps(value, separators=(",", ":"), ensure_ascii=False) for name, value in config.items()}
    sizes = {name: len(json.dumps(text, ensure_ascii=False).encode()) for name, text in encoded.items()}
    if sum(sizes.values()) <= MAX_CONFIG_BYTES:
        return []
    why = (
        f"the settings in this file take {sum(sizes.values()) >> 10} KiB as JSON, more than Pulumi can "
        "pass to a program"
    )
    accepted = f"up to {MAX_CONFIG_BYTES >> 10} KiB"
    hint = "Move some settings to a file that is listed in `include`"
    return [Problem((max(sizes, key=sizes.__getitem__),), None, why, accepted, hint)]


def _count_nodes(config: Mapping[str, object]) -> int:
    nodes, pools = config.get("nodes"), config.get("pools")
    names = set(nodes) if isinstance(nodes, Mapping) else set()
    for name, pool in pools.items() if isinstance(pools, Mapping) else ():
        count = pool.get("count") if isinstance(pool, Mapping) else None
        # The pool's own validation rejects a larger count, with a better message.
        if isinstance(count, int) and count <= MAX_NODES and len(names) <= MAX_NODES:
            without = pool.get("without")
            skipped = without[:MAX_ENTRIES] if isinstance(without, list) else []
            names.update(f"{name}-{number}" for number in range(1, count + 1) if number not in skipped)
    return len(names)


def _check_lengths(value: object, path: Path) -> Iterator[Problem]:
    if not isinstance(value, Mapping | list):
        return
    if len(value) > MAX_ENTRIES:
        yield Problem(path, None, f"{len(value)} entries", f"up to {MAX_ENTRIES} entries in a list or mapping")
        return
    for key, item in value.items() if isinstance(value, Mapping) else enumerate(value):
        yield from _check_lengths(item, (*path, key if isinstance(key, int) else str(key)))
