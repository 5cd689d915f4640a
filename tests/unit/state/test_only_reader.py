"""Only ``proxmox_swarm.state`` parses URNs, spells resource types or knows the keys of Pulumi's records."""

import ast
import re
from pathlib import Path

from proxmox_swarm.state import Kind
from proxmox_swarm.state.urn import DYNAMIC, dynamic_type

ROOT = Path(__file__).parents[3]
PACKAGE = ROOT / "src" / "proxmox_swarm"
FORBIDDEN = re.compile(
    r"^\*\*::|::$|urn:pulumi|swarm:index|pulumi-python:dynamic/|proxmoxve:|pulumi:providers|pulumi:pulumi:Stack"
    r"|^(pending_operations|pendingReplacement|replacementTrigger|retainOnDelete|initErrors|oldState|newState)$"
)


def strings(file):
    """Return the string literals of a module, without its docstrings."""
    nodes = list(ast.walk(ast.parse(file.read_text())))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [n for n in nodes if isinstance(n, ast.Constant) and isinstance(n.value, str) and n not in docstrings]


def test_no_other_package_parses_urns_or_spells_types():
    files = {file for folder in (PACKAGE, ROOT / "components", ROOT / "providers") for file in folder.rglob("*.py")}
    # The lab imitates Proxmox VE and APT, whose own formats contain "::".
    files -= {*(PACKAGE / "state").rglob("*.py"), *(PACKAGE / "lab").rglob("*.py")}
    found = [
        f"{f.relative_to(ROOT)}:{s.lineno}" for f in sorted(files) for s in strings(f) if FORBIDDEN.search(s.value)
    ]
    assert not found, "\n".join(found)


def test_each_dynamic_kind_is_the_type_of_a_resource_class():
    source = "".join(file.read_text() for file in (ROOT / "providers").rglob("*.py"))
    declared = {dynamic_type(name) for name in re.findall(r'module="swarm", name="(\w+)"', source)}
    assert {kind for kind in Kind if kind.startswith(DYNAMIC)} <= declared
