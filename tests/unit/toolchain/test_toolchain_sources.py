"""Each tool comes from the first source that works, in the order installed, downloaded, built."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.toolchain import download, gobuild, store, versions
from proxmox_swarm.toolchain.docker_cli import DockerCli
from proxmox_swarm.toolchain.docker_engine import DockerEngine
from proxmox_swarm.toolchain.errors import SourceFailed, ToolchainError
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.proxmoxve_plugin import ProxmoxvePlugin
from proxmox_swarm.toolchain.pulumi_cli import PROGRAMS, SCRIPTS, PulumiCli
from proxmox_swarm.toolchain.tool import Tool
from tests import golden

MakeProgram = Callable[..., Path]

CLI, PLUGIN, DOCKER = PulumiCli(), ProxmoxvePlugin(), DockerCli()
VERSION_SCRIPTS = {
    "pulumi": f"echo v{CLI.version}",
    "pulumi-resource-proxmoxve": f"echo {PLUGIN.version}",
    "docker": f"echo Docker version {DOCKER.version}, build unknown-commit",
}
MAJOR, MINOR, PATCH = versions.parse(CLI.version)

Report = Callable[[str], None]

#: Pinned versions stay out of the golden file.
VERSION = r"\d+\.\d+\.\d+"


def quiet(line: str) -> None:
    del line


@pytest.fixture
def install(program: MakeProgram) -> Callable[[Path, str], Path]:
    """Install a fake CLI that prints the given version into a directory."""

    def install_cli(directory: Path, version: str) -> Path:
        for name in PROGRAMS:
            program(directory / name, f"echo {version}")
        return directory

    return install_cli


Install = Callable[[Path, str], Path]


@pytest.fixture
def sources(monkeypatch: pytest.MonkeyPatch, program: MakeProgram, tmp_path: Path) -> list[str]:
    """Fake downloads and builds, which need neither network nor Go. Returns the log of both, in order."""
    log: list[str] = []

    def fetch(release: download.Release, programs: list[str], target: Path, report: Report) -> None:
        log.append(f"downloaded {release.file_name}")
        for name in programs:
            program(target / name, VERSION_SCRIPTS.get(name, "exit 0"))

    def build(go_program: GoProgram, target: Path, report: Report) -> None:
        log.append(f"built {go_program.name}")
        program(target / go_program.name, VERSION_SCRIPTS.get(go_program.name, "exit 0"))

    sdk = tmp_path / "sdk"
    for path in SCRIPTS.values():
        program(sdk / path)
    monkeypatch.setattr(download, "fetch", fetch)
    monkeypatch.setattr(download.platform, "machine", lambda: "x86_64")
    monkeypatch.setattr(gobuild, "build", build)
    monkeypatch.setattr(gobuild, "module_directory", lambda go_program, module: sdk)
    return log


def no_network(*arguments: object) -> None:
    raise SourceFailed("https://example.invalid: Name or service not known")


def no_go(*arguments: object) -> None:
    raise SourceFailed("Go is not installed")


# An installed CLI


@pytest.mark.parametrize("version", [f"v{CLI.version}", f"v{MAJOR}.{MINOR}.{PATCH + 1}", f"v{MAJOR}.{MINOR + 9}.0"])
def test_an_installed_cli_that_is_not_older_is_used(first_on_path: Path, install: Install, version: str) -> None:
    install(first_on_path, version)
    assert CLI.installed() == first_on_path


@pytest.mark.parametrize("version", [f"v{MAJOR}.{MINOR - 1}.9", f"v{MAJOR + 1}.0.0", "v2.30.0"])
def test_an_older_cli_or_another_major_version_is_rejected(first_on_path: Path, install: Install, version: str) -> None:
    install(first_on_path, version)
    with golden.raises(SourceFailed, version, f"v{CLI.version}", f"{MAJOR}.x", volatile=VERSION):
        CLI.installed()


def test_an_installed_cli_without_the_python_language_host_is_rejected(first_on_path: Path, install: Install) -> None:
    (install(first_on_path, f"v{CLI.version}") / "pulumi-language-python").unlink()
    with golden.raises(SourceFailed, f"{first_on_path}", "pulumi-language-python"):
        CLI.installed()


def test_an_installed_cli_with_invalid_version_output_is_rejected(first_on_path: Path, install: Install) -> None:
    install(first_on_path, "help yourself")
    with golden.raises(SourceFailed, "help yourself"):
        CLI.installed()


def test_a_cli_from_the_official_installer_is_found(empty_machine: Path, install: Install) -> None:
    directory = install(empty_machine / ".pulumi/bin", f"v{CLI.version}")
    assert CLI.installed() == directory


def test_the_store_on_path_does_not_count_as_installed(install: Install, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{install(store.root() / 'pulumi-old', f'v{CLI.version}')}:/usr/bin:/bin")
    with golden.raises(SourceFailed, "pulumi", "PATH", "~/.pulumi/bin"):
        CLI.installed()


# An installed plugin


def test_the_plugin_in_pulumi_home_is_used(
    empty_machine: Path, program: MakeProgram, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    program(empty_machine / ".pulumi/plugins" / PLUGIN.program)
    assert PLUGIN.installed() == empty_machine / ".pulumi/plugins"
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path / "other"))
    with golden.raises(
        SourceFailed, f"{tmp_path}/other/plugins/resource-proxmoxve-v{PLUGIN.version}/", volatile=VERSION
    ):
        PLUGIN.installed()


def test_another_plugin_version_is_rejected(empty_machine: Path, program: MakeProgram) -> None:
    program(empty_machine / ".pulumi/plugins/resource-proxmoxve-v99.0.0" / PLUGIN.program.name)
    with golden.raises(SourceFailed, volatile=VERSION):
        PLUGIN.installed()


def test_a_partially_downloaded_plugin_is_rejected(empty_machine: Path, program: MakeProgram) -> None:
    plugins = empty_machine / ".pulumi/plugins"
    program(plugins / PLUGIN.program)
    (plugins / f"resource-proxmoxve-v{PLUGIN.version}.partial").touch()
    with golden.raises(SourceFailed, volatile=VERSION):
        PLUGIN.installed()


def test_a_plugin_link_into_the_store_does_not_count_as_installed(empty_machine: Path, sources: list[str]) -> None:
    tools = toolchain.ensure(quiet)
    tools.link_plugins(empty_machine / ".pulumi")
    with golden.raises(SourceFailed, volatile=VERSION):
        PLUGIN.installed()


# The order of the sources


def test_installed_tools_are_neither_downloaded_nor_built(
    first_on_path: Path,
    empty_machine: Path,
    install: Install,
    program: MakeProgram,
    compiled: MakeProgram,
    sources: list[str],
) -> None:
    install(first_on_path, f"v{CLI.version}")
    docker = compiled(first_on_path / "docker", "Docker version 28.2.2, build e6534b4")
    program(empty_machine / ".pulumi/plugins" / PLUGIN.program)
    tools = toolchain.ensure(quiet)
    assert tools == toolchain.Toolchain(first_on_path, empty_machine / ".pulumi/plugins", docker)
    assert sources == []
    assert not store.root().exists()


def test_the_plugin_is_downloaded_only_when_requested(sources: list[str]) -> None:
    tools = toolchain.ensure(quiet, plugin=False)
    assert tools.pulumi_home_plugins is None and not [source for source in sources if "proxmoxve" in source]
    assert (toolchain.locate(plugin=False), toolchain.locate()) == (tools, None)
    assert (toolchain.ensure(quiet).pulumi_home_plugins / PLUGIN.program).is_file()


def test_a_download_is_preferred_over_a_build(sources: list[str]) -> None:
    lines: list[str] = []
    tools = toolchain.ensure(lines.append)
    golden.check(
        sources,
        f"pulumi-v{CLI.version}-linux-x64.tar.gz",
        f"pulumi-resource-proxmoxve-v{PLUGIN.version}-linux-amd64.tar.gz",
        f"docker-{DOCKER.version}.tgz",
        volatile=VERSION,
    )
    assert {path.name for path in tools.bin.iterdir()} == set(PROGRAMS)
    assert (tools.pulumi_home_plugins / PLUGIN.program).is_file()
    assert tools.docker.is_file()
    golden.check(
        lines, f"pulumi {CLI.version}", f"resource-proxmoxve {PLUGIN.version}", DOCKER.version, volatile=VERSION
    )


def test_a_failed_download_falls_back_to_a_build(sources: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(download, "fetch", no_network)
    lines: list[str] = []
    tools = toolchain.ensure(lines.append)
    assert sources == [
        "built pulumi",
        "built pulumi-language-python",
        "built pulumi-resource-proxmoxve",
        "built docker",
    ]
    assert {path.name for path in tools.bin.iterdir()} == {*PROGRAMS, "pulumi-language-python-bin"}
    golden.check(lines[:3], f"pulumi {CLI.version}", "https://example.invalid", volatile=VERSION)


@pytest.mark.parametrize(
    ("runtime", "virtualenv"),
    [
        ("\n  options:\n    # virtualenv: old\n    virtualenv: .venv  # ours", ".venv"),
        ("{name: python, options: {virtualenv: /a b/env}}", "/a b/env"),
        ('{"options": {"virtualenv": "$(exit)", "toolchain": "pip"}}', "$(exit)"),
        ("python", ""),
    ],
)
def test_the_built_language_host_gets_the_project_s_virtualenv(
    runtime: str, virtualenv: str, sources: list[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(download, "fetch", no_network)
    monkeypatch.setitem(VERSION_SCRIPTS, "pulumi-language-python", 'printf "%s\\n" "$@"')
    (tmp_path / "Pulumi.yaml").write_text(f"name: a\nruntime: {runtime}\n")
    host = toolchain.ensure(quiet).bin / "pulumi-language-python"
    arguments = subprocess.check_output([host, "engine"], cwd=tmp_path / "home", text=True).splitlines()
    assert arguments == [f"-root={tmp_path}", f"-virtualenv={virtualenv}", "engine"]
    monkeypatch.setenv("PULUMI_PYTHON_CMD", "/opt/python")
    assert subprocess.check_output([host, "engine"], cwd=tmp_path, text=True) == "engine\n"


def test_a_download_that_does_not_run_is_not_used(sources: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(VERSION_SCRIPTS, "pulumi", "exit 126")
    with golden.raises(ToolchainError, "pulumi", "126", volatile=VERSION):
        toolchain.ensure(quiet)
    assert toolchain.locate() is None
    assert [path.name for path in store.root().iterdir()] == ["lock"]


def test_every_source_tried_is_in_the_error(sources: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(download, "fetch", no_network)
    monkeypatch.setattr(gobuild, "build", no_go)
    with pytest.raises(ToolchainError) as caught:
        toolchain.ensure(quiet)
    first, *rest = str(caught.value).splitlines()
    golden.check(first, f"pulumi {CLI.version}", volatile=VERSION)
    golden.check(rest, "~/.pulumi/bin", "https://example.invalid", volatile=VERSION)


# The store


def test_a_second_run_reuses_the_stored_tools(sources: list[str]) -> None:
    assert toolchain.locate() is None
    first = toolchain.ensure(quiet)
    sources.clear()
    lines: list[str] = []
    assert toolchain.ensure(lines.append) == toolchain.locate() == first
    assert (sources, lines) == ([], [])


def test_only_the_missing_tool_is_downloaded(sources: list[str]) -> None:
    tools = toolchain.ensure(quiet)
    shutil.rmtree(tools.pulumi_home_plugins)
    sources.clear()
    assert toolchain.ensure(quiet) == tools
    golden.check(sources, f"pulumi-resource-proxmoxve-v{PLUGIN.version}-linux-amd64.tar.gz", volatile=VERSION)


def test_changed_build_inputs_change_the_store_entry_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    copy = tmp_path / "toolchain"
    shutil.copytree(versions.FOLDER / "modules", copy / "modules")
    before = CLI.entry_name(), PLUGIN.entry_name()
    monkeypatch.setattr(versions, "FOLDER", copy)
    assert (CLI.entry_name(), PLUGIN.entry_name()) == before
    with (copy / "modules/proxmoxve/main.go").open("a") as file:
        file.write("// changed\n")
    assert CLI.entry_name() == before[0]
    assert PLUGIN.entry_name() != before[1]


def test_ci_does_not_use_the_newer_cli_of_its_runner(
    first_on_path: Path, install: Install, sources: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CI", "true")
    install(first_on_path, f"v{MAJOR}.{MINOR + 1}.0")
    assert toolchain.ensure(quiet).bin.is_relative_to(store.root())
    install(first_on_path, f"v{CLI.version}")
    assert toolchain.ensure(quiet).bin == first_on_path


def test_a_build_is_replaced_by_the_official_release_on_request(sources: list[str]) -> None:
    with pytest.MonkeyPatch.context() as offline:
        offline.setattr(download, "fetch", no_network)
        built = toolchain.ensure(quiet)
        with pytest.raises(ToolchainError):
            toolchain.ensure(quiet, official=True)
    assert toolchain.ensure(quiet) == built
    official = toolchain.ensure(quiet, official=True)
    assert official.bin != built.bin and official.pulumi_home_plugins != built.pulumi_home_plugins
    assert toolchain.locate() == official
    assert (built.bin / "pulumi").exists(), "a run may still be using it"


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
@pytest.mark.parametrize("tool", [DOCKER, DockerEngine()], ids=["cli", "engine"])
def test_the_docker_archives_have_pinned_checksums(tool: Tool, machine: str, monkeypatch: pytest.MonkeyPatch) -> None:
    releases: list[download.Release] = []
    monkeypatch.setattr(download.platform, "machine", lambda: machine)
    monkeypatch.setattr(download, "fetch", lambda release, *_: releases.append(release))
    tool.download(Path(), quiet)
    assert len(bytes.fromhex(releases[0].sha256)) == 32


@pytest.mark.parametrize(
    ("system", "machine", "parts"),
    [
        ("Linux", "x86_64", ["-linux-x64.", "-linux-amd64.", "/linux/static/stable/x86_64/"]),
        ("Linux", "aarch64", ["-linux-arm64.", "-linux-arm64.", "/linux/static/stable/aarch64/"]),
        ("Darwin", "x86_64", ["-darwin-x64.", "-darwin-amd64.", "/mac/static/stable/x86_64/"]),
        ("Darwin", "arm64", ["-darwin-arm64.", "-darwin-arm64.", "/mac/static/stable/aarch64/"]),
    ],
)
def test_downloads_match_the_operating_system_and_architecture(system, machine, parts, tmp_path, monkeypatch) -> None:
    releases: list[download.Release] = []
    monkeypatch.setattr(download.platform, "system", lambda: system)
    monkeypatch.setattr(download.platform, "machine", lambda: machine)
    monkeypatch.setattr(download, "fetch", lambda release, *_: releases.append(release))
    for tool in (CLI, ProxmoxvePlugin(), DOCKER):
        tool.download(tmp_path, quiet)
    for release, part in zip(releases, parts, strict=True):
        assert part in release.archive
        assert release.checksums or len(bytes.fromhex(release.sha256)) == 32
