"""The wheel contains every file that the packages need, so it works without a checkout."""

from __future__ import annotations

import os
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from tests.wheel import FOLDERS, PACKAGE, ROOT, build, install, run

SHIPPED = ("docs", "stacks")


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install(wheel, tmp_path_factory.mktemp("installed"))


def files(folder: Path) -> set[str]:
    """The package's files below a folder, without bytecode caches and git files."""
    found = (path.relative_to(folder) for path in folder.rglob("*") if path.is_file())
    return {str(path) for path in found if not any(part.startswith((".", "__pycache__")) for part in path.parts)}


@pytest.mark.parametrize("folder", FOLDERS, ids=lambda path: path.name)
def test_every_file_of_a_package_is_in_the_wheel(wheel: Path, folder: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    prefix = f"proxmox_swarm/{folder.name}/"
    assert {name.removeprefix(prefix) for name in names if name.startswith(prefix)} == files(folder.resolve())


@pytest.mark.parametrize("folder", SHIPPED)
def test_the_manual_and_the_stacks_are_in_the_wheel(installed: Path, folder: str) -> None:
    def content(top: Path) -> dict[Path, bytes]:
        found = (path for path in top.rglob("*") if path.is_file() and "__pycache__" not in path.parts)
        return {path.relative_to(top): path.read_bytes() for path in found}

    code = f"from proxmox_swarm.common import shipped; print(shipped.folder('{folder}'))"
    shipped = Path(run("-c", code, PYTHONPATH=str(installed)))
    assert shipped.is_relative_to(installed)
    assert content(shipped) == content(ROOT / folder)


def test_nothing_else_is_in_the_wheel(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    own = [name for name in names if ".dist-info/" not in name]
    folders = tuple(f"proxmox_swarm/{folder.name}/" for folder in FOLDERS)
    folders += tuple(f"proxmox_swarm/shipped_{name}/" for name in SHIPPED)
    assert {name for name in own if not name.startswith(folders)} == {
        f"proxmox_swarm/{file.name}" for file in PACKAGE.iterdir() if file.is_file()
    }


def test_the_program_works_from_the_wheel_alone(installed: Path) -> None:
    code = "import proxmox_swarm.components.swarm_cluster as module; print(module.__file__)"
    assert run("-c", code, PYTHONPATH=str(installed)).startswith(str(installed))


@pytest.mark.parametrize("module", ["proxmox_swarm.cli.main", "proxmox_swarm.lab.cli"])
def test_the_commands_work_from_the_wheel_alone(installed: Path, module: str) -> None:
    code = f"import runpy, sys; sys.argv = ['x', '--help']; runpy.run_module('{module}', run_name='__main__')"
    assert "Usage:" in run("-c", code, PYTHONPATH=str(installed))


def test_the_lab_image_has_the_same_fingerprint_from_the_wheel(installed: Path) -> None:
    """The fingerprint covers all inputs of the image, including their executable bits."""
    code = "from proxmox_swarm.lab.image.recipe import fingerprint as f; print(f())"
    assert run("-c", code, PYTHONPATH=str(installed)) == run("-c", code, PYTHONPATH=str(ROOT / "src"))


def test_the_go_modules_of_the_toolchain_are_in_the_wheel(installed: Path) -> None:
    code = (
        "from pathlib import Path; from proxmox_swarm import toolchain; "
        "print(*Path(toolchain.__file__).parent.glob('modules/*/go.mod'))"
    )
    found = run("-c", code, PYTHONPATH=str(installed)).split()
    assert len(found) == len(list((PACKAGE / "toolchain" / "modules").glob("*/go.mod"))) > 0
    assert all(path.startswith(str(installed)) for path in found)


def test_new_and_preview_work_from_the_wheel(installed: Path, tmp_path: Path) -> None:
    environment = {
        "PATH": "/usr/bin:/bin",
        "HOME": str(tmp_path),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
        "PYTHONPATH": str(installed),
    }

    def command(folder: Path, *words: str) -> str:
        argv = [installed / "bin" / "proxmox-swarm", *words]
        done = subprocess.run(
            argv, cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    project = tmp_path / "project"
    command(tmp_path, "new", "project")
    shutil.copy(ROOT / "Pulumi.prod.yaml", project)
    shutil.copytree(ROOT / "stacks", project / "stacks", dirs_exist_ok=True)
    with (project / "__main__.py").open("a") as program:  # the checkout is installed too
        program.write("import proxmox_swarm.components as used, pulumi\npulumi.export('used', used.__file__)\n")
    shutil.rmtree(project / "stacks" / "mirror")
    command(project, "stacks", "add", "mirror", "--env", "MIRROR_NODE=docker-app-1", "--stack", "prod")
    assert "mirror" in command(project, "docs", "shipped-stacks#mirror")
    output = command(project, "preview", "--stack", "prod")
    assert "VmLegacy" in output and "mirror_mirror" in output
    assert str(installed / "proxmox_swarm" / "components") in output
