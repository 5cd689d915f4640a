"""Convert ``SwarmClusterArgs`` to the mapping that a stack file has, and validate that like a stack file."""

from __future__ import annotations

import os
import pathlib
from collections.abc import Iterator, KeysView, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any

import pulumi
from pydantic.alias_generators import to_camel

from proxmox_swarm.components.arguments import inputs
from proxmox_swarm.components.arguments.inputs import Resolved
from proxmox_swarm.components.arguments.placeholders import Placeholders
from proxmox_swarm.components.cluster_args import SwarmClusterArgs
from proxmox_swarm.components.docker_stacks import command_secrets
from proxmox_swarm.compose.compose import read_declared
from proxmox_swarm.settings import Problem, Settings, SettingsError, load
from proxmox_swarm.settings.errors import Path, render
from proxmox_swarm.settings.translate import unknown_key
from proxmox_swarm.toolchain import docker_cli

#: The name of the managers' pool, as `setup` writes it.
MANAGER_POOL = "manager"


@dataclass(frozen=True)
class Declared:
    """The settings of a cluster, and what remains of the outputs among its arguments."""

    settings: Settings
    placeholders: Placeholders = field(default_factory=Placeholders)
    #: The resources that the outputs came from.
    sources: tuple[pulumi.Resource, ...] = ()


def read(name: str, args: SwarmClusterArgs | Settings | None) -> Declared:
    """Wait for the outputs among the arguments, and return the validated settings. Raises pulumi.RunError."""
    if isinstance(args, Settings):
        return Declared(args)
    owner = f"SwarmCluster {name}"
    if not isinstance(args, Mapping):
        raise pulumi.RunError(f"{owner}: the second argument must be a SwarmClusterArgs, not {type(args).__name__}")
    resolved = inputs.resolve(owner, inputs.outputs_in(owner, args, SwarmClusterArgs))
    placeholders = Placeholders()
    config = _Config({path: _value(owner, path, result, placeholders) for path, result in resolved.items()})
    raw = config.of(args)
    project, stack, base = pulumi.get_project(), pulumi.get_stack(), pathlib.Path.cwd()
    try:
        validate = partial(load, project=project, stack=stack, base=base)
        settings = command_secrets.read_with_values(validate, raw)
    except SettingsError as error:
        config.problems += map(config.as_argument, error.problems)
    if config.problems:
        raise pulumi.RunError("\n".join(f"{owner}: {problem.line('')}" for problem in config.problems))

    def variables(stack: str) -> Iterator[tuple[str, Resolved]]:
        return ((str(path[3]), result) for path, result in resolved.items() if path[:3] == ("stacks", stack, "env"))

    secret = {stack: frozenset(key for key, result in variables(stack) if result.secret) for stack in settings.stacks}
    settings = replace(settings, secret_variables={stack: keys for stack, keys in secret.items() if keys})
    for stack in settings.stacks:
        if unknown := [key for key, result in variables(stack) if result.value is None]:
            settings = _with_placeholders(owner, settings, stack, unknown, placeholders)
    return Declared(settings, placeholders, tuple({one for result in resolved.values() for one in result.sources}))


def _value(owner: str, path: Path, result: Resolved, placeholders: Placeholders) -> object:
    """Return the value of an output, or its placeholder. Raises pulumi.RunError."""
    of_hook = path[-3:-1] == ("hooks", "env")
    if of_hook and result.secret:
        raise pulumi.RunError(
            f"{owner}: {render(path)} is a secret, but a hook's `env` is stored as plain text. Add the value to the "
            "cluster's `secrets`, and name it in the hook's `secrets`"
        )
    if result.value is not None:
        return result.value
    match path:
        case ("secrets", _):
            return placeholders.secret()
        case ("access", "keys"):
            return [placeholders.ssh_key()]
        case ("access", "keys", _):
            return placeholders.ssh_key()
        case _ if of_hook or path[0] == "stacks":
            return placeholders.text()
    raise pulumi.RunError(
        f"{owner}: {render(path)} is unknown in this preview, but the checks of the nodes need this key. "
        "Create the resource that it comes from first, with `pulumi up --target`"
    )


def _with_placeholders(
    owner: str, settings: Settings, stack: str, names: list[str], placeholders: Placeholders
) -> Settings:
    def try_reading(values: dict[str, str]) -> None:
        stacks = {stack: settings.with_variables({stack: values}).stacks[stack]}
        read_declared(stacks, pathlib.Path.cwd(), docker_cli.program(), settings.secret_variables)

    return settings.with_variables({stack: placeholders.variables(f"{owner}, stack {stack}", names, try_reading)})


class _Config:
    """The conversion of one cluster's arguments. It remembers enough to report a problem under the argument's name."""

    def __init__(self, values: Mapping[Path, object]) -> None:
        #: The value of each output, by its path in the arguments.
        self._values = values
        #: The argument that declares each pool.
        self._pools: dict[str, Path] = {}
        self.problems: list[Problem] = []

    def of(self, args: SwarmClusterArgs) -> dict[str, Any]:
        """Return the settings as a stack file has them."""
        config: dict[str, Any] = self._plain(args, SwarmClusterArgs, ())
        if (managers := config.pop("managers", None)) is not None:
            name = managers.pop("name", MANAGER_POOL) if isinstance(managers, dict) else MANAGER_POOL
            self._add_pool(config, name, managers, "manager", ("managers",))
        if isinstance(workers := config.pop("workerPools", {}), dict):
            for name, pool in workers.items():
                self._add_pool(config, name, pool, "worker", ("worker_pools", name))
        else:
            self.problems.append(Problem(("worker_pools",), None, "not a mapping", "a WorkerPoolArgs for each name"))
        return config

    def as_argument(self, problem: Problem) -> Problem:
        """Return a problem of the settings with the path of its argument."""
        path: Path = ()
        hint: Any = SwarmClusterArgs
        for segment in problem.path:
            if fields := inputs.fields_of(hint):
                segment = _keys(fields).get(str(segment), segment)
            path, hint = (*path, segment), fields.get(str(segment), Any) if fields else inputs.entry_of(hint)
        match path:
            case ("pools", str(name), *rest) if name in self._pools:
                path = (*self._pools[name], *rest)
        return replace(problem, path=path)

    def _add_pool(self, config: dict[str, Any], name: str, pool: object, role: str, argument: Path) -> None:
        if not isinstance(pools := config.setdefault("pools", {}), dict):
            return  # reported by the validation
        if name in pools or name == "default":
            why = f"the name {name} is taken by {render(self._pools.get(name, ('pools', name)))}"
            self.problems.append(Problem(argument, None, why, "", "Give the pool another name"))
        else:
            pools[name], self._pools[name] = {**pool, "role": role} if isinstance(pool, dict) else pool, argument

    def _plain(self, value: object, hint: Any, path: Path) -> Any:
        value = self._values.get(path, value)
        if isinstance(value, Mapping) and (fields := inputs.fields_of(hint)):
            return dict(self._settings(value, fields, path))
        if isinstance(value, Mapping):
            return {key: self._plain(entry, inputs.entry_of(hint), (*path, str(key))) for key, entry in value.items()}
        if isinstance(value, list | tuple | range | KeysView):
            return [self._plain(entry, inputs.entry_of(hint), (*path, index)) for index, entry in enumerate(value)]
        return str(value) if isinstance(value, os.PathLike | IPv4Address | IPv4Network) else value

    def _settings(
        self, given: Mapping[str, object], fields: Mapping[str, Any], path: Path
    ) -> Iterator[tuple[str, Any]]:
        """Yield the keys and values of an ``Args`` class. A key may also be spelled as in YAML."""
        keys = _keys(fields)
        for key, value in given.items():
            if (name := keys.get(key, key)) not in fields:
                self.problems.append(unknown_key((*path, str(key)), tuple(fields)))
            elif value is not None:
                yield to_camel(name.rstrip("_")), self._plain(value, fields[name], (*path, key))


def _keys(fields: Mapping[str, Any]) -> dict[str, str]:
    """Return the Python name of each field, by its YAML key."""
    return {to_camel(name.rstrip("_")): name for name in fields}
