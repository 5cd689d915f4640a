"""Move a stack's state to another backend, keeping its passphrase and salt."""

from __future__ import annotations

import json
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend_url
from proxmox_swarm.runner.environment import environment_file, save_variables
from proxmox_swarm.runner.killed_run import pending_urns
from proxmox_swarm.runner.run import Say, lock_stack
from proxmox_swarm.runner.stack import Stack


def move(stack: Stack, to: str, say: Say) -> None:
    """Copy the state to backend ``to``, verify the copy, update the environment file and remove the original.

    A stack that was in ``to`` before may be the original by another address: then nothing is removed. Raises CommandError.
    """
    file = environment_file(stack.name)
    if backend_url.without_password(to)[1]:
        raise CommandError(
            f"a password on the command line is seen by others: write {backend_url.PASSWORD}=… into {file}"
        )
    target = Stack(stack.name, stack.project, {**stack.environment, backend_url.URL: to})
    backend_url.prepare(target.environment)
    if target.backend() == stack.backend():
        raise CommandError(f"the state of stack {stack.name} is in {to} already")
    if not (target.tells_locks() and stack.tells_locks()):
        raise CommandError(
            "Pulumi Cloud encrypts with a key of its own: `pulumi stack migrate --help` says how to move there"
        )
    with lock_stack(stack, say) as run:
        if run is None:
            raise CommandError(f"there is no stack {stack.name} in {stack.backend()}")
        if pending_urns(run.state):  # an import forgets them
            repair = hints.command(stack.name, "repair")
            raise CommandError(
                f"an earlier run on stack {stack.name} was killed. Run `{repair}` first, then this again"
            )
        opened = _decrypted(stack)
        is_new = not target.exists()
        if is_new:
            target.create_without_salt()
        elif target.deployment().get("resources") and _decrypted(target) != opened:
            raise CommandError(f"{to} has another stack {stack.name}. Nothing was changed: choose another place")
        target.replace_state(json.loads(stack.run("stack", "export")))
        if _decrypted(target) != opened:
            raise CommandError(
                f"the copy in {to} is not what {stack.backend()} holds, which stays in use. Run this again"
            )
        save_variables(stack.name, {backend_url.URL: to})
        if is_new:
            # Else somebody who has not heard of it goes on with a state that is out of date. The CLI keeps a backup there.
            stack.run("stack", "rm", "--force", "--yes", "--preserve-config")
    say(f"moved: {len(opened)} resources, to {to}, which {file} names now. Tell all who work on stack {stack.name}")
    if not is_new:
        say(f"The same state was there before, so nothing was removed from {stack.backend()}")


def _decrypted(stack: Stack) -> list[dict[str, Any]]:
    """The state with its secrets decrypted, which proves that the passphrase works."""
    exported = json.loads(stack.run("stack", "export", "--show-secrets"))
    found: list[dict[str, Any]] = (exported.get("deployment") or {}).get("resources") or []
    return found
