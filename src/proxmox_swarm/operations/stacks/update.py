"""``stacks update``: roll out images whose tag has a new digest, one service at a time.

``up`` keeps the digest that a tag had when it was deployed, so a run changes no more than a preview shows.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import progress_line
from proxmox_swarm.operations.stacks.selection import select_stacks
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.objects.labels import AUTO_UPDATE
from proxmox_swarm.swarm.services import image_update as domain
from proxmox_swarm.swarm.services import restart_loss
from proxmox_swarm.swarm.services.images import is_built
from proxmox_swarm.swarm.services.of_stack import StackService, services_of
from proxmox_swarm.swarm.services.rollout.rollback import is_rollback_enabled


def update(
    stack: str,
    project: Path,
    names: Sequence[str],
    say: Callable[[str], None],
    *,
    services: Sequence[str] = (),
    auto: bool = False,
    dry_run: bool = False,
) -> None:
    """Roll out the current digests of the named stacks' image tags, in stack order.

    ``services`` limits the update to those services, and ``auto`` to services with the auto-update label. Stop at the first
    service that fails to converge. Raises CommandError, also if a registry does not respond, and OperationError.
    """
    nodes = read_inventory(stack, project)
    found = [
        (name, service) for name in select_stacks(names, nodes.settings) for service in services_of(nodes.swarm, name)
    ]
    if unknown := sorted({*services} - {word for name, service in found for word in _names(name, service)}):
        known = ", ".join(service.name for _, service in found) or "none"
        raise CommandError(f"the selected stacks have no service {', '.join(unknown)}. Running services: {known}")
    found = [
        (name, service)
        for name, service in found
        if (not services or {*services} & _names(name, service)) and (service.auto_update or not auto)
    ]
    if not found:
        say(f'no service has the deploy label {AUTO_UPDATE}: "true"' if auto else "no services to update")
        return
    recorded = recorded_images(open_stack(stack, project), [service.name for _, service in found])
    unchecked = []
    for name, service in found:
        image, auth, roll_back = recorded.get(service.name, ("", "", False))
        if reason := _skip_reason(service, image):
            say(f"{service.name}: {reason}")
            continue
        try:
            new = domain.look_up(nodes.swarm, image, auth=auth)
        except EngineError as error:
            unchecked.append(service.name)
            say(f"{service.name}: the registry lookup of {image} failed: {error.message}")
            continue
        if new.image == service.image:
            say(f"{service.name}: {image} is up to date ({_digest(new.image)})")
            continue
        if auto and new.image == service.undone_image:
            say(f"{service.name}: {image} ({_digest(new.image)}) was rolled back; --auto waits for a newer image")
            continue
        say(f"{service.name}: {image} {_digest(service.image)} → {_digest(new.image)}")
        if not dry_run:
            for mount in restart_loss.prepare_restart(nodes.swarm, [service.name], [*nodes.targets.values()]).get(
                service.name, ()
            ):
                say(f"{service.name} {'will' if mount.per_task else 'may'} restart WITHOUT the data in {mount}")
            started = time.monotonic()
            timeout = nodes.settings.stacks[name].timeout
            status = domain.roll_out(
                nodes.swarm,
                service.name,
                new,
                timeout=timeout,
                auth=auth,
                roll_back=roll_back,
                report=say,
            )
            say(progress_line("update", f"{service.name}: {status.progress}", time.monotonic() - started))
    if unchecked:
        raise CommandError(f"not checked for updates, because the registry lookup failed: {', '.join(unchecked)}")


def _names(stack: str, service: StackService) -> set[str]:
    """Return a service's name in the swarm and its name in the Compose file."""
    return {service.name, service.name.removeprefix(f"{stack}_")}


def _skip_reason(service: StackService, image: str) -> str:
    """Return the reason why a service is not updated, or "" if it can be updated."""
    if service.is_job:
        return "a job, not run again"
    if not image:
        return "not deployed by `up`"
    if is_built(image):
        return "built from the project, so `deploy` updates it"
    return "declared by digest" if "@" in image else ""


def _digest(image: str) -> str:
    """Return the first 12 digits of an image's digest, as Docker shortens ids."""
    return image.partition("@sha256:")[2][:12] or "no digest"


def recorded_images(stack: Stack, services: Sequence[str]) -> Mapping[str, tuple[str, str, bool]]:
    """Return each service's image, registry credentials and automatic rollback setting, as of the last `up`."""
    found = _inputs(stack.state(), services)
    # Secrets are encrypted in the state. Decrypting them needs the passphrase, so it is done only if necessary.
    if any(isinstance(inputs.get(key), dict) for inputs in found.values() for key in ("auth", "image")):
        found = _inputs(stack.export(secrets=True), services)
    return {
        name: (_plaintext(inputs["image"]), _plaintext(inputs.get("auth")), is_rollback_enabled(inputs))
        for name, inputs in found.items()
    }


def _inputs(state: State, names: Sequence[str]) -> dict[str, dict[str, Any]]:
    return {name: service.inputs for name, service in state.services.items() if name in names}


def _plaintext(secret: Any) -> str:
    return str(json.loads(secret["plaintext"]) or "") if isinstance(secret, dict) else str(secret or "")
