"""Select the Docker stacks that a command works on."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.settings import Settings


def select_stacks(
    names: Collection[str], settings: Settings, others: Mapping[str, Iterable[str]] | None = None
) -> list[str]:
    """Return the named Docker stacks, or all, in dependency order. Raises CommandError for an unknown name.

    ``others`` maps a stack to further stacks, which are included recursively.
    """
    if unknown := sorted({*names} - settings.stacks.keys()):
        known = ", ".join(settings.stacks_in_order) or "none"
        raise CommandError(
            f"Docker {form(unknown, 'stack')} {', '.join(unknown)} {form(unknown, 'is', 'are')} not declared in "
            f"{settings.source}. Declared stacks: {known}"
        )
    found: set[str] = set()
    todo = [*(names or settings.stacks)]
    while todo:
        if (name := todo.pop()) not in found:
            found.add(name)
            todo += (others or {}).get(name, ())
    return [name for name in settings.stacks_in_order if name in found]
