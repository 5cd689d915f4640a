"""No new test matches the product's sentences. Those that still do are listed in sentences.txt, which only shrinks."""

from __future__ import annotations

import ast
import os
import re
from pathlib import Path

import proxmox_swarm
from tests import golden, wording

LISTED = Path(__file__).with_name("sentences.txt")
#: Plain words, not parts of a name, an option or a path.
WORDS = re.compile(r"(?<![\w./=-])[A-Za-z][a-z']*(?:,? [A-Za-z][a-z']*)+(?![\w/=-])")


def phrases(text: str) -> set[str]:
    """Every run of four words, outside of `commands` and import statements."""
    text = re.sub(r"(?m)^from \w+ import \w+$", "", text)
    runs = [run.replace(",", "").split() for run in WORDS.findall(re.sub(r"`[^`]*`?", "`", text))]
    return {" ".join(run[n : n + 4]) for run in runs for n in range(len(run) - 3)}


def product_phrases(package: Path) -> set[str]:
    """Return the product's phrases, except those of the emulated Proxmox VE and text that the product searches for."""
    known: set[str] = set()
    for folder, _, names in os.walk(package, followlinks=True):
        if Path(folder).is_relative_to(package / "lab" / "pve"):
            continue
        for name in (name for name in names if name.endswith(".py")):
            tree = ast.parse(Path(folder, name).read_text())
            searched = {node.left for node in ast.walk(tree) if isinstance(node, ast.Compare)}
            known.update(*(phrases(str(node.value)) for node in wording.constants(tree) if node not in searched))
    return known


def expectations(statement: ast.stmt) -> list[ast.AST]:
    """The parts of a test, or a table of cases, that say what is expected."""
    if not isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return [statement]
    found: list[ast.AST] = [*statement.decorator_list]
    for node in ast.walk(statement):
        if isinstance(node, ast.Assert):
            found.append(node.test)
        elif isinstance(node, ast.For):
            found.append(node.iter)
        elif isinstance(node, ast.keyword) and node.arg == "match":
            found.append(node.value)
        elif (
            isinstance(node, ast.Call)
            and isinstance(node.func, ast.Attribute)
            and ast.unparse(node.func.value) == "golden"
        ):
            found += node.args[1:]
    return found


def matching(code: str, known: set[str]) -> dict[str, str]:
    """The functions and tables of a module that expect a product phrase, each with such a phrase."""
    found = {}
    for statement in ast.parse(code).body:
        texts = [str(node.value) for part in expectations(statement) for node in wording.constants(part)]
        if matched := known & set().union(*map(phrases, texts)):
            found[getattr(statement, "name", "") or re.split(r"\W", ast.unparse(statement))[0]] = min(matched)
    return found


def test_no_new_test_matches_a_sentence() -> None:
    known = product_phrases(Path(proxmox_swarm.__path__[0]))
    assert len(known) > 1000
    found = {
        f"{path.name}::{name}": phrase
        for path in (golden.ROOT / "tests").rglob("test_*.py")
        for name, phrase in matching(path.read_text(), known).items()
    }
    listed = set(found if os.environ.get("UPDATE_GOLDEN") == "force" else LISTED.read_text().split())
    if golden.updating():
        LISTED.write_text("".join(f"{test}\n" for test in sorted(listed & set(found))))
    new = {test: phrase for test, phrase in found.items() if test not in listed}
    assert not new, (
        "Assert names, not wording: see tests/golden.py. If the words are an input, use UPDATE_GOLDEN=force."
    )


def test_a_sentence_is_found_wherever_it_is_expected() -> None:
    code = """
TABLE = [("x", "zebras graze by night")]
def asserted(): assert "the zebras graze by night" in text
def matched(): pytest.raises(Error, match="n1: zebras graze by night")
def named(): golden.check(text, "zebras graze by night")
def given(): run("zebras graze by night"); assert "lions hunt by day" in text
"""
    assert set(matching(code, {"zebras graze by night"})) == {"TABLE", "asserted", "matched", "named"}
