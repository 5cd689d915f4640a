"""Select the stacks that a command works on."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.settings import Settings


def select_stacks(
    names: Collection[str], settings: Settings, others: Mapping[str, Iterable[str]] | None = None
) -> list[str]:
    """The named stacks, or all, plus the ``others`` of each, in stack order. Raises CommandError for an unknown name."""
    if unknown := sorted({*names} - settings.stacks.keys()):
        known = ", ".join(settings.stacks_in_order) or "none"
        raise CommandError(
            f"stack {', '.join(unknown)} is not declared in Pulumi.{settings.stack}.yaml; there are: {known}"
        )
    found: set[str] = set()
    todo = [*(names or settings.stacks)]
    while todo:
        if (name := todo.pop()) not in found:
            found.add(name)
            todo += (others or {}).get(name, ())
    return [name for name in settings.stacks_in_order if name in found]
