"""Properties of the parsers of a stack: Compose files, env files and constraints. The examples are the same in every run."""

from __future__ import annotations

import json
import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from proxmox_swarm.compose import capacity, document, env_files
from proxmox_swarm.compose.capacity import DeclaredNode, constraints
from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.compose.document import Refused
from proxmox_swarm.compose.report import MAX_FAULTS, Report, Stop
from proxmox_swarm.compose.resolve.readings import resolve
from proxmox_swarm.compose.sources import Sources
from proxmox_swarm.compose.translate import dialect
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import placement
from proxmox_swarm.swarm.services import service_spec

#: A thorough run: PROPERTY_SCALE=20 pytest tests/unit/compose/test_properties.py
SCALE = int(os.environ.get("PROPERTY_SCALE", "1"))


def examples(count: int) -> settings:
    return settings(
        max_examples=count * SCALE, derandomize=True, database=None, suppress_health_check=list(HealthCheck)
    )


NODES = [
    DeclaredNode("app-1", "manager", "active", {"disk": "ssd"}, 2, 4, adopted=False),
    DeclaredNode("app-2", "worker", "active", {}, 2, 4, adopted=False),
]
COMPOSE = """
include: [{path: [base.yaml]}]
services:
  web:
    extends: {file: base.yaml, service: base}
    restart: on-failure:3
    environment: [A=1, B]
    env_file: [{path: a.env, required: false}]
    volumes: ['./site:/srv:ro', {type: volume, source: data, target: /data}]
    ports: ['80:80', {target: 1, published: 2, mode: host}]
    networks: [back]
    configs: [{source: text, target: /text, mode: 0444}]
    depends_on: {base: {condition: service_healthy}}
    profiles: []
    mem_limit: 64m
    command: a 'b c'
    container_name: a
    links: ['base:b']
    tmpfs: ['/run:size=1m']
    shm_size: 1m
    extra_hosts: {a: 192.0.2.1}
    platform: linux/amd64
    deploy:
      mode: replicated
      replicas: 2
      labels: {proxmox-swarm.accept: '1', proxmox-swarm.folders: exact, proxmox-swarm.made-by-hand: ''}
      placement: {constraints: [node.role == manager], max_replicas_per_node: 2}
      update_config: {order: start-first}
networks: {back: {driver_opts: {com.docker.network.driver.mtu: 1400}, ipam: {config: [{subnet: 10.1.0.0/24}]}}}
volumes: {data: {external: {name: other}}}
configs: {text: {content: a, labels: [a=b]}, file: {file: site/index.html}}
"""
STRINGS = [
    "",
    ".",
    "..",
    "./",
    "/",
    "~",
    "a\0b",
    "a\nb",
    "$",
    "${",
    "${A}",
    "${A:?}",
    "web",
    "base.yaml",
    "compose.yaml",
]
STRINGS += ["global", "no", "x" * 300, "./" + "x" * 300 + ":/a", "./site:", "./site:/", ":", "²", "9" * 5000, "{{", "é"]
scalars = st.sampled_from([None, True, 0, -1, 1.5, 2**70, *STRINGS]) | st.text(max_size=5)
values = (
    scalars | st.lists(scalars, max_size=2) | st.dictionaries(st.sampled_from(["path", "file", "", "a.b"]), scalars)
)


def paths_in(value: Any, path: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    children = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    return [found for key, item in children for found in [(*path, key), *paths_in(item, (*path, key))]]


GOOD = json.dumps(yaml.safe_load(COMPOSE))
changes = st.tuples(st.sampled_from(paths_in(json.loads(GOOD))), values)


def write_changed(folder: Path, changed: list[tuple[tuple[Any, ...], Any]]) -> Path:
    tree = json.loads(GOOD)
    for path, value in sorted(changed, key=lambda change: -len(change[0])):
        parent = tree
        for key in path[:-1]:
            parent = parent[key]
        parent[path[-1]] = value
    (folder / "site").mkdir()
    (folder / "site/index.html").write_text("hello")
    (folder / "base.yaml").write_text("services: {base: {image: a}}")
    (folder / "compose.yaml").write_text(json.dumps(tree, indent=1))
    return folder / "compose.yaml"


def test_the_unmodified_base_file_is_valid(tmp_path: Path, docker: Path) -> None:
    assert list(read_stack("shop", write_changed(tmp_path, []), {}, docker).services) == ["shop_base", "shop_web"]


@examples(150)
@given(st.lists(changes, min_size=1, max_size=3), st.sampled_from([None, "compose"]))
def test_any_tree_becomes_yaml_for_the_cli_or_faults_with_lines(changed: list[Any], read_as) -> None:
    with tempfile.TemporaryDirectory() as folder:
        file, report = write_changed(Path(folder), changed), Report("shop")
        with suppress(Stop):
            sources = Sources([file], read_as=read_as)
            tree, _ = dialect.translate(resolve(sources, report), sources, report)
            assert isinstance(yaml.compose(document.write(tree), yaml.CSafeLoader), yaml.MappingNode)
    assert all(re.search(r": line \d+: ", fault) for fault in report.text().splitlines()[:MAX_FAULTS])


@examples(15)
@given(changes)
def test_a_changed_file_is_refused_with_a_line_or_can_be_planned(docker: Path, change: Any) -> None:
    with tempfile.TemporaryDirectory() as folder:
        try:
            spec = read_stack("shop", write_changed(Path(folder), [change]), {}, docker)
        except StackUnreadable as error:
            faults = str(error).splitlines()
        else:
            faults = []
            if not capacity.objections(spec.service_specs, NODES):
                capacity.risks([spec], NODES, None)
                capacity.totals(spec.service_specs, NODES)
                assert all(spec.network_fields.values())
                assert all(map(service_spec.fields_of, spec.services.values()))
    assert all(re.search(r": line \d+: ", fault) for fault in faults)


texts = st.text(st.characters(codec="utf-8"), max_size=8)
trees = st.recursive(
    texts, lambda children: st.lists(children, max_size=3) | st.dictionaries(texts, children, max_size=3), max_leaves=8
)


@examples(150)
@given(st.dictionaries(texts, trees, max_size=3))
def test_any_text_reaches_the_cli_unchanged(tree: dict[str, Any]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "compose.yaml")
        file.write_text(yaml.safe_dump(tree, default_style='"'))
        assert yaml.load(document.write(document.read(file)), yaml.CSafeLoader) == tree


def read_env(text: str) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, ".env").write_bytes(text.encode())
        return env_files.read([Path(folder, ".env")])


env_values = st.text(
    st.sampled_from("$\\'\"{}#= \n\r\tn0A") | st.characters(codec="utf-8", min_codepoint=1), max_size=12
)


@examples(200)
@given(
    st.dictionaries(st.sampled_from(["A", "export", "b.c-d", "É1"]), env_values), st.sampled_from(["\n", " # c\r\n"])
)
def test_any_value_survives_double_quotes(defined: dict[str, str], end: str) -> None:
    escaped = {name: re.sub(r'([\\"$])', r"\\\1", value) for name, value in defined.items()}
    assert read_env("".join(f'{name}="{value}"{end}' for name, value in escaped.items())) == defined


@examples(300)
@given(st.lists(st.sampled_from([*"=:'\"\\${}#\n\r \0é?+-", "A", "A=", "${A", "${A:-", "export ", "\\0", "\\0400"])))
def test_any_env_file_is_read_or_refused_at_one_of_its_lines(parts: list[str]) -> None:
    text = "".join(parts)
    try:
        found, line = read_env(text), 1
    except Refused as error:
        found, line = {}, error.place.line
    assert 1 <= line <= text.count("\n") + 1
    assert all(name and "=" not in name and "\0" not in name + value for name, value in found.items())


KEYS = [
    "node.role",
    "NODE.Role",
    "node.hostname",
    "node.labels.disk",
    "node.labels.",
    "node.ip",
    "engine.labels.a",
    "node.ıd",
]
VALUES = ["manager", "WORKER", "app-1", "ssd", "ßd", "10.0.0.0/8", "10.0.0.1/99", "a == b", "a\nb", "", "é"]
whitespace = st.sampled_from(["", " ", "\t", "\n", "\xa0", "\x0b"])
expressions = st.tuples(
    whitespace,
    st.sampled_from(KEYS),
    whitespace,
    st.sampled_from(["==", "!=", "=", "==="]),
    whitespace,
    st.sampled_from(VALUES),
    whitespace,
).map("".join)


def placed(listed: list[str], mode: str) -> dict[str, Any]:
    return {"Mode": {mode: {}}, "TaskTemplate": {"Placement": {"Constraints": listed}}}


@examples(300)
@given(st.lists(expressions | st.text(max_size=8), min_size=1, max_size=2), st.sampled_from(["Replicated", "Global"]))
def test_a_service_is_refused_or_warned_of_exactly_when_no_node_can_run_it(listed: list[str], mode: str) -> None:
    spec = ServiceSpec(placed(listed, mode))
    objections = capacity.objections({"web": spec}, NODES)
    if not all(one.is_valid for one in spec.constraints):
        assert objections
        return
    findings = objections or capacity.risks([StackSpec("shop", {"web": spec.raw})], NODES, None)
    assert bool(findings) != bool(capacity.schedulable_nodes(spec, NODES))
    for node in NODES:
        if all(constraints.is_known(one, node) for one in spec.constraints):
            assert (node in capacity.schedulable_nodes(spec, NODES)) == placement.may_run(spec, node.as_listed())


@examples(300)
@given(expressions)
def test_a_constraint_is_valid_exactly_when_swarmkit_parses_it(expression: str) -> None:
    """Parse in swarmkit manager/constraint/constraint.go, for ASCII keys. Go's \\s has no \\v; TrimSpace is Unicode's."""
    operator = next((one for one in ("==", "!=") if one in expression), None)
    key, _, value = (part.strip() for part in expression.partition(operator or "=="))
    valid = re.fullmatch(r"[a-zA-Z_][a-zA-Z0-9\-_.]+", key) and re.fullmatch(
        r"[a-zA-Z0-9:\-_\t\n\f\r .*()?+\[\]\\^$|/]+", value
    )
    assert Constraint.parse(expression).is_valid == bool(operator and valid)
