"""Move a stack's state to another backend, keeping its passphrase and salt."""

from __future__ import annotations

import json
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.runner import backend_url
from proxmox_swarm.runner.environment import environment_file, save_variables
from proxmox_swarm.runner.run import Say, lock_stack
from proxmox_swarm.runner.stack import Stack


def move(stack: Stack, to: str, say: Say) -> None:
    """Copy the state to backend ``to``, verify the copy, update the environment file and remove the original.

    If the stack already exists in ``to``, that may be the same backend under another URL, so the original is kept.
    Raises CommandError.
    """
    file = environment_file(stack.name)
    if backend_url.without_password(to)[1]:
        raise CommandError(
            f"other users can see a password on the command line. Remove it from the URL, and set "
            f"{backend_url.PASSWORD}=… in {file}"
        )
    target = Stack(stack.name, stack.project, {**stack.environment, backend_url.URL: to})
    backend_url.prepare(target.environment)
    if target.backend() == stack.backend():
        raise CommandError(f"the state of stack {stack.name} is already in {to}")
    if not (target.shows_locks() and stack.shows_locks()):
        raise CommandError(
            "cannot move a state to or from Pulumi Cloud, which encrypts it with its own key. "
            "See `pulumi stack migrate --help`"
        )
    with lock_stack(stack, say) as run:
        if run is None:
            raise CommandError(f"stack {stack.name} does not exist in {stack.backend()}")
        if run.state.pending:  # an import would drop them
            repair = hints.command(stack.name, "repair")
            raise CommandError(f"an earlier run on stack {stack.name} was killed. Run `{repair}` first, then retry")
        resources = _decrypted_resources(stack)
        is_new = not target.exists()
        if is_new:
            target.create_without_salt()
        elif target.state().resources and _decrypted_resources(target) != resources:
            raise CommandError(
                f"{to} already has a different stack named {stack.name}. Nothing was changed. Choose another backend"
            )
        target.replace_state(json.loads(stack.run("stack", "export")))
        if _decrypted_resources(target) != resources:
            raise CommandError(
                f"the copy in {to} differs from the state in {stack.backend()}, which stays in use. Run the command again"
            )
        save_variables(stack.name, {backend_url.URL: to})
        if is_new:
            # Otherwise another user could keep working with the outdated state. The Pulumi CLI leaves a backup there.
            stack.run("stack", "rm", "--force", "--yes", "--preserve-config")
    say(
        f"moved {counted(resources, 'resource')} to {to} and updated {file}. "
        f"Everyone who works on stack {stack.name} must switch to the new backend"
    )
    if not is_new:
        say(f"The new backend already had this state, so nothing was removed from {stack.backend()}")


def _decrypted_resources(stack: Stack) -> list[dict[str, Any]]:
    """Return the state's resources with decrypted secrets, which proves that the passphrase works."""
    return [resource.record for resource in stack.export(secrets=True).resources]
