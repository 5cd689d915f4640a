"""`pulumi install` in a clone and in a project from `new`. Needs PyPI, and micromamba for Pulumi's official programs."""

import shutil
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.toolchain import versions
from tests import wheel
from tests.contract.installing import add_production_stack, offline, run, shell

pytestmark = pytest.mark.slow

#: A resource of the package that needs no node.
PROGRAM = """
import sys, pulumi
from proxmox_swarm.providers.workloads.generated import Generated

Generated("password", length=8, number=1)
pulumi.export("prefix", sys.prefix)
"""


def from_conda_forge(prefix: Path, *packages: str) -> Path:
    run("micromamba", "create", "-qy", "--override-channels", "--channel", "conda-forge", "--prefix", prefix, *packages)
    return prefix / "bin"


@pytest.fixture(scope="module")
def conda(tmp_path_factory) -> Path:
    """The official CLI and Python language host 3.125.0."""
    packages = ("pulumi-core=3.125.0", "pulumi-sdk-python=3.125.0")
    return from_conda_forge(tmp_path_factory.mktemp("conda") / "pulumi", "--no-deps", *packages)


@pytest.fixture(scope="module")
def official(conda, tmp_path_factory) -> Path:
    """A supported CLI with the official language host."""
    folder = tmp_path_factory.mktemp("official")
    shutil.copytree(toolchain.ensure(print).bin, folder, dirs_exist_ok=True)
    for name in ("pulumi-language-python", "pulumi-language-python-exec"):
        shutil.copy(conda / name, folder)
    return folder


@pytest.fixture(scope="module")
def command(tmp_path_factory) -> Path:
    """The proxmox-swarm command, in an environment of its own."""
    folder = tmp_path_factory.mktemp("command")
    run(sys.executable, "-m", "venv", folder / "env")
    run(folder / "env/bin/pip", "install", "--quiet", "--no-compile", wheel.build(folder))
    return folder / "env/bin/proxmox-swarm"


@pytest.fixture
def project(command, tmp_path) -> Path:
    run(command, "new", tmp_path / "project")
    add_production_stack(tmp_path / "project")
    return tmp_path / "project"


def files_of(command: Path) -> dict[Path, int]:
    found = (path for path in command.parents[1].rglob("*") if not path.is_dir() and path.suffix != ".pyc")
    return {path: path.lstat().st_mtime_ns for path in found}


def preview_offline(command: Path | str, project: Path, env: dict[str, str]) -> None:
    without_login = {name: value for name, value in env.items() if not name.startswith("PULUMI_")}
    assert "docker-app-1" in run(*offline(command, "preview", "--stack", "prod"), cwd=project, env=without_login)


def use_plain_pulumi(project: Path, env: dict[str, str]) -> None:
    """Preview the production stack, and take a small program through the other commands."""
    options = {"cwd": project, "env": env}
    run("pulumi", "stack", "init", "prod", **options)
    preview = run(*offline("pulumi", "preview"), **options)
    assert "VmLegacy docker-app-1" in preview and "Service edge_gateway" in preview
    program = (project / "__main__.py").read_text()
    (project / "__main__.py").write_text(PROGRAM)
    run("pulumi", "up", "--yes", "--skip-preview", **options)
    assert run("pulumi", "stack", "output", "prefix", **options) == f"{project / '.venv'}\n"
    run("pulumi", "refresh", "--yes", "--skip-preview", "--expect-no-changes", **options)
    assert "2 deleted" in run("pulumi", "destroy", "--yes", "--skip-preview", **options)
    (project / "__main__.py").write_text(program)


@pytest.mark.parametrize("host", ["official", "from the toolchain"])
def test_a_new_project_works_before_and_after_pulumi_install(host, official, command, project, tmp_path):
    env = shell(tmp_path, official if host == "official" else toolchain.ensure(print).bin)
    preview_offline(".venv/bin/proxmox-swarm", project, env)

    before, names = files_of(command), {*project.iterdir()}
    run("pulumi", "install", cwd=project, env=env)
    assert (files_of(command), {*project.iterdir()}) == (before, names)
    preview_offline(command, project, env)
    use_plain_pulumi(project, env)


def test_the_link_of_an_earlier_release_is_not_installed_through(official, command, project, tmp_path):
    shutil.rmtree(project / ".venv")
    (project / ".venv").symlink_to(command.parents[1])
    before = files_of(command)
    for programs in (official, toolchain.ensure(print).bin):
        run("pulumi", "install", cwd=project, env=shell(tmp_path, programs), fails=True)
    run("sh", "-c", "rm .venv && pulumi install", cwd=project, env=shell(tmp_path, official))  # docs/upgrade.md
    assert files_of(command) == before
    preview_offline(command, project, shell(tmp_path))


def test_an_old_cli_is_refused_with_the_version_that_is_needed(conda, project, tmp_path):
    options = {"cwd": project, "env": shell(tmp_path, conda)}
    run("pulumi", "stack", "init", "prod", **options)
    output = run(*offline("pulumi", "up", "--yes", "--skip-preview"), fails=True, **options)
    assert f"CLI {versions.pinned().pulumi} or newer" in output and "Traceback" not in output
    assert "swarm:" not in run("pulumi", "stack", "export", **options).replace("::swarm::", "")


def test_the_commands_of_the_readme_preview_the_example(official, tmp_path):
    example = wheel.copy_checkout(tmp_path / "clone", links=True) / "examples" / "cluster"
    options = {"cwd": example, "env": shell(tmp_path, official)}
    (tmp_path / ".ssh").mkdir()
    run("ssh-keygen", "-qt", "ed25519", "-N", "", "-f", tmp_path / ".ssh" / "id_ed25519")
    *before, preview, _up = (
        (wheel.ROOT / "README.md").read_text().split("cd examples/cluster\n")[1].split("```")[0].splitlines()
    )
    run("sh", "-ec", "\n".join(before), **options)
    assert "Service hello_web" in run(*offline("sh", "-c", preview), **options)


def test_make_and_pulumi_install_share_the_environment_of_a_clone(official, tmp_path):
    clone = wheel.copy_checkout(tmp_path / "clone", links=True)
    options = {"cwd": clone, "env": shell(tmp_path, official)}
    (tmp_path / "own.py").write_text("from proxmox_swarm.components.stack import StackArgs\n\nStackArgs(nodez=1)\n")

    def check_types() -> None:
        mypy = (sys.executable, "-m", "mypy", "--python-executable", clone / ".venv/bin/python", "own.py")
        output = run(*mypy, cwd=tmp_path, fails=True)
        assert 'Unexpected keyword argument "nodez"' in output

    run("pulumi", "install", **options)
    assert f"pulumi=={versions.pinned().pulumi}\n" in run(".venv/bin/pip", "freeze", **options)
    check_types()
    use_plain_pulumi(clone, options["env"])

    run("make", "venv", **options)
    packages = run(".venv/bin/pip", "freeze", **options)
    # Another build of the system's Python, as from a version manager. Pulumi takes it, and make prefers the system's.
    version = run("/usr/bin/python3", "-c", "import sysconfig; print(sysconfig.get_python_version())").strip()
    other = from_conda_forge(tmp_path / "other", f"python={version}") / "python3"
    run("pulumi", "install", cwd=clone, env=options["env"] | {"PULUMI_PYTHON_CMD": str(other)})
    assert run(".venv/bin/pip", "freeze", **options) == packages
    assert run(".venv/bin/python", "-c", "import ssl; print(ssl.__file__)", **options).startswith("/usr/lib/")
    assert "docker-app-1" in run(*offline("make", "preview", "STACK=prod", "-o", ".venv/.ready"), **options)
    run("make", "venv", **options)
    check_types()
