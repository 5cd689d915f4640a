"""Files that must repeat a version match versions.toml."""

from __future__ import annotations

import importlib.metadata
import re
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import versions
from tests import golden

REPOSITORY = versions.FOLDER.parents[2]
PINS = versions.pinned()


def required(module: str) -> dict[str, str]:
    """The versions that modules/<module>/go.mod requires, by Go module."""
    text = (versions.FOLDER / "modules" / module / "go.mod").read_text()
    return dict(re.findall(r"^(?:require\s+|\t)(\S+) v(\S+)", text, re.MULTILINE))


@pytest.mark.parametrize(
    ("module", "dependency", "version"),
    [
        ("pulumi", "github.com/pulumi/pulumi/pkg/v3", PINS.pulumi),
        ("pulumi", "github.com/pulumi/pulumi/sdk/v3", PINS.pulumi),
        ("language-python", "github.com/pulumi/pulumi/sdk/v3", PINS.language_python),
        ("proxmoxve", "github.com/bpg/terraform-provider-proxmox", PINS.terraform_provider_proxmox),
        ("proxmoxve", "github.com/pulumi/pulumi-terraform-bridge/v3", PINS.terraform_bridge),
        ("docker-cli", "github.com/docker/cli", f"{PINS.docker_cli}+incompatible"),
        ("docker-engine", "github.com/moby/moby/v2", PINS.docker_engine_module),
    ],
)
def test_go_modules_match_the_pinned_versions(module: str, dependency: str, version: str) -> None:
    assert required(module)[dependency] == version


@pytest.mark.parametrize(("package", "version"), [("pulumi", PINS.pulumi), ("pulumi-proxmoxve", PINS.proxmoxve)])
def test_python_sdks_match_the_pinned_versions(package: str, version: str) -> None:
    requirements = dict(re.findall(r"^([\w-]+)==(\S+)", (REPOSITORY / "requirements/dev.in").read_text(), re.MULTILINE))
    assert requirements[package] == version
    assert importlib.metadata.version(package) == version


def test_pulumi_install_in_a_clone_gets_the_versions_of_the_lock_file() -> None:
    locked, constraints = (
        re.findall(r"^[\w.-]+==\S+", (REPOSITORY / "requirements" / name).read_text(), re.MULTILINE)
        for name in ("dev.txt", "constraints.txt")
    )
    assert constraints == locked != []


def test_the_package_pins_no_version() -> None:
    assert "==" not in (REPOSITORY / "requirements/run.in").read_text()


def test_projects_require_the_pinned_cli() -> None:
    assert f'\nrequiredPulumiVersion: ">={PINS.pulumi}"\n' in (REPOSITORY / "Pulumi.yaml").read_text()


def test_pinned_versions_are_not_repeated_in_the_package_source() -> None:
    sources = [path for path in Path(versions.FOLDER).rglob("*") if path.suffix in (".py", ".go")]
    assert len(sources) > 8
    assert [path.name for path in sources if PINS.pulumi in path.read_text() and path.name != "versions.py"] == []
    assert [path.name for path in sources if f"{PINS.proxmoxve}" in path.read_text()] == []
    assert [path.name for path in sources if PINS.docker_cli in path.read_text()] == []
    assert [path.name for path in sources if PINS.docker_engine in path.read_text()] == []


@pytest.mark.parametrize(
    ("text", "numbers"),
    [("v3.259.0", (3, 259, 0)), ("go version go1.26.8 linux/amd64", (1, 26, 8)), ("v3.260.0-alpha.1", (3, 260, 0))],
)
def test_versions_are_parsed_from_program_output(text: str, numbers: tuple[int, ...]) -> None:
    assert versions.parse(text) == numbers


def test_a_text_without_a_version_is_an_error() -> None:
    with golden.raises(ValueError, "dev"):
        versions.parse("dev")
