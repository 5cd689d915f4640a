"""Find the outputs among a component's arguments, refuse the misplaced ones, and wait for the values of the others."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Collection, Iterator, Mapping, Sequence
from functools import cache
from inspect import isawaitable
from types import UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints, is_typeddict

import pulumi
import pulumi.runtime

from proxmox_swarm.providers.workarounds import own_state
from proxmox_swarm.settings.errors import Path, render

#: The metadata of a dataclass field that refers to resources, and is therefore not searched for outputs.
REFERENCE = {"reference": True}
_COMPONENTS = "proxmox_swarm.components."
RULE = "Only the value of a key, a secret, a variable or a config can be an Output"


@dataclasses.dataclass(frozen=True)
class Resolved:
    """The result of an output."""

    #: None if the value is unknown in this preview.
    value: Any
    secret: bool
    #: The resources that the value comes from.
    sources: Collection[pulumi.Resource]


def is_output(value: object) -> bool:
    """Return whether a value is not available yet: an ``Output``, or an awaitable, which Pulumi treats like one."""
    return isinstance(value, pulumi.Output) or isawaitable(value)


def outputs_in(owner: str, value: object, hint: Any) -> dict[Path, Any]:
    """Return the outputs in a value by path. Raises pulumi.RunError for each output that its type hint does not allow."""
    found = list(_outputs(value, hint, ()))
    if misplaced := [render(where) or "args" for where, _, allowed in found if not allowed]:
        raise pulumi.RunError(
            "\n".join(f"{owner}: {name} is an Output, but must be a plain value. {RULE}" for name in misplaced)
        )
    return {where: output for where, output, _ in found}


def resolve(owner: str, outputs: Mapping[Path, Any]) -> dict[Path, Resolved]:
    """Wait for outputs, because the checks before the first resource need their values. Raises pulumi.RunError."""
    found: dict[Path, Resolved] = {}

    async def wait() -> None:
        for path, given in outputs.items():
            output = pulumi.Output.from_input(given)
            value, known = await output.future(), await output.is_known()
            # `up` has no value for a resource that it skips, and must not deploy a placeholder.
            if value is None and (known or not pulumi.runtime.is_dry_run()):
                raise pulumi.RunError(
                    f"{owner}: the Output for {render(path)} has no value. If this run skips the resource that the value "
                    "comes from, create that resource first"
                )
            found[path] = Resolved(value if known else None, await output.is_secret(), await output.resources())

    if outputs:
        own_state.wait_for(wait())
    return found


def fields_of(hint: Any) -> dict[str, Any]:
    """Return the type of each key of the ``TypedDict`` classes that a hint allows, or {} if it allows none."""
    return {key: kind for option in _options(hint) if is_typeddict(option) for key, kind in _hints(option).items()}


def entry_of(hint: Any) -> Any:
    """Return the type of the entries of the mappings and sequences that a hint allows, or ``Any``."""
    containers = (option for option in _options(hint) if get_origin(option) in (Mapping, Sequence))
    return next((get_args(container)[-1] for container in containers), Any)


def _outputs(value: object, hint: Any, path: Path) -> Iterator[tuple[Path, Any, bool]]:
    """Yield the path of each output, the output, and whether it is allowed there."""
    if is_output(value):
        yield path, value, any(get_origin(option) is Awaitable for option in _options(hint))
    elif isinstance(value, Mapping):
        fields = {_folded(key): kind for key, kind in fields_of(hint).items()}
        for key, entry in value.items():
            if is_output(key):
                yield (*path, "<name>"), key, False
            else:
                yield from _outputs(entry, fields.get(_folded(str(key)), entry_of(hint)), (*path, str(key)))
    elif isinstance(value, list | tuple):
        for index, entry in enumerate(value):
            yield from _outputs(entry, entry_of(hint), (*path, index))
    elif type(value).__module__.startswith(_COMPONENTS) and dataclasses.is_dataclass(value):
        own: type = type(value)
        for field in (field for field in dataclasses.fields(value) if field.metadata != REFERENCE):
            yield from _outputs(getattr(value, field.name), _hints(own)[field.name], (*path, field.name))


def _folded(key: str) -> str:
    """Return a key in the form that its Python name and its YAML name share."""
    return key.replace("_", "").lower()


def _options(hint: Any) -> tuple[Any, ...]:
    return get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)


@cache
def _hints(kind: type) -> dict[str, Any]:
    # pulumi.Input refers to "Output[T]" by a name that only Pulumi's own module has.
    return get_type_hints(kind, localns={"Output": pulumi.Output, "T": Any})
