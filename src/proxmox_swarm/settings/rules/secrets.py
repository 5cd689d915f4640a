"""Rules about settings that name one of ``secrets``. What stands there is not shown: it may be the secret itself."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.errors import Path, Problem, did_you_mean, listed, show
from proxmox_swarm.settings.parse import Draft


def declared(draft: Draft, path: Path, name: str) -> Iterator[Problem]:
    """There is such a secret."""
    if name not in draft.secrets:
        accepted = f"a key of secrets: {listed(draft.secrets)}"
        yield Problem(path, None, "no such secret", accepted, did_you_mean(name, draft.secrets))


def typed(draft: Draft, path: Path, name: str, *, what: str, owner: str) -> Iterator[Problem]:
    """There is one, and it is ``what`` its ``owner`` knows."""
    yield from declared(draft, path, name)
    if isinstance(draft.secrets.get(name), schema.Generate):
        why = f"a random value, which {owner} does not know"
        yield Problem(path, show(name), why, f"a secret with the {what} as its text")
