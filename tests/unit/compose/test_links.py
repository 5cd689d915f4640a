"""Symbolic links in files and folders that a Compose file mounts."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.compose.compose import StackSpec, read_declared
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project


@pytest.fixture
def site(project: Project) -> Path:
    project.put("outside/note.txt", "private")
    project.put("project/common/logo.svg", "logo")
    project.put("project/.git/config", "token")
    project.put("project/shop/compose.yaml", "services:\n  web: {image: a, volumes: ['./site:/srv:ro']}")
    return project.put("project/shop/site/v2/index.html", "hello").parents[1]


def read(project: Project) -> StackSpec:
    stacks = {"shop": Stack.model_validate({"file": "shop/compose.yaml"})}
    return read_declared(stacks, project.folder / "project", project.docker)["shop"]


def files(spec: StackSpec) -> dict[str, bytes]:
    configs = spec.services["shop_web"]["TaskTemplate"]["ContainerSpec"]["Configs"]
    return {config["File"]["Name"]: spec.configs[config["ConfigName"]].data for config in configs}


def test_links_inside_the_project_are_followed(project: Project, site: Path) -> None:
    (site / "current").symlink_to("v2")
    (site / "logo.svg").symlink_to("../../common/logo.svg")
    spec = read(project)
    assert files(spec) == {
        "/srv/current/index.html": b"hello",
        "/srv/v2/index.html": b"hello",
        "/srv/logo.svg": b"logo",
    }
    assert spec.warnings == ()


@pytest.mark.parametrize("target", ["../../../outside/note.txt", "../../../outside", "../../.git/config"])
def test_a_link_out_of_the_project_is_refused(project: Project, site: Path, target: str) -> None:
    (site / "page").symlink_to(target)
    with pytest.raises(StackUnreadable) as caught:
        read(project)
    assert golden.mentions(caught.value, "line 2", "site/page", str((site / target).resolve()))


@pytest.mark.parametrize("target", [".", "..", "again", "gone"])
def test_a_loop_or_a_broken_link_is_skipped_with_a_warning(project: Project, site: Path, target: str) -> None:
    (site / "v2/again").symlink_to(target)
    spec = read(project)
    assert files(spec) == {"/srv/v2/index.html": b"hello"}
    (warning,) = spec.warnings
    assert golden.mentions(warning, "v2/again")


def test_a_mounted_link_is_followed_as_by_a_bind_mount_with_a_warning(project: Project, site: Path) -> None:
    site.rename(site.with_name("old"))
    site.symlink_to("../../outside")
    spec = read(project)
    assert files(spec) == {"/srv/note.txt": b"private"}
    (warning,) = spec.warnings
    assert golden.mentions(warning, "./site", str(project.folder / "outside"))


def test_links_that_multiply_folders_are_refused(project: Project, site: Path) -> None:
    for level in range(30):
        (site / f"d{level}").mkdir()
        for name in "ab" if level else "":
            (site / f"d{level - 1}" / name).symlink_to(f"../d{level}")
    with pytest.raises(StackUnreadable):
        read(project)
