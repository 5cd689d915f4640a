"""What an image is declared as, and its public name."""

from __future__ import annotations

import functools
import hashlib
from pathlib import Path

import yaml
from docker.auth import INDEX_NAME, resolve_repository_name
from docker.utils import parse_repository_tag
from pydantic import BaseModel, ConfigDict, Field

from proxmox_swarm.lab.image import recipe

FOLDER = Path(__file__).parent / "images"
#: Only there for others to stand on.
_PARTS = {"base", "debian"}
#: What else makes an image: a change in these modules makes all of them anew.
_MAKERS = ("build.py", "layer.py", "packages.py", "programs.py", "declaration.py")


class Healthcheck(BaseModel):
    """As in a Dockerfile; seconds."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    test: list[str]
    interval: float = 30
    timeout: float = 30


class Program(BaseModel):
    """A statically linked program in a package of conda-forge."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    package: str = Field(description="The package's name, version and build.")
    sha256: str


class Declaration(BaseModel):
    """One image.yaml."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    parent: str | None = Field(
        "base", alias="from", description="The image whose layers are below; none for the first."
    )
    packages: list[str] = Field([], description="Debian packages; what they depend on comes with them.")
    without: list[str] = Field([], description="Dependencies that the image does without.")
    drop: list[str] = Field([], description="Files of packages that stay out, as shell patterns.")
    programs: dict[str, Program] = Field({}, description="Programs from conda-forge, by name.")
    directories: dict[str, str] = Field({}, description="Directories to make, each with its owner.")
    links: dict[str, list[str]] = Field({}, description="Symbolic links by target; relative to the target's directory.")
    users: dict[str, int] = Field({}, description="Users, each with its id and a group of the same name and id.")
    entrypoint: list[str] = []
    cmd: list[str] = []
    env: dict[str, str] = {}
    ports: list[str] = []
    volumes: list[str] = []
    user: str = ""
    workdir: str = "/"
    stop_signal: str = "SIGTERM"
    healthcheck: Healthcheck | None = None


class Image:
    """A declared image, by its repository on Docker Hub: ``nginx``, ``prom/prometheus``."""

    def __init__(self, repository: str) -> None:
        self.repository = repository
        self.folder = FOLDER / repository
        self.declared = Declaration.model_validate(yaml.safe_load((self.folder / "image.yaml").read_text()))

    @property
    def path(self) -> str:
        """Where clients ask a registry for it."""
        return self.repository if "/" in self.repository else f"library/{self.repository}"

    @property
    def files(self) -> Path:
        """What is laid over the packages; may be absent."""
        return self.folder / "files"

    @functools.cached_property
    def parent(self) -> Image | None:
        """The image below."""
        return Image(self.declared.parent) if self.declared.parent else None

    @functools.cached_property
    def users(self) -> dict[str, int]:
        """Its own users and those of the images below."""
        return {**(self.parent.users if self.parent else {}), **self.declared.users}

    @functools.cached_property
    def without(self) -> list[str]:
        """What it and the images below do without."""
        return [*(self.parent.without if self.parent else ()), *self.declared.without]

    @functools.cached_property
    def fingerprint(self) -> str:
        """The first 16 hex digits of a hash over everything that makes the image."""
        digest = hashlib.sha256(f"{self.parent.fingerprint if self.parent else ''} {recipe.SUITE}\0".encode())
        makers = [Path(__file__).with_name(name) for name in _MAKERS]
        for path in [*makers, *sorted(path for path in self.folder.rglob("*") if path.is_file())]:
            name = path.relative_to(self.folder) if path.is_relative_to(self.folder) else path.name
            digest.update(f"{name} {path.stat().st_mode & 0o111:o}\0".encode())
            digest.update(path.read_bytes() + b"\0")
        return digest.hexdigest()[:16]


def known() -> list[str]:
    """The repositories that the lab has an image for, sorted: ``nginx``, ``prom/prometheus``, …"""
    return sorted({str(path.parent.relative_to(FOLDER)) for path in FOLDER.rglob("image.yaml")} - _PARTS)


def find(name: str) -> tuple[Image, str] | None:
    """The image that stands in for a name as stacks write it, and the tag it is asked for by; None when there is none.

    Any tag will do: the lab has one version of each image. A digest will not, since it names one published image.
    """
    repository, tag = parse_repository_tag(name)
    host, path = resolve_repository_name(repository)
    path = path.removeprefix("library/")
    there = host == INDEX_NAME and "@" not in name and path in known()
    return (Image(path), tag or "latest") if there else None
