"""Check a plan's effect on the managers recorded in the state. Pure functions for the preview.

This check sees the whole plan before anything is changed. The binding check runs against the live swarm, under the
cluster lock (:mod:`proxmox_swarm.swarm.quorum.roles`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from proxmox_swarm.swarm.quorum.majority import majority


def objections(recorded: Mapping[str, str], wanted: Mapping[str, str], *, fewer: bool = False) -> Iterator[str]:
    """Yield each reason to refuse a change of managers, with steps that would work. A safe plan yields nothing.

    ``recorded`` and ``wanted`` map manager names to addresses, which are "" if unknown. ``fewer`` allows a smaller number
    of managers even if a majority leaves. Replacing managers needs no permission, because their successors join first.
    Changing several managers' addresses at once is always refused.
    """
    removed = [name for name in recorded if name not in wanted]
    if 0 < len(wanted) < len(recorded) and len(removed) >= majority(len(recorded)) and not fewer:
        yield (
            f"{len(removed)} of the {len(recorded)} managers would be removed or demoted ({', '.join(removed)}), "
            f"which is a majority. {_describe_steps(list(recorded), list(wanted))} Or set guards: "
            "{fewerManagers: true}, and a single `up` removes them one at a time."
        )
    moved = [name for name, address in wanted.items() if recorded.get(name, address) != address]
    if len(moved) > 1:
        changes = ", ".join(f"{name} from {recorded[name]} to {wanted[name]}" for name in moved)
        yield (
            f"{len(moved)} managers would change their addresses at once ({changes}). A new address rebuilds a manager, "
            "which must then reach the other managers at their current addresses. Change one manager at a time, and "
            f"run `up` after each: {', '.join(moved)}."
        )


def steps(recorded: Sequence[str], wanted: Sequence[str]) -> list[list[str]]:
    """Return the sets of managers to declare in sequence to get from ``recorded`` to ``wanted`` without a refusal.

    Intermediate sets have an odd size where possible. The result is empty if ``wanted`` is empty.
    """
    found: list[list[str]] = []
    current = list(recorded)
    while wanted and set(current) != set(wanted):
        leaving = [name for name in current if name not in wanted]
        joining = [name for name in wanted if name not in current]
        remove_count = min(len(leaving), majority(len(current)) - 1)
        # Each new manager replaces one that leaves. The remaining new managers join in the last step.
        add_count = len(joining) if remove_count == len(leaving) else min(len(joining), max(remove_count, 1))
        if remove_count < len(leaving) and (len(current) - remove_count + add_count) % 2 == 0:
            if remove_count > 1:
                remove_count -= 1
            elif add_count < len(joining):
                add_count += 1
        current = [name for name in current if name not in leaving[:remove_count]] + joining[:add_count]
        found.append(current)
    return found


def _describe_steps(recorded: list[str], wanted: list[str]) -> str:
    """Return the steps as text: which managers to remove and add before each `up`."""
    descriptions = []
    before = recorded
    sets = steps(recorded, wanted)
    for after in sets:
        removed = [name for name in before if name not in after]
        added = [name for name in after if name not in before]
        actions = [f"remove {' and '.join(removed)}"] if removed else []
        actions += [f"add {' and '.join(added)}"] if added else []
        descriptions.append(", ".join(actions))
        before = after
    even = any(len(names) % 2 == 0 for names in sets[:-1])
    first, *rest = descriptions
    return (
        f"{first[0].upper()}{first[1:]} and run `up`{''.join(f'; then {step} and run `up`' for step in rest)}"
        + (" (a step with an even number of managers requires guards: {evenManagers: true})" if even else "")
        + "."
    )
