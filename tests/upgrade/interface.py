"""List the public interface, one name per line."""

import ast
import importlib
import inspect
import re
import sys
from pathlib import Path

import typer

PACKAGE = "proxmox_swarm"
#: The modules of ``components`` whose new names are public. Any other module keeps only the names already recorded.
COMPONENTS = (
    *("login", "manager_quorum", "node_command", "node_ref", "program", "service", "stack", "stack_config"),
    *("swarm_cluster", "swarm_ref", "virtual_machine", "worker_pool", "workloads", "cluster_args"),
)


def commands(words, command):
    yield f"command {words}"
    for option in command.params:
        if option.param_type_name == "option":
            yield from (f"flag {words} {flag}" for flag in (*option.opts, *option.secondary_opts))
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from commands(f"{words} {name}", subcommand)


def settings_keys():
    for section, model in _module("settings.reference").models().items():
        for name, field in model.model_fields.items():
            yield f"setting {re.sub('<[^>]+>', '*', section)}.{field.alias or name}"


def outputs():
    function = ast.parse(inspect.getsource(_module("components.planning.outputs").outputs))
    mappings = [function.body[0].body[-1].value]
    for mapping in mappings:
        for key, value in zip(mapping.keys, mapping.values, strict=True):
            if key is None:
                mappings += [node for node in ast.walk(value) if isinstance(node, ast.Dict)]
            else:
                yield f"output {key.value}"


def python_names():
    yield from (f"python :{name}" for name in dir(_module("")) if name[0].isupper() or name == "read_settings")
    for path in ("settings", "lab", "testing", *(f"components.{name}" for name in COMPONENTS)):
        module = _module(path)
        for name in _public(getattr(module, "__all__", None) or _defined_in(module)):
            value = getattr(module, name)
            yield f"python {path}:{name}"
            yield from (f"python {path}:{name}({parameter})" for parameter in _public(_parameters(value)))
            yield from (f"python {path}:{name}.{member}" for member in _public(_members(value)))


def resolves(line):
    """Return whether a line's Python name works, which it also does as an alias or through inheritance."""
    found = re.fullmatch(r"python (.*):(\w+)(?:\.(\w+)|\((\w+)\))?", line)
    try:
        value = getattr(_module(found[1]), found[2])
    except (ImportError, AttributeError):
        return False
    if parameter := found[4]:
        return bool({parameter, "**"} & _parameters(value)) or hasattr(value, parameter)  # see former_field()
    return not found[3] or found[3] in _members(value)


def names(root):
    """Return the lines for the installed code, whose repository is ``root``."""
    programs = {"proxmox-swarm": "cli.main", "lab": "lab.cli"}
    parsers = {program: typer.main.get_command(_module(path).app) for program, path in programs.items()}
    sources = [file for folder in ("src", "components", "providers") for file in (root / folder).rglob("*.py")]
    return {
        *(line for program, parser in parsers.items() for line in commands(program, parser)),
        *settings_keys(),
        *outputs(),
        *python_names(),
        *(f"make {target}" for target in re.findall(r"(?m)^([a-z-]+):", (root / "Makefile").read_text())),
        *(f"variable {name}" for file in sources for name in re.findall(r"\bPROXMOX_SWARM_\w+", file.read_text())),
    }


def _module(path):
    return importlib.import_module(f"{PACKAGE}.{path}".rstrip("."))


def _public(names):
    return [name for name in names if name[0].isalpha()]


def _defined_in(module):
    for node in ast.parse(inspect.getsource(module)).body:
        targets = getattr(node, "targets", [getattr(node, "target", node)])
        yield from filter(None, (getattr(target, "id", getattr(target, "name", "")) for target in targets))


def _parameters(value):
    try:
        parameters = inspect.signature(value).parameters.values()
    except (TypeError, ValueError):
        return set()
    return {"**" if p.kind is p.VAR_KEYWORD else p.name for p in parameters if p.kind is not p.VAR_POSITIONAL}


def _members(value):
    own = [base for base in getattr(value, "__mro__", ()) if base.__module__.startswith(PACKAGE)]
    return {name for base in own for name in (*vars(base), *inspect.get_annotations(base))}


if __name__ == "__main__":
    print(*sorted(names(Path(sys.argv[1]))), sep="\n")
