"""Docker's JSON keys appear only where objects are viewed or specs are built. mypy cannot check such lookups."""

import ast
import re
from pathlib import Path

import pytest

from proxmox_swarm.swarm.engine.view import View

ROOT = Path(__file__).parents[4]
PACKAGE = ROOT / "src/proxmox_swarm"

#: These modules interpret the engine's JSON.
VIEWS = (
    "swarm/engine/*view*.py",
    "swarm/engine/client.py",
    "swarm/engine/local.py",
    "swarm/data/mounts.py",
    "compose/capacity/refusals.py",  # validates fields as they were written, without the defaults of a view
)
#: These modules build specs, from Compose files, from inputs or from other specs.
SPEC_BUILDERS = (
    "swarm/services/service_spec.py",
    "swarm/services/next_spec.py",
    "swarm/services/one_off.py",
    "compose/capacity/constraints.py",
    "compose/capacity/demand.py",
    "compose/compose.py",
    "compose/manual_services.py",
    "compose/project_files.py",
    "compose/recorder.py",
    "compose/translate/translation.py",
    "compose/volume_prefix.py",
)
#: These modules write a request body or a part of one, and look nothing up.
WRITERS = (
    "components/docker_stacks/service_fields.py",
    "compose/project_folders.py",
    "swarm/cluster/bootstrap.py",
    "swarm/membership/join_request.py",
    "swarm/objects/network_spec.py",
    "swarm/objects/secrets_configs.py",
    "swarm/recovery/backup_record.py",
    "swarm/recovery/force_new_cluster.py",
    "swarm/services/images.py",
    "swarm/services/previous_version.py",
)
#: Scripts that run on nodes have only the standard library. host/claim.py reads the output of one.
ON_NODES = ("host/remote/**/*.py", "enroll/on_host/*.py", "host/claim.py")
#: The lab does not use the engine client. It reads other formats with the same words, such as /proc/meminfo.
LAB = ("lab/**/*.py",)
#: The key of an empty spec, and words that are also Pulumi resource types. They alone do not make a Docker object.
AMBIGUOUS = {"Name", "Cluster", "Config", "Network", "Secret", "Volumes"}


def modules(patterns):
    return {file for pattern in patterns for folder in (PACKAGE, ROOT) for file in folder.glob(pattern)}


def strings(nodes):
    return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}


def lookups(source, keys):
    """Yield each expression that looks up one of the keys, or anything in a view's raw object."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case (
                ast.Subscript(value=owner, slice=key)
                | ast.Call(func=ast.Attribute(value=owner, attr="get" | "pop" | "setdefault"), args=[key, *_])
                | ast.Compare(left=key, ops=[ast.In() | ast.NotIn()], comparators=[owner])
            ) if strings([key]) & keys or getattr(owner, "attr", "") in ("raw", "raw_spec"):
                yield node
            case ast.Call(func=ast.Attribute(attr=name) | ast.Name(id=name), args=path) if (
                name in ("itemgetter", *vars(View)) and strings(path) & keys
            ):
                yield node


def literals(source, keys):
    """Yield each dictionary with one of the keys."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Dict) and strings(node.keys) & (keys - AMBIGUOUS):
            yield node


@pytest.fixture(scope="module")
def keys():
    """The capitalized words that the views and the spec builders use as strings, or as parts of dotted paths."""
    texts = strings(node for file in modules(VIEWS + SPEC_BUILDERS) for node in ast.walk(ast.parse(file.read_text())))
    return {key for text in texts if re.fullmatch(r"[A-Z][A-Za-z.]*[A-Za-z]", text) for key in text.split(".")}


@pytest.mark.parametrize(("find", "allowed"), [(lookups, ()), (literals, WRITERS)], ids=["lookups", "literals"])
def test_other_modules_use_no_docker_keys(keys, find, allowed):
    files = {file for folder in (PACKAGE, ROOT / "components", ROOT / "providers") for file in folder.rglob("*.py")}
    found = [
        f"{file.relative_to(ROOT)}:{node.lineno}: {ast.unparse(node)}"
        for file in sorted(files - modules(VIEWS + SPEC_BUILDERS + ON_NODES + LAB + allowed))
        for node in find(file.read_text(), keys)
    ]
    assert not found, "Add a property to a view in swarm/engine instead:\n" + "\n".join(found)


@pytest.mark.parametrize("pattern", VIEWS + SPEC_BUILDERS + WRITERS + ON_NODES)
def test_every_exception_is_still_needed(pattern, keys):
    find = literals if pattern in WRITERS else lookups
    assert any(any(find(file.read_text(), keys)) for file in modules([pattern]))


@pytest.mark.parametrize(
    "source", ['n["ID"]', 's.get("Labels", {})', '"Global" in mode', "node.raw[key]", 'itemgetter("ID")']
)
def test_each_form_of_lookup_is_detected(source, keys):
    assert any(lookups(source, keys))
