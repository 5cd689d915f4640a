"""The lab's image declarations: name lookup and consistency."""

import os

import pytest

from proxmox_swarm.lab import registry
from proxmox_swarm.lab.registry.declaration import FOLDER, Image, find

ALL = sorted(str(path.parent.relative_to(FOLDER)) for path in FOLDER.rglob("image.yaml"))


@pytest.mark.parametrize(
    ("name", "repository", "tag"),
    [
        ("nginx", "nginx", "latest"),
        ("nginx:1.30.7-alpine", "nginx", "1.30.7-alpine"),
        ("docker.io/library/nginx:1", "nginx", "1"),
        ("serversideup/php:8.4-fpm", "serversideup/php", "8.4-fpm"),
    ],
)
def test_a_public_image_name_resolves_with_any_tag(name: str, repository: str, tag: str) -> None:
    found = find(name)
    assert found is not None
    assert (found[0].repository, found[1]) == (repository, tag)


@pytest.mark.parametrize(
    "name",
    [
        "nosuch:1",
        "ghcr.io/library/nginx:1",
        "192.168.2.20:5000/nginx:1",
        f"nginx:1@sha256:{'0' * 64}",
        "base",
        "debian:13",
    ],
)
def test_other_image_names_do_not_resolve(name: str) -> None:
    assert find(name) is None


@pytest.mark.parametrize("repository", ALL)
def test_an_image_declaration_is_consistent(repository: str) -> None:
    """The parent image and the directory owners exist, and the scripts are executable."""
    image = Image(repository)
    assert image.parent or repository == "busybox"
    assert set(image.declared.directories.values()) <= {"root", *image.users}
    assert image.declared.user in ("", *image.users)
    for path in image.files.rglob("*"):
        if path.is_file() and path.read_bytes().startswith(b"#!"):
            assert os.access(path, os.X_OK), path


def test_base_layers_are_not_listed_as_images() -> None:
    assert set(ALL) - set(registry.known()) == {"base", "debian"}
