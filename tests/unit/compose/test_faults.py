"""All faults of a Compose file, and of all stacks, are reported together, each with its line."""

from __future__ import annotations

import re

import pytest

from proxmox_swarm.compose.compose import Faults, read_declared
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project


def faults(project: Project, compose: str, **env: str) -> dict[int, str]:
    """The reported faults by their lines."""
    with pytest.raises(StackUnreadable) as caught:
        project.read(compose, **env)
    lines = str(caught.value).splitlines()
    found = {int(number[1]): line for line in lines if (number := re.search(r"line (\d+):", line))}
    assert len(found) == len(lines), lines
    return found


def test_each_fault_of_a_file_is_reported_once(project: Project) -> None:
    (project.folder / "stacks/shop/config").mkdir(parents=True)
    compose = """\
services:
  app:
    user: me
    environment: ['TZ=${TZ}']
    cpuset: '1'
    volums: []
    volumes:
      - ./config:/config:ro
      - ./gone:/gone:ro
      - ~/media:/media
      - undeclared:/data
  db:
    image: 'postgres:${TAG}'
    ports: ['80:eighty']
    env_file: gone.env
    stop_grace_period: soon
    networks: [back]
    secrets: [key]
    deploy:
      endpoint_mode: round
      replcas: 2
  cache: {extends: nothing}
networks:
  back: {driver_opts: {com.docker.network.driver.mtu: auto}}
secrets:
  key: {file: gone.key}
"""
    names = {
        2: "app",
        4: "TZ",
        5: "cpuset",
        6: "volums",
        8: "config",
        9: "gone",
        10: "~",
        11: "undeclared",
        13: "TAG",
        14: "ports",
        15: "gone.env",
        16: "stop_grace_period",
        20: "round",
        21: "replcas",
        22: "nothing",
        24: "auto",
        26: "gone.key",
    }
    found = faults(project, compose)
    assert list(found) == list(names)
    assert [found[line] for line, name in names.items() if not golden.mentions(found[line], name)] == []


def test_a_fault_is_attributed_to_the_file_that_contains_it(project: Project) -> None:
    project.put("stacks/shop/base.yaml", "services: {web: {image: a, ports: ['80:80']}}")
    found = faults(project, "include: [base.yaml]\nservices:\n  web:\n    ports: {a: 1}")
    assert list(found) == [4]


def test_the_faults_of_all_stacks_and_their_env_files_are_reported_together(project: Project) -> None:
    project.put("a.env", "A=${UNSET}\nnot a name=1\n")
    project.put("a.yaml", "services: {web: {image: 'a:${A}', prts: []}}")
    project.put("b.yaml", "include: [c.yaml, d.yaml]")
    project.put("c.yaml", "services: [")
    project.put("d.yaml", "- a")
    stacks = {"a": {"file": "a.yaml", "envFile": "a.env"}, "b": {"file": "b.yaml"}}
    with pytest.raises(StackUnreadable) as caught:
        read_declared({name: Stack.model_validate(s) for name, s in stacks.items()}, project.folder, project.docker)
    places = re.findall(r"(\w\.\w+): line (\d)", str(caught.value))
    assert places == [("a.env", "1"), ("a.env", "2"), ("a.yaml", "1"), ("c.yaml", "1"), ("d.yaml", "1")]


@pytest.mark.parametrize(
    "compose",
    [
        "include: {path: []}",
        'include: ["a\\0b"]',
        'services: {a: {extends: {file: "a\\0b", service: b}}}',
        'services: {a: {image: a, env_file: [{path: "a\\0b", required: false}]}}',
        'services: {a: {image: a, volumes: ["./a\\0b:/a"]}}',
        'services: {a: {image: a, hostname: "\\ud800"}}',
        f"services: {{a: {{image: a, volumes: ['./{'x' * 300}:/a']}}}}",
    ],
    ids=range(7),
)
def test_an_impossible_path_or_text_is_refused_with_its_line(project: Project, compose: str) -> None:
    assert list(faults(project, f"\n{compose}")) == [2]


@pytest.mark.parametrize(
    "network",
    [
        "driver_opts: {com.docker.network.driver.mtu: auto}",
        "driver_opts: {com.docker.network.driver.mtu: '${MTU}'}",
        "driver_opts: {com.docker.network.driver.mtu: -1}",
        "driver_opts: {com.docker.network.driver.mtu: 1400.5}",
        "ipam: {config: [{subnet: 10.0.0.300/24}]}",
    ],
)
def test_an_invalid_mtu_or_subnet_is_refused_with_its_line(project: Project, network: str) -> None:
    compose = f"services: {{web: {{image: a, networks: [back]}}}}\nnetworks:\n  back:\n    {network}"
    assert list(faults(project, compose, MTU="auto")) == [4]


def test_an_unread_env_file_beside_the_compose_file_is_named(project: Project) -> None:
    project.put("stacks/shop/.env", "TZ=UTC\nTAG=2\n")
    found = faults(project, "services: {web: {image: a, environment: ['TZ=${TZ}']}}")
    assert golden.mentions(found[1], "TZ", "stacks/shop/.env", "stacks.shop.envFile")
    with_default = "services: {web: {image: 'a:${TAG:-1}'}}"
    (warning,) = project.read(with_default).warnings
    assert golden.mentions(warning, "TAG", "stacks/shop/.env", "stacks.shop.envFile")
    assert project.read(with_default, TAG="3").warnings == ()


def test_readable_services_are_kept_for_further_checks(project: Project) -> None:
    """A service with unknown placement is omitted, because the capacity checks would be wrong for it."""
    with pytest.raises(Faults) as caught:
        project.read("services: {web: {image: a, volums: []}, db: {image: b, deploy: {mode: globl}}}")
    assert list(caught.value.readable["shop"].services) == ["shop_web"]


def test_a_line_break_in_a_value_does_not_split_its_fault(project: Project) -> None:
    compose = 'services: {web: {image: a, volumes: ["./a\\n# b:/a:ro"],\n "c\\n- d": 1}}'
    assert list(faults(project, compose)) == [1, 2]
