"""Generate ``components/cluster_args.py`` from the settings' schema, so that mypy and editors know every setting."""

from __future__ import annotations

import inspect
import keyword
import sys
import textwrap
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Literal, get_args, get_origin

from pydantic import BaseModel, BeforeValidator, PlainValidator
from pydantic.alias_generators import to_snake
from pydantic.fields import FieldInfo

from proxmox_swarm.settings import reference, schema
from proxmox_swarm.settings.checks import network, values, window
from proxmox_swarm.settings.parse import SECTIONS
from proxmox_swarm.settings.schema import workloads
from proxmox_swarm.settings.schema.member import Member

Model = type[BaseModel]

#: The type that users write, for each validator that converts a value. The models have the converted type.
_WRITTEN: Mapping[Any, str] = {
    values.duration: "str",
    values.gib: "float | str",
    values.kernel_value: "int | str",
    window.window: "str",
    network.subnets: "str | Sequence[str]",
    network.node_subnet: "str",
    network.ipv4: "str",
    network.host_part: "int | Mapping[str, int | str]",
    network.port: "int | str",
    network.source: "str",
    network.ssh_address: "str",
    get_args(workloads.FilePaths)[1].func: "str | Path | Sequence[str | Path]",
}
#: The keys that take more in Python than in YAML: keys and variables may be outputs, and files may be paths.
_WIDER: Mapping[tuple[Model, str], str] = {
    (schema.Access, "keys"): "Input[Sequence[Input[str]]]",
    (schema.Node, "host_key"): "Input[str]",
    (schema.ExistingHost, "host_key"): "Input[str]",
    (schema.Repository, "key"): "Input[str]",
    (schema.Hooks, "env"): "Mapping[str, Input[str]]",
    (schema.Stack, "env"): "Mapping[str, Input[str]]",
    (schema.Stack, "file"): "str | Path",
    (schema.Stack, "files"): "Sequence[str | Path]",
}
#: The classes that are not named after their model. The private ones lack ``role``, which the quorum and the pools imply.
_NAMES: Mapping[Model, str] = {
    Member: "_Member",
    schema.Pool: "_Vm",
    schema.NumberedPool: "_Pool",
    schema.Cluster: "SwarmSettingsArgs",
    schema.Stack: "DockerStackArgs",
}
#: The sections whose entries have no single model.
_SECTIONS = {
    "pools": ("Mapping[str, PoolArgs]", "The defaults of all nodes, named `default`, and any other pools."),
    "nodes": ("Mapping[str, NodeArgs | ExistingHostArgs]", "Single VMs and existing hosts, by name."),
    "secrets": ("Mapping[str, Input[str] | SecretSourceArgs]", "The value or the source of each secret, by name."),
    "include": ("Sequence[str | Path]", "YAML files with more settings. The arguments take precedence."),
}

_HEAD = '''"""The arguments of ``SwarmCluster``: the settings, with their keys in snake_case.

Each class is a ``TypedDict``, so ``ImageArgs(size=3, ...)`` and ``{"size": 3, ...}`` are the same value. None omits a key.
This file is generated from ``settings/schema/`` by ``components/arguments/generate.py``. Do not edit it.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, Required, TypedDict

from pulumi import Input
'''
_GROUPS = '''

class PoolArgs(_Pool, total=False):
    """A pool of either role, or the defaults of all nodes."""

{role}


class ManagerQuorumArgs(_Pool, total=False):
    """The managers: a pool with the role `manager`."""

    name: str | None
    """The name of the pool, `manager` by default. Its nodes are named `<name>-1` to `<name>-<count>`."""


class WorkerPoolArgs(_Pool, total=False):
    """A pool with the role `worker`."""


class SwarmClusterArgs(TypedDict, total=False):
    """Everything that a cluster declares."""

    managers: ManagerQuorumArgs | None
    """The managers."""
    worker_pools: Mapping[str, WorkerPoolArgs] | None
    """The pools of workers, by name."""
'''


def source() -> str:
    """Return the text of the module."""
    models = reference.models()
    done: dict[Model, str] = {}
    for model in models.values():
        _add_class(model, done)
    sections = "\n".join(_section(name, models) for name in SECTIONS)
    public = {*map(_name, done), "PoolArgs", "ManagerQuorumArgs", "WorkerPoolArgs", "SwarmClusterArgs"}
    names = "".join(f'    "{name}",\n' for name in sorted(public) if not name.startswith("_"))
    groups = _GROUPS.format(role=_field(Member, "role", done))
    return f"{_HEAD}\n__all__ = [\n{names}]\n{''.join(done.values())}{groups}{sections}\n"


def _section(name: str, models: Mapping[str, Model]) -> str:
    if name in _SECTIONS:
        kind, text = _SECTIONS[name]
    elif name in models:
        kind, text = _name(models[name]), _summary(models[name])
    else:
        (model,) = (model for path, model in models.items() if path.startswith(f"{name}.<"))
        kind, text = f"Mapping[str, {_name(model)}]", _summary(model)
    return f"    {name}: {kind} | None\n{_docstring(text)}"


def _add_class(model: Model, done: dict[Model, str]) -> None:
    """Add the text of a model's class to ``done``, after the classes that it refers to."""
    if model in done:
        return
    (base,) = model.__bases__
    inherited = base.model_fields if issubclass(base, Member) else {}
    if inherited:
        _add_class(base, done)
    names = [name for name in model.model_fields if name not in inherited and (model, name) != (Member, "role")]
    if inherited and not _name(model).startswith("_"):
        names.insert(0, "role")
    fields = "\n".join(_field(model, name, done) for name in names)
    header = f"class {_name(model)}({_name(base) if inherited else 'TypedDict'}, total=False):"
    done[model] = f"\n\n{header}\n{_docstring(_summary(model))}\n\n{fields}\n"


def _field(model: Model, name: str, done: dict[Model, str]) -> str:
    field: FieldInfo = model.model_fields[name]
    kind = _WIDER.get((model, name)) or _type(field.rebuild_annotation(), done)
    # A node that a pool declares needs none of its keys.
    kind = f"Required[{kind}]" if field.is_required() and model is not schema.Node else f"{kind} | None"
    key = to_snake(field.alias) if field.alias and field.alias.lower() != name.replace("_", "") else name
    return f"    {key}{'_' if keyword.iskeyword(key) else ''}: {kind}\n{_docstring(field.description or '')}"


def _type(annotation: Any, done: dict[Model, str]) -> str:
    """Return the type that users write for an annotation. Raises KeyError for a validator that ``_WRITTEN`` lacks."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return next(_written(parts[1:]), "") or _type(parts[0], done)
    if origin is Literal:
        return f"Literal[{', '.join(f'{part!r}' for part in parts)}]".replace("'", '"')
    if origin is list:
        return f"Sequence[{_type(parts[0], done)}]"
    if origin is dict:
        return f"Mapping[str, {_type(parts[1], done)}]"
    if annotation is not Any and issubclass(annotation, BaseModel):
        _add_class(annotation, done)
        return _name(annotation)
    return str(annotation.__name__)


def _written(metadata: tuple[Any, ...]) -> Iterator[str]:
    converters = (one.func for one in metadata if isinstance(one, BeforeValidator | PlainValidator))
    return (_WRITTEN[getattr(function, "func", function)] for function in converters)


def _name(model: Model) -> str:
    return _NAMES.get(model, f"{model.__name__}Args")


def _summary(model: Model) -> str:
    text = " ".join(inspect.cleandoc(model.__doc__ or "").split())
    return text.split(": ", 1)[-1] if text.startswith("`") else text


def _docstring(text: str) -> str:
    first, *rest = textwrap.wrap(text, 110, break_long_words=False, break_on_hyphens=False)
    return f'    """{first}' + "".join(f"\n    {line}" for line in rest) + ("\n    " if rest else "") + '"""'


if __name__ == "__main__":
    sys.stdout.write(source())
