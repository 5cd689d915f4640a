"""The image cache and the host's packages, with a builder that builds nothing."""

import hashlib
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from proxmox_swarm.lab import image, prerequisites
from proxmox_swarm.lab.image import build, cache, recipe
from proxmox_swarm.toolchain import docker_engine
from proxmox_swarm.toolchain.errors import SourceFailed
from tests import golden


def unreachable(*arguments: object) -> None:
    raise SourceFailed("no route")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(cache.os, "geteuid", lambda: 0)
    monkeypatch.delenv(docker_engine.VARIABLE, raising=False)
    monkeypatch.setattr(docker_engine.DockerEngine, "download", unreachable)
    return tmp_path


def fake_build(root: Path, output_dir: Path, step: Callable[[str], None]) -> None:
    step("building")
    with (output_dir / build.IMAGE).open("wb") as file:
        file.truncate(2 * build.GIB)
    (output_dir / build.DOCKER).write_text("docker")


@pytest.fixture
def fake_builder(monkeypatch: pytest.MonkeyPatch) -> None:
    """Images of two sparse GiB, hashed as if they were empty."""
    monkeypatch.setattr(build, "build", fake_build)
    monkeypatch.setattr(build, "GIB", 1 << 20)


@pytest.mark.usefixtures("fake_builder")
def test_an_image_is_built_once_and_then_cached() -> None:
    messages: list[str] = []
    first = image.ensure(messages.append)
    assert first.size_gib == 2
    assert first.sha512 == hashlib.sha512(first.path.read_bytes()).hexdigest()
    assert any("building" in line for line in messages)
    messages.clear()
    assert image.ensure(messages.append) == first
    assert messages == []
    assert image.docker_cli().read_text() == "docker"


@pytest.mark.usefixtures("fake_builder")
def test_concurrent_callers_build_the_image_once(monkeypatch: pytest.MonkeyPatch) -> None:
    builds = []
    monkeypatch.setattr(build, "build", lambda *a: (builds.append(1), fake_build(*a)))
    threads = [threading.Thread(target=image.ensure, args=(lambda line: None,)) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert builds == [1]


@pytest.mark.usefixtures("fake_builder")
def test_a_build_removes_the_leftovers_of_a_killed_build(home: Path) -> None:
    stale = cache.cache_root() / "building-x" / "root"
    stale.mkdir(parents=True)
    image.ensure(lambda line: None)
    assert not stale.parent.exists()


@pytest.mark.usefixtures("fake_builder")
def test_long_unused_images_are_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    def ensure(package: str) -> Path:
        monkeypatch.setattr(recipe, "PACKAGES", (package,))
        return image.ensure(lambda line: None).path

    old, recent = ensure("old"), ensure("recent")
    long_ago = time.time() - cache.UNUSED_FOR - 60
    os.utime(old, (long_ago, long_ago))
    new = ensure("new")
    assert [path.exists() for path in (old, recent, new)] == [False, True, True]
    os.utime(recent, (long_ago, long_ago))
    ensure("recent")
    ensure("another")
    assert recent.exists(), "it was used again meanwhile"


def test_a_failed_build_leaves_no_image(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*arguments: object) -> None:
        raise build.BuildError("no mirror")

    monkeypatch.setattr(build, "build", fail)
    with pytest.raises(image.ImageError, match="no mirror"):
        image.ensure(lambda line: None)
    with golden.raises(image.ImageError, volatile=r"\b[0-9a-f]{16}\b"):
        image.docker_cli()
    assert [path.name for path in cache.cache_root().iterdir()] == ["lock"]


def test_building_needs_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache.os, "geteuid", lambda: 1000)
    with golden.raises(image.ImageError, "sudo"):
        image.ensure(lambda line: None)


def test_the_fingerprint_changes_with_the_recipe(monkeypatch: pytest.MonkeyPatch) -> None:
    before = recipe.fingerprint()
    assert before == recipe.fingerprint()
    monkeypatch.setattr(recipe, "PACKAGES", (*recipe.PACKAGES, "vim"))
    assert recipe.fingerprint() != before


@pytest.mark.usefixtures("fake_builder")
def test_the_engine_is_compiled_only_on_request(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def compile_(self: object, target: Path, report: object) -> None:
        (target / "dockerd").write_text("compiled")

    def engine_of_new_image() -> str:
        dockerd = tmp_path / "root/usr/sbin/dockerd"
        dockerd.parent.mkdir(parents=True, exist_ok=True)
        dockerd.write_text("debian")
        build.put_engine(tmp_path / "root")
        return dockerd.read_text()

    monkeypatch.setattr(docker_engine.DockerEngine, "build", compile_)
    monkeypatch.setattr(docker_engine.DockerEngine, "check", lambda self, directory: None)
    first = image.ensure(lambda line: None)
    assert engine_of_new_image() == "debian"

    docker_engine.ensure(lambda line: None)
    assert image.ensure(lambda line: None).path != first.path
    assert engine_of_new_image() == "compiled"

    monkeypatch.setenv(docker_engine.VARIABLE, "debian")
    assert image.ensure(lambda line: None).path == first.path
    assert engine_of_new_image() == "debian"


def test_a_failure_names_the_cause_first() -> None:
    output = [
        "Get:1 ...",
        "E: Failed to fetch http://deb.example/InRelease  Temporary failure resolving",
        "E: x failed",
    ]
    first = build._failure("mmdebstrap", 25, output).splitlines()[0]
    assert "Failed to fetch http://deb.example/InRelease" in first
    golden.check(first, "Debian")
    golden.check(build._failure("mke2fs", 3, ["boom"]).splitlines()[0], "3")


def test_missing_packages_are_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prerequisites, "PACKAGES", {"coreutils": "cat", "zebra": "no-such-program", "ant": "/no/file"})
    assert prerequisites.missing() == ["ant", "zebra"]


def test_missing_packages_are_reported_on_other_distributions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    release = tmp_path / "os-release"
    release.write_text('ID="fedora"\n')
    monkeypatch.setattr(prerequisites, "OS_RELEASE", release)
    monkeypatch.setattr(prerequisites, "PACKAGES", {"zebra": "no-such-program"})
    with golden.raises(prerequisites.PrerequisiteError, "no-such-program", "zebra"):
        prerequisites.install(lambda line: None)


@pytest.mark.parametrize(
    "text", ["ID=debian\n", "ID=ubuntu\nID_LIKE=debian\n", 'ID=linuxmint\nID_LIKE="ubuntu debian"\n']
)
def test_debian_and_its_derivatives_are_detected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    (tmp_path / "os-release").write_text(text)
    monkeypatch.setattr(prerequisites, "OS_RELEASE", tmp_path / "os-release")
    assert prerequisites._is_debian()


def test_nothing_is_installed_if_no_package_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prerequisites, "PACKAGES", {"coreutils": "cat"})
    monkeypatch.setattr(prerequisites, "_run", lambda *a, **k: pytest.fail("ran something"))
    prerequisites.install(lambda line: None)
