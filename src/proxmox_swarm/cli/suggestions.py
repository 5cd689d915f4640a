"""Answer an unknown command: with our command for a word from Docker or Kamal, or with similar names for a typo."""

from __future__ import annotations

from collections.abc import Collection
from difflib import get_close_matches
from typing import Any

from proxmox_swarm.common import manual

#: Commands that delete or overwrite something. People run a suggestion without reading it.
_DESTRUCTIVE = {"destroy", "down", "forget-host", "recover", "restore"}
#: Our command, and the words that other tools use for it.
EQUIVALENTS = {
    "stacks status": ("ps", "ls", "list", "service", "services", "details", "stacks ps", "stacks ls", "stacks list"),
    "stacks rollback": ("rollback",),
    "stacks restart": ("restart",),
    "stacks update": ("pull",),
    "stacks": ("stack", "app", "compose"),
    "deploy": ("build", "redeploy", "stacks deploy"),
    "logs": ("stacks logs",),
    "status": ("node", "nodes", "info", "hosts list", "hosts ls"),
    "docs upgrade": ("upgrade",),
    "connect": ("ssh",),
    "new": ("init",),
    "up": ("apply",),
    "plan": ("diff",),
    "secret list": ("secret ls",),
    "secret set": ("secret create",),
    "volumes": ("volumes ls", "volumes list"),
    "--version": ("version",),
    "--help": ("help",),
}
#: Changes that are an edit of the project, with the manual's page and the words that other tools use.
_EDITS = {
    ("Change `replicas` in the Compose file", "stacks"): ("scale",),
    ("Remove the node from the settings", "hosts"): ("hosts remove", "hosts rm"),
    ("Remove the secret from the settings", "secrets"): ("secret remove", "secret rm"),
    ("Remove the Docker stack from the settings", "stacks"): ("stacks remove", "stacks rm"),
}


def attach(group: Any, words: str, visible: Collection[str]) -> None:
    """Make a group explain an unknown command. ``words`` is the group's name, or "" for the top level."""
    resolve = group.resolve_command

    def resolve_command(context: Any, arguments: list[str]) -> Any:
        word = arguments[0]
        if not (context.resilient_parsing or word.startswith("-") or word in group.list_commands(context)):
            context.fail(f"No such command {word!r}. {advice(words, word, visible)}".strip())
        return resolve(context, arguments)

    group.resolve_command, group.suggest_commands = resolve_command, False


def advice(group: str, word: str, visible: Collection[str]) -> str:
    """Return what to use instead of an unknown command of a group, or "" if nothing fits."""
    typed = f"{group} {word}".strip()
    for command, others in EQUIVALENTS.items():
        if typed in others:
            return f"Use `proxmox-swarm {command}`."
    for (change, page), others in _EDITS.items():
        if typed in others:
            return f"{change}, then run `proxmox-swarm up`. See {manual.page(page)}."
    closest = get_close_matches(word, [*visible, *(() if group else ("restart", "rollback"))], n=1)
    if closest and closest[0] not in visible:
        return advice(group, closest[0], visible)
    similar = get_close_matches(word, visible)
    if not similar or similar[0] in _DESTRUCTIVE:
        return ""
    return f"Did you mean {' or '.join(repr(name) for name in similar if name not in _DESTRUCTIVE)}?"
