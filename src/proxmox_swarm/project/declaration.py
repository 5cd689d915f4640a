"""Read the declared state for `status`: from the project's files, or from the last `up` if they cannot be read."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.project.inventory import brief, last_known_inventory
from proxmox_swarm.settings import Settings
from proxmox_swarm.state.deployed import Deployed, expected_service
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.services.expected import ExpectedService
from proxmox_swarm.swarm.services.service_spec import fields_of
from proxmox_swarm.toolchain.errors import ToolchainError

#: Seconds to wait for the Compose files.
READ_TIMEOUT = 20.0


@dataclass(frozen=True)
class Declaration:
    """The nodes and Docker stacks that a swarm should have. ``warnings`` describe each fallback."""

    project: Path
    inventory: Inventory
    warnings: tuple[str, ...] = ()

    @property
    def settings(self) -> Settings | None:
        """The stack's settings, or None if they cannot be read."""
        return None if self.inventory.settings_error else self.inventory.settings

    @property
    def deployed(self) -> Deployed:
        """The nodes and services of the last `up`."""
        return self.inventory.deployed

    @property
    def down(self) -> tuple[str, ...]:
        """The declared stacks that `stacks down` removed."""
        return tuple(name for name in self.deployed.down if self.settings is None or name in self.settings.stacks)

    def services(self) -> tuple[list[ExpectedService], tuple[str, ...]]:
        """Read the Compose files, and return the services of the stacks that are not down, and any warnings."""
        deployed, settings = self.deployed, self.settings
        if settings is None:
            return list(deployed.services), ()
        (found,) = map_with_timeout(lambda _: self._read_services(settings), [None], READ_TIMEOUT)
        if not isinstance(found, list):
            why = found or f"no result after {READ_TIMEOUT:.0f} s"
            return list(deployed.services), (
                f"cannot read the Compose files, so services are compared with the last `up`: {why}",
            )
        deployed_services = {service.name: service for service in deployed.services}
        for index, service in enumerate(found):
            last = deployed_services.get(service.name)
            found[index] = replace(service, deployed=last is not None, kept_running=bool(last and last.kept_running))
        return [*found, *(service for service in deployed.services if service.stack in deployed.in_python)], ()

    def _read_services(self, settings: Settings) -> list[ExpectedService] | str:
        try:
            specs = read_compose_files(self.project, settings)
        except (CommandError, ToolchainError, OSError) as error:
            return brief(error)
        return [
            expected_service(name, stack, fields_of(body))
            for stack, spec in specs.items()
            if stack not in self.deployed.down
            for name, body in spec.services.items()
        ]


def read_declaration(stack: str, project: Path) -> Declaration:
    """Read as much of the declaration as possible. Raises CommandError if the nodes are unknown or there is no cluster."""
    warnings: list[str] = []
    inventory = last_known_inventory(stack, project, warnings.append)
    return Declaration(project, inventory, tuple(warnings))
