"""The parts of a new stack file that ``setup`` and ``hosts add`` share."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import file_errors, read_settings
from proxmox_swarm.settings import edit
from proxmox_swarm.settings.model import Settings

#: The SHA-256 of the example Pulumi.prod.yaml in a clone of the repository.
EXAMPLE_DIGEST = "2ab714da83077dd435368beab9668bf20afd9bc9231f8b8f80ebaeb4f0bc1a68"
#: The example's SSH key. Nobody has its private key.
_PLACEHOLDER_KEY = "AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"


def has_own_settings(file: Path) -> bool:
    """Return whether a stack file exists and differs from the example, other than in its line endings."""
    with file_errors(file):
        return file.exists() and hashlib.sha256(file.read_bytes().replace(b"\r\n", b"\n")).hexdigest() != EXAMPLE_DIGEST


def own_settings(stack: str) -> Settings | None:
    """Return the user's settings, or None if a new stack file may be written. Raises CommandError for unusable ones."""
    file = Path(f"Pulumi.{stack}.yaml")
    if not has_own_settings(file):
        return None
    settings = read_settings(Path.cwd(), stack)
    if settings.vms and all(_PLACEHOLDER_KEY in key for key in settings.access.keys):
        raise CommandError(
            f"{file} is an edited copy of the example, and access.keys has only the example's key, with which nobody "
            "can log in. To use the file, add your SSH public key there. To start with new settings, rename the file. "
            "Nothing was written or changed"
        )
    return settings


def require_replaceable(file: Path) -> None:
    """Raise CommandError if the user saved a stack file while the command was waiting for answers."""
    if has_own_settings(file):
        raise CommandError(f"{file} was saved while this command ran, and was not overwritten. Run the command again")


def example_stacks() -> list[str]:
    """Return a list with the example Docker stack that `new` wrote, or an empty list if it was deleted."""
    return ["web"] if Path("stacks/web/compose.yaml").exists() else []


def closing_lines(project: str, address_pool: str, stacks: Sequence[str]) -> list[str]:
    """Return the lines of the ``guards``, ``cluster`` and ``stacks`` sections, which end a new stack file."""
    return [
        f"  {project}:guards:",
        "    volumeLoss: false # a rebuild that deletes a service's volume requires `up --allow-data-loss NODE`",
        f"  {project}:cluster:",
        f"    addressPool: {address_pool} # for overlay networks; must not overlap a LAN; fixed after the first `up`",
        "    keepOldVersions: 1 # old versions to keep of each secret and config, for `stacks rollback`",
        f"  {project}:stacks:{'' if stacks else ' {}'} # Docker stacks to deploy; see `proxmox-swarm stacks add` and "
        + manual.page("stacks"),
        *(f"    {edit.flow(name)}: {{readAs: compose}}" for name in stacks),
        "",
    ]
