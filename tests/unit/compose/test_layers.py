"""``include`` and ``extends`` in Compose files."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project


def test_included_files_keep_their_own_relative_paths(project: Project) -> None:
    project.put("common/compose.yaml", "include: [more/log.yaml]\nservices: {web: {image: old, hostname: web}}")
    project.put(
        "common/more/log.yaml",
        """
        services:
          log:
            image: log
            env_file: [log.env, {path: gone.env, required: false}]
            secrets: [key]
            volumes: ['./conf:/conf', {type: bind, source: ../top.txt, target: /top}, '/proc:/proc', 'data:/data']
        secrets: {key: {file: key.txt}}
        volumes: {data: {}}
        """,
    )
    for name, text in {"log.env": "A=1", "key.txt": "hidden", "conf/a": "a", "../top.txt": "top"}.items():
        project.put(f"common/more/{name}", text)
    spec = project.read(
        """
        include: [{path: ../../common/compose.yaml}, ../../common/more/log.yaml]
        services: {web: {image: new}}
        """
    )
    web, log = (spec.services[f"shop_{name}"]["TaskTemplate"]["ContainerSpec"] for name in ("web", "log"))
    assert (web["Image"], web["Hostname"]) == ("new:latest", "web")
    assert log["Env"] == ["A=1"]
    assert spec.secrets["shop_key"].data == b"hidden"
    files = {config["File"]["Name"]: spec.configs[config["ConfigName"]].data for config in log["Configs"]}
    assert files == {"/conf/a": b"a", "/top": b"top"}
    assert {mount["Source"] for mount in log["Mounts"]} == {"/proc", "shop_data"}


def test_extends_follows_the_merge_rules_of_files(project: Project) -> None:
    project.put("common/base.yaml", "services: {root: {image: base, env_file: a.env, environment: {A: 1, B: 1, C: 1}}}")
    project.put("common/a.env", "FILE=1")
    spec = project.read(
        """
        services:
          web: {extends: middle, environment: {C: 3}, ports: ['80:80']}
          middle: {extends: {file: ../../common/base.yaml, service: root}, environment: {B: 2, C: 2}, ports: ['81:81']}
        """
    )
    web, middle = (spec.services[f"shop_{name}"] for name in ("web", "middle"))
    assert web["TaskTemplate"]["ContainerSpec"]["Env"] == ["A=1", "B=2", "C=3", "FILE=1"]
    assert middle["TaskTemplate"]["ContainerSpec"]["Env"] == ["A=1", "B=2", "C=2", "FILE=1"]
    assert [port["PublishedPort"] for port in web["EndpointSpec"]["Ports"]] == [80, 81]


@pytest.mark.parametrize(
    ("compose", "names"),
    [
        ("include: [gone.yaml]", ["stacks/shop/gone.yaml: No such file"]),
        ("include: [compose.yaml]\nservices: {}", ["line 1"]),
        ("include: ['${A}.yaml']", ["line 1"]),
        ("include:\n- {path: a.yaml, env_file: b}", ["line 2", "path"]),
        ("services: {web: {extends: {service: wbe}}, wep: {image: a}}", ["wbe", "wep"]),
        ("services:\n  a: {extends: b}\n  b: {extends: a}", []),
        ("services: {a: {extends: [b]}}", []),
    ],
)
def test_a_missing_cyclic_or_invalid_include_or_extends_is_refused(
    project: Project, compose: str, names: list[str]
) -> None:
    with pytest.raises(StackUnreadable) as caught:
        project.read(compose)
    golden.check(caught.value, *names)


def test_a_default_path_in_an_included_file_starts_at_its_folder(project: Project) -> None:
    project.put("common/a.yaml", "services:\n  web:\n    image: a\n    volumes: ['${DATA:-./data}:/data:ro']")
    project.put("common/data/a", "included")
    assert [one.data for one in project.read("include: [../../common/a.yaml]").configs.values()] == [b"included"]
