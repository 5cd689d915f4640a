"""Check the arguments of a ``Stack`` for misplaced outputs, and read its Compose file with the values of its variables."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pulumi

from proxmox_swarm.components.arguments import inputs
from proxmox_swarm.components.arguments.inputs import Resolved
from proxmox_swarm.components.arguments.placeholders import Placeholders, unknown
from proxmox_swarm.components.docker_stacks.contents import PendingConfig
from proxmox_swarm.components.service import Service
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.settings.errors import render
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.toolchain import ToolchainError, docker_cli


@dataclass(frozen=True)
class Declared:
    """The content of a Compose file, and what remains of the outputs among its variables."""

    spec: StackSpec
    placeholders: Placeholders = field(default_factory=Placeholders)
    #: The content of each config of the arguments. It is still an output if it is secret, or unknown in this preview.
    configs: Mapping[str, str | PendingConfig] = field(default_factory=dict)
    #: The resources that the variables and configs came from.
    sources: tuple[pulumi.Resource, ...] = ()


def read(name: str, args: Any) -> Declared:
    """Read the Compose file of a ``StackArgs``, once its variables have their values. Raises pulumi.RunError."""
    owner = f"Stack {name}"
    if not hasattr(args, "swarm"):
        raise pulumi.RunError(f"{owner}: the second argument must be a StackArgs, not {type(args).__name__}")
    outputs = inputs.outputs_in(owner, args, type(args))
    if not isinstance(args.swarm, SwarmRef):
        raise pulumi.RunError(
            f"{owner}: swarm must be `cluster.ref()` or `SwarmRef.of(...)`, not {type(args.swarm).__name__}"
        )
    for key, service in args.services.items():
        if not isinstance(service, Service):
            raise pulumi.RunError(f"{owner}: services.{key} must be a Service, not {type(service).__name__}")
    resolved = inputs.resolve(
        owner, {path: output for path, output in outputs.items() if path[0] in ("env", "configs")}
    )
    for path, result in resolved.items():
        if not isinstance(result.value, str | None):
            raise pulumi.RunError(f"{owner}: the Output for {render(path)} is not text. Convert it with `.apply(str)`")
    configs = {key: _config(text, resolved.get(("configs", key))) for key, text in args.configs.items()}
    variables = {str(path[1]): result for path, result in resolved.items() if path[0] == "env"}
    placeholders = Placeholders()
    if isinstance(args.file, StackSpec | None):
        spec = args.file or StackSpec(name)
    else:
        spec = _read_file(name, args, variables, placeholders)
    return Declared(spec, placeholders, configs, tuple({one for result in resolved.values() for one in result.sources}))


def _config(given: str, result: Resolved | None) -> str | PendingConfig:
    if result is None:
        return given
    if result.value is not None and not result.secret:
        return str(result.value)
    return PendingConfig(unknown() if result.value is None else pulumi.Output.from_input(result.value), result.secret)


def _read_file(name: str, args: Any, results: Mapping[str, Resolved], placeholders: Placeholders) -> StackSpec:
    # A YAML library may have read a value as a number or a boolean.
    given = {**args.env, **{key: result.value for key, result in results.items()}}
    env = {
        key: str(one).lower() if isinstance(one, bool) else str(one) for key, one in given.items() if one is not None
    }

    def read_with(values: dict[str, str]) -> StackSpec:
        return read_stack(
            name,
            Path(args.file),
            {**env, **values},
            docker_cli.program(),
            read_as=args.read_as,
            data_folders=args.data_folders,
            encrypted=[key for key, result in results.items() if result.secret],
        )

    missing = [key for key, result in results.items() if result.value is None]
    try:
        return read_with(placeholders.variables(f"Stack {name}", missing, read_with) if missing else {})
    except (StackUnreadable, ToolchainError) as error:
        raise pulumi.RunError(str(error)) from None
