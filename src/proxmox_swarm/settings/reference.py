"""Generate the settings reference, docs/settings.md, from the schema.

Run ``python -m proxmox_swarm.settings.reference > docs/settings.md`` to update the page; a test checks that it is
current. Each model in ``schema`` whose docstring starts with a settings path gets a section. The keys come from
pydantic's JSON schema, and the YAML examples from :mod:`proxmox_swarm.settings.reference_examples`.
"""

from __future__ import annotations

import importlib
import inspect
import json
import pkgutil
import re
import sys
import textwrap
from collections.abc import Mapping
from typing import Any

import yaml
from pydantic import BaseModel

from proxmox_swarm.settings import limits, schema, yaml_file
from proxmox_swarm.settings.checks import values
from proxmox_swarm.settings.reference_examples import COMPLETE, SECTION_EXAMPLES

INTRODUCTION = f"""# Settings

<!-- Generated: see contributing/README.md. -->

The settings of a cluster are in its stack file, `Pulumi.<stack>.yaml`. Each top-level key goes under `config:`, with the name of the Pulumi project as its prefix. The examples use the name `swarm`. `proxmox-swarm setup` writes this file for you. The following file declares three managers and one Docker stack:

```yaml
config:
{textwrap.indent(COMPLETE.strip(), "  ")}
```

To look up one section in a terminal, run a command such as `proxmox-swarm docs settings#hooks`. [Change a node](nodes.md#change-a-node) lists which changes are applied in place, which restart a VM, and which rebuild it.

## General rules

- **Inheritance.** A node inherits every key that it does not set from its pool. A pool inherits from `pools.default`.
- **Managers.** A swarm must have one, three, five or seven managers. With three or more, no Proxmox VE host may run a majority of them. [`guards`](#guards) allows exceptions.
- **Quotes.** Put text in quotes if it looks like a number, a boolean or a date: `labels: {{engine: "29.10"}}`.
- **Sizes.** A size is a number of GiB, or has a unit: `512M`, `8G`, `2T`.
- **Durations.** A duration always has a unit: `90s`, `5m`, `1h30m`, `90d`.
- **Included files.** `swarm:include` lists YAML files with more settings. In those files, write the keys without `config:` and without the prefix. The stack file overrides included files, and a later file overrides an earlier one.
- **Anchors.** YAML anchors and `<<` are supported. To define an anchor outside `config:`, use any top-level key. Top-level keys that start with `x-` are ignored.
- **Other keys.** Keys in other namespaces, such as `aws:region` or `myapp:domain`, are not checked. To use a key such as `swarm:domain` in your own code, declare `domain` under `config:` in `Pulumi.yaml`.

## What is refused

The Pulumi program and all commands validate the settings in the same way. An error names the file and the line, and never shows a password. Besides invalid values, they refuse the following:

| Mistake | Reason | Fix |
|---|---|---|
| A key outside `config:`, or a section with a wrong prefix, such as `swram:stacks` | Pulumi would ignore it. | Write `swarm:stacks` under `config:`. |
| An unknown or duplicate key | The value would have no effect. | Correct or remove the key. |
| A number with a leading zero, such as `ip: 030` | YAML reads it as the octal number 24. | Write `30`, or `"030"` for text. |
| An unquoted date, or a value that starts with `!` | Pulumi would change the value. | Put the value in quotes. |
| A size without a unit, from {values.IMPLAUSIBLE_MEMORY} for `memory`, {values.IMPLAUSIBLE_BOOT} for `boot` or {values.IMPLAUSIBLE_DATA} for `data` | The number is probably in MiB, but would be read as GiB. | Add a unit: `4096M` or `512G`. |
| An encrypted address, name, number or whole section | Commands must read these values without decrypting them. | Encrypt only single values in `secrets` and `env`, with [`secret set`](secrets.md). |

`pulumi config set` and `pulumi stack init` rewrite the stack file without these checks, and turn `030` into `24`. After you edit the file, run a preview before you use either command.

## Limits

Commands check these limits before they start Pulumi. The first four also apply to each Compose file and to the file for `setup --answers`. All included files together count as one file.

| Limit | Maximum |
|---|---|
| File size | {yaml_file.MAX_BYTES >> 20} MiB |
| Nesting levels | {yaml_file.MAX_DEPTH} |
| Keys and values, with aliases expanded | {yaml_file.MAX_VALUES:,} |
| Text, with aliases expanded | {yaml_file.MAX_TEXT >> 20} MiB |
| Nodes, including the numbered nodes of pools | {limits.MAX_NODES:,} |
| Entries in one list or mapping of the settings | {limits.MAX_ENTRIES:,} |
| Included files | {limits.MAX_INCLUDES} |
| Settings in the stack file, as JSON | {limits.MAX_CONFIG_BYTES >> 10} KiB |

The last limit exists because Pulumi passes the settings in one environment variable. Included files do not count toward it.

## Keys

Each section below starts with an example that you can merge into the file above, under `config:`. A name in angle brackets, such as `<node>`, stands for a name that you choose. `…` marks a shortened value.

| Topic | Sections |
|---|---|
| Infrastructure | [`proxmox`](#proxmox), [`networks`](#networksnetwork) |
| Nodes | [`pools.default`](#poolsdefault), [other pools](#poolspool), [VMs](#nodesnode), [existing hosts](#nodeshost) |
| Node options | [`ha`](#ha), [`startup`](#startup), [`labelRules`](#labelruleslabel), [`hooks`](#hooks) |
| Software on the nodes | [`access`](#access), [`os`](#os), [`docker`](#docker), [`glusterfs`](#glusterfsvolume) |
| The swarm | [`cluster`](#cluster) |
| Timeouts and safety checks | [`deadlines`](#deadlines), [`rolling`](#rolling), [`guards`](#guards), [`policy`](#policy) |
| Workloads | [`stacks`](#stacksstack), [`secrets`](#secretssecret), [`overlays`](#overlaysoverlay), [`registries`](#registrieshost) |
"""  # noqa: E501


def markdown() -> str:
    """Return the whole page, with the sections in the order of their examples."""
    sections = models()
    return INTRODUCTION + "".join(_section(path, sections) for path in SECTION_EXAMPLES)


def models() -> dict[str, type[BaseModel]]:
    """Return the model of every settings section by its path, such as ``proxmox.hosts.<host>``."""
    sections: dict[str, type[BaseModel]] = {}
    for module in pkgutil.iter_modules(schema.__path__, f"{schema.__name__}."):
        for model in vars(importlib.import_module(module.name)).values():
            if inspect.isclass(model) and issubclass(model, BaseModel) and model.__module__ == module.name:
                path = re.match(r"`([^`]+)`", model.__doc__ or "")
                if path:
                    sections[path[1]] = model
    return sections


def keys_of(model: type[BaseModel]) -> dict[str, dict[str, Any]]:
    """Return the JSON schema of each key of a model, by the key's name in the settings file."""
    json_schema = model.model_json_schema(by_alias=True)
    required = json_schema.get("required", ())
    return {name: {**key, "required": name in required} for name, key in json_schema["properties"].items()}


def own_keys(model: type[BaseModel], sections: Mapping[str, type[BaseModel]]) -> tuple[dict[str, dict[str, Any]], str]:
    """Return the keys that a model does not inherit from another section, and that section's path ("" for none)."""
    parent = next((path for path, other in sections.items() if other is not model and issubclass(model, other)), "")
    inherited = keys_of(sections[parent]) if parent else {}
    return {name: key for name, key in keys_of(model).items() if name not in inherited}, parent


def _section(path: str, sections: Mapping[str, type[BaseModel]]) -> str:
    """Return a section. Its keys are a list, because a table with this much text is unreadable in a terminal."""
    model = sections[path]
    summary = " ".join(inspect.cleandoc(model.__doc__ or "").split()).split(": ", 1)[-1]
    keys, parent = own_keys(model, sections)
    if parent:
        summary += f" All keys of {_link(parent)} are also valid here."
    paths = {other.__name__: other_path for other_path, other in sections.items()}
    entries = "\n".join(_entry(name, key, paths) for name, key in keys.items())
    return f"\n### `{path}`\n\n{summary}\n\n```yaml\n{SECTION_EXAMPLES[path].strip()}\n```\n\n{entries}\n"


def _entry(name: str, key: Mapping[str, Any], paths: Mapping[str, str]) -> str:
    """Return the list item for a key. ``paths`` has the path of each section, by the name of its model."""
    nested = re.search(r"#/\$defs/(\w+)", json.dumps(key))
    see = f" See {_link(paths[nested[1]])}." if nested else ""
    example = "" if kind(key) == "boolean" else f" Example: `{key['example']}`"
    # The backslash is a line break.
    return f"- **`{name}`** ({kind(key)}; {_default(key)})\\\n  {key['description']}{see}{example}"


def _link(path: str) -> str:
    return f"[`{path}`](#{re.sub('[^a-z]', '', path.lower())})"


def kind(key: Mapping[str, Any]) -> str:
    """Return a short description of a key's type, with its choices or its range if it has them."""
    if key.get("type") == "boolean":
        return "boolean"
    accepted = str(key.get("accepted", ""))
    if "enum" in key or (" or " in accepted and len(accepted.split()) <= 4):
        choices = key.get("enum") or re.split(", | or ", accepted.replace("`", ""))
        *others, last = (f"`{choice}`" for choice in choices)
        return f"{', '.join(others)} or {last}"
    example = yaml.safe_load(str(key.get("example", "''")).replace("…", ""))
    json_type = key.get("type") or {dict: "object", list: "array", int: "integer"}.get(type(example), "string")
    if json_type not in ("integer", "number"):
        return {"object": "mapping", "array": "list"}.get(json_type, "text")
    if isinstance(example, str):
        return "duration"  # stored in seconds, but written with a unit
    low, high = key.get("minimum"), key.get("maximum")
    if low is None:
        return "number"
    return f"integer, {low} or more" if high is None else f"integer, {low} to {high}"


def _default(key: Mapping[str, Any]) -> str:
    if key["required"]:
        return "**required**"
    if text := str(key.get("otherwise", "")):
        if text.startswith("**required**"):
            return text
        return f"default: `{text}`" if re.fullmatch(r"\d\w*", text) else f"default: {text}"
    default = key.get("default")
    if default in (None, [], {}):
        return "default: none"
    return f"default: `{default if isinstance(default, str) else json.dumps(default)}`"


if __name__ == "__main__":
    sys.stdout.write(markdown())
