"""Remote programs run on Python 3.9 with nothing installed. Where `python3.9` is on the PATH, it loads them."""

from __future__ import annotations

import ast
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from proxmox_swarm.host import remote, script

ROOT = Path(remote.__file__).parent
MODULES = sorted(str(path.relative_to(ROOT).with_suffix("")) for path in ROOT.rglob("[a-z]*.py"))
#: Commonly used names that were added after Python 3.9.
NEWER = {"tomllib", "pairwise", "batched", "file_digest", "UTC", "StrEnum", "Self", "TypeAlias", "bit_count"}
NEWER |= {"freedesktop_os_release", "hardlink_to", "slots", "kw_only", "ignore_cleanup_errors", "process_group"}
TYPES = {"None", "str", "int", "float", "bytes", "list", "dict", "tuple", "Path"}


def evaluated(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all syntax nodes except annotations."""
    yield node
    for child in ast.iter_child_nodes(node):
        if child not in (getattr(node, "annotation", None), getattr(node, "returns", None)):
            yield from evaluated(child)


def is_too_new(node: ast.AST) -> bool:
    match node:
        case ast.BinOp(op=ast.BitOr()):
            return bool({ast.unparse(side).partition("[")[0] for side in (node.left, node.right)} & TYPES)
        case ast.ExceptHandler(type=ast.expr() as caught):  # a socket's timeout is a TimeoutError since 3.10
            return "TimeoutError" in ast.unparse(caught) and "socket.timeout" not in ast.unparse(caught)
        case ast.Call(func=ast.Name("zip")):
            return bool(node.keywords)
        case ast.Call(func=ast.Attribute(attr="from_bytes" | "to_bytes")):
            return len(node.args) + len(node.keywords) < 2
        case ast.Attribute(attr=name) | ast.alias(name=name) | ast.keyword(arg=name):
            return name in NEWER
    return False


@pytest.mark.parametrize("name", MODULES)
def test_a_module_uses_only_python_3_9_and_the_shared_modules(name: str) -> None:
    nodes = list(evaluated(ast.parse((ROOT / f"{name}.py").read_text(), feature_version=(3, 9))))
    assert [ast.unparse(node) for node in nodes if is_too_new(node)] == []
    imported = {node.module or "." for node in nodes if isinstance(node, ast.ImportFrom)}
    imported |= {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    assert "__future__" in imported, "annotations must not be evaluated"
    assert {
        module.partition(".")[0] for module in imported if not module.startswith(script.SHARED)
    } <= sys.stdlib_module_names


@pytest.fixture(scope="module")
def python() -> str:
    oldest = shutil.which("python3.9")  # a version manager's shim may point to no installation
    return oldest if oldest and subprocess.run([oldest, "-V"], capture_output=True).returncode == 0 else sys.executable


@pytest.mark.parametrize("name", [name for name in MODULES if not name.startswith("shared/")])
def test_a_program_loads_as_it_is_sent(name: str, python: str) -> None:
    text = f"{script.definitions(name)}\nassert callable(main)"
    result = subprocess.run([python, "-I", "-S", "-"], input=text, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
