"""The checks of a Compose file whose result depends on what is already deployed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.text import printable
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.translate.translation import Exposure, Folder
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def examine(stack: StackSpec, deployed: Mapping[str, ServiceSpec]) -> list[Finding]:
    """Refuse to expose a service more than its file says, or to swap its data for the project's files."""
    found = [_exposure(exposure, deployed.get(exposure.service)) for exposure in stack.exposures]
    own = (entry for spec in deployed.values() if spec.stack == stack.name for entry in mounts.entries(spec.template))
    volumes = {entry.source.removeprefix(f"{entry.stack}_"): entry.source for entry in own}
    for folder in stack.folders:
        found += _folder(stack.name, folder, deployed.get(folder.service), volumes.get(folder.volume, ""))
    return [finding.masked(stack.without_hidden).masked(printable) for finding in found]


def _exposure(exposure: Exposure, old: ServiceSpec | None) -> Finding:
    """Only warn about a service that already runs like this, because a refusal would block every other change."""
    is_old = old is not None and exposure.ports <= {(port.published, port.target, port.protocol) for port in old.ports}
    message = f"{exposure.service}: {exposure.place}: {exposure.consequence}. {exposure.fix}"
    return Finding.refusal(message).blocking_if(not is_old)


def _folder(stack: str, folder: Folder, old: ServiceSpec | None, volume: str) -> Iterator[Finding]:
    """Check a folder whose content on this computer may have changed. ``volume`` is its deployed volume, or ""."""
    about, setting = f"{folder.service}: {folder.place}: {folder.path}", f"stacks.{stack}.dataFolders"
    was_copied = old is not None and any(mounts.is_within(one.file, folder.target) for one in old.template.references)
    if volume and not folder.is_data:
        yield Finding.refusal(
            f"{about} now has files on this computer, which would replace the service's data in volume {volume}. To keep "
            f"the data, add {folder.path} to {setting}. To deploy the files, add :ro to the mount"
        )
    elif not volume and was_copied and folder.is_data and not folder.is_listed:
        yield Finding.refusal(
            f"{about} is missing or empty, but the service runs with files in {folder.target}. Restore the folder. To "
            f"start with an empty volume, add {folder.path} to {setting}"
        )
    elif not volume and folder.is_listed and folder.has_files:
        yield Finding.note(
            f"{about} has files on this computer, and `up` does not copy them. To start with them, first follow "
            + manual.page("from-compose#bring-your-data")
        )
