"""Only common/ writes files atomically and filters control characters. Copies would differ on links, modes and owners."""

import ast
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
#: These scripts run on nodes, which have only the standard library.
ON_NODES = ("host/remote/", "enroll/on_host/")


@pytest.fixture(scope="module")
def sources():
    files = [file for folder in ("src", "components", "providers") for file in (ROOT / folder).rglob("*.py")]
    named = {str(file.relative_to(ROOT)).removeprefix("src/proxmox_swarm/"): file for file in files}
    return {name: file.read_text() for name, file in named.items() if not name.startswith(ON_NODES)}


def calls(sources, word):
    for name, text in sources.items():
        if word in text:
            yield from ((name, node) for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call))


def test_only_the_atomic_writer_replaces_a_file_with_new_content(sources):
    def replaces_file(call):
        function = ast.unparse(call.func)
        return function == "os.replace" or (function.endswith(".replace") and len(call.args) == 1 and not call.keywords)

    links = {"toolchain/__init__.py", "project/saved_files.py", "lab/pve/endpoints/storage.py"}
    image_layers = {"lab/registry/build.py", "lab/registry/shelf.py"}
    found = {name for name, call in calls(sources, ".replace(") if replaces_file(call)}
    assert found == {"common/atomic.py", *links, *image_layers}


def test_only_the_text_filter_removes_control_characters(sources):
    joins = [(name, call) for name, call in calls(sources, "isprintable") if ast.unparse(call.func).endswith(".join")]
    assert {name for name, call in joins if "isprintable" in ast.unparse(call)} == {"common/text.py"}
