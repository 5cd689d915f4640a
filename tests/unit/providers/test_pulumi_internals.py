"""Only providers/workarounds/ uses Pulumi's internals, so that an upgrade of Pulumi needs a review of one folder."""

import ast
import re
from pathlib import Path

import pulumi
import pulumi.dynamic
import pytest
from pulumi.runtime.rpc import UNKNOWN

ROOT = Path(__file__).parents[3]
MODULES = {module.__name__: module for module in (pulumi, pulumi.dynamic, pulumi.runtime)}
PUBLIC = {f"{name}.{member}" for name, module in MODULES.items() for member in module.__all__}
PUBLIC = (PUBLIC | {"pulumi.log"}) - {"pulumi.runtime.rpc"}
PRIVATE_ATTRIBUTES = {
    *re.findall(r"self\.(_[a-z]\w*)", Path(pulumi.resource.__file__).read_text()),
    "_resource_type_name",
}
ENGINE_DETAILS = re.compile(
    rf"pulumi:readStack|--event-log|PULUMI_DEBUG_COMMANDS|^__provider$|\.pulumi/(stacks|locks)|{UNKNOWN}"
)
#: common/ is the lowest layer, so it cannot import the workarounds.
ALLOWED = {
    "src/proxmox_swarm/common/fields.py": {UNKNOWN},
    "src/proxmox_swarm/common/default_stack.py": {".pulumi/stacks"},
}


def is_internal(name):
    if name.partition(".")[0] in ("grpc", "dill"):
        return True
    return name.startswith("pulumi.") and name not in PUBLIC


def internals(source):
    """Yield each use of an unexported name, a private attribute, the call stack or a detail of the engine."""
    imports_sdk = re.search(r"^ *import pulumi\b", source, re.MULTILINE)
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Import(names):
                yield from filter(is_internal, (alias.name for alias in names))
            case ast.ImportFrom(module, names):
                yield from filter(is_internal, (f"{module}.{alias.name}" for alias in names))
            case ast.Attribute(attr="_getframe" | "currentframe"):
                yield node.attr
            case ast.Attribute(value, attr, context) if imports_sdk:
                owner = ast.unparse(value)
                is_patched = isinstance(context, ast.Store) and owner.partition(".")[0] == "pulumi"
                is_private = attr in PRIVATE_ATTRIBUTES and owner != "self"
                if is_patched or is_private or (owner in MODULES and is_internal(f"{owner}.{attr}")):
                    yield f"{owner}.{attr}"
            case ast.Call(ast.Attribute(attr="_exit" | "exit"), [ast.Constant(32)]):
                yield "exit status 32"
            case ast.BinOp(ast.BinOp(right=ast.Constant(".pulumi")), right=ast.Constant("stacks" | "locks" as folder)):
                yield f".pulumi/{folder}"
            case ast.Constant(str(text)) if " " not in text and (found := ENGINE_DETAILS.search(text)):
                yield found[0]


def test_only_the_workarounds_use_internals():
    files = {
        file.resolve() for top in ("src", "components", "providers", "examples") for file in (ROOT / top).rglob("*.py")
    }
    found = {
        str(file.relative_to(ROOT.resolve())): uses
        for file in (*files, ROOT.resolve() / "__main__.py")
        if not {"workarounds", ".venv"} & {*file.parts} and (uses := {*internals(file.read_text())})
    }
    assert found == ALLOWED


@pytest.mark.parametrize(
    "line",
    [
        "from pulumi.runtime.stack import ResourceRegistrationFailed",
        "from pulumi.runtime import rpc",
        "pulumi.runtime.config.CONFIG.get()",
        "pulumi.log.debug = print",
        "parent._name",
        "sys._getframe(1)",
        "os._exit(32)",
        "invoke('pulumi:pulumi:readStackOutputs')",
    ],
)
def test_each_kind_of_use_is_found(line):
    assert [*internals(f"import pulumi\n{line}")]
