"""Check the virtual environment in which Pulumi runs the program and its providers. Pulumi.yaml configures its path.

Until ``pulumi install`` creates that environment, its folder forwards to the command's environment. It cannot be a link:
``python -m venv`` refuses one, and pip would change the command's packages through it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import sys
import tempfile
from importlib import metadata
from pathlib import Path
from urllib.parse import unquote, urlsplit

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import top_level

PACKAGE = "proxmox-swarm"
#: The link to the command's environment in a forwarding folder. forwarding_python.sh reads it.
_COMMAND = "command"


def require_virtualenv(project: Path) -> None:
    """Make sure that Pulumi runs the same proxmox-swarm as this command. Raises CommandError.

    A missing environment of pip forwards to this command's. Pulumi would otherwise run pip during a preview.
    """
    installer, name = _configured(project)
    folder = project / (name or ".venv")
    match installer:
        case "pip" if name:
            with contextlib.suppress(OSError):  # the project is read-only, or another command was faster; checked below
                forward_if_missing(folder)
        case "uv" if folder.exists():
            pass
        case _:  # uv has yet to create the environment, Poetry chooses its place, or Pulumi uses the Python on PATH
            return
    environment = _target(folder)
    if environment.resolve() == Path(sys.prefix).resolve():
        return
    site_packages = [str(path) for path in environment.glob("lib/python*/site-packages")]
    installed = next(iter(metadata.distributions(name=PACKAGE, path=site_packages)), None)
    if installed is None or not (environment / "bin" / "python").exists():
        raise CommandError(
            f"Pulumi runs the program in {folder}, which has no working {PACKAGE}. "
            "Run `pulumi install`, or delete that folder, and run this command again"
        )
    if _origin(installed) != _origin(metadata.distribution(PACKAGE)):
        raise CommandError(
            f"Pulumi runs the program in {folder}, whose {PACKAGE} differs from this command's in {sys.prefix}. "
            f"Run `{folder / 'bin' / PACKAGE}` instead"
        )


def forward_if_missing(folder: Path) -> None:
    """Create a folder that forwards to this command's environment, unless an environment is there. Raises OSError."""
    if _target(folder).exists() or sys.prefix == sys.base_prefix:
        return
    if folder.is_symlink():
        folder.unlink()
    elif folder.exists():  # it forwards to an environment that was removed
        shutil.rmtree(folder)
    own = Path(sys.prefix).resolve()
    with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".venv-") as scratch:
        draft = Path(scratch, "draft")
        (draft / "bin").mkdir(parents=True)
        (draft / _COMMAND).symlink_to(own)
        shutil.copyfile(Path(__file__).with_name("forwarding_python.sh"), draft / "bin" / "python")
        (draft / "bin" / "python").chmod(0o755)
        # Copies, because an installer would write through links. Each file names the command's environment.
        for pattern in (PACKAGE, "lab", "activate*"):
            for file in (own / "bin").glob(pattern):
                shutil.copy(file, draft / "bin")
        if os.geteuid() == 0:  # after sudo, the user must still be able to run `pulumi install`
            owner = folder.parent.stat()
            for path in (*(draft / "bin").iterdir(), *draft.iterdir(), draft):
                with contextlib.suppress(OSError):
                    os.lchown(path, owner.st_uid, owner.st_gid)
        draft.rename(folder)


def _target(folder: Path) -> Path:
    """Return the environment that a folder forwards to, or else the folder."""
    forwards = (folder / _COMMAND).is_symlink() and not (folder / "pyvenv.cfg").exists()
    return folder / _COMMAND if forwards else folder


def _configured(project: Path) -> tuple[str, str | None]:
    """Return the project's ``toolchain`` and ``virtualenv``. Like Pulumi, take a missing toolchain from the lock file."""
    file = project / "Pulumi.yaml"
    runtime = top_level(file).get("runtime") if file.exists() else None
    options = (runtime.get("options") or {}) if isinstance(runtime, dict) else {}
    locked = (name for name in ("uv", "poetry") if (project / f"{name}.lock").exists())
    return options.get("toolchain") or next(locked, "pip"), options.get("virtualenv")


def _origin(package: metadata.Distribution) -> tuple[str, object]:
    """Return a package's version and its source commit, path or URL. All commits between two releases share one version."""
    source = json.loads(package.read_text("direct_url.json") or "{}")
    url = urlsplit(source.get("url", ""))._replace(fragment="")  # pip and uv spell the same source differently
    place = Path(unquote(url.path)).resolve() if url.scheme == "file" else url
    return package.version, source.get("vcs_info", {}).get("commit_id") or place
