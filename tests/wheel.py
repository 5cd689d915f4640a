"""Build the package's wheel and install it into a folder."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[1]
PACKAGE = ROOT / "src" / "proxmox_swarm"
FOLDERS = sorted(path.parent for path in PACKAGE.glob("*/__init__.py"))


def run(*argv: str, **environment: str) -> str:
    """Run Python outside the checkout and return its output."""
    done = subprocess.run(
        [sys.executable, *argv],
        cwd="/",
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def copy_checkout(copy: Path, *, links: bool) -> Path:
    """Copy the checkout without its tests. Without ``links``, do so as git does with ``core.symlinks=false``."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests"]
    for name in filter(None, subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")):
        source, target = ROOT / name, copy / name
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_symlink() and not links:
            target.write_text(str(source.readlink()))
        elif source.exists():
            shutil.copy(source, target, follow_symlinks=False)
    return copy


def build(folder: Path) -> Path:
    """Build the wheel in ``folder``, from a copy of the checkout without symbolic links."""
    copy = copy_checkout(folder / "checkout", links=False)
    options = ["--no-deps", "--no-build-isolation", "--no-index", "--disable-pip-version-check", "--quiet"]
    run("-m", "pip", "wheel", *options, "--wheel-dir", str(folder), str(copy))
    (wheel,) = folder.glob("*.whl")
    return wheel


def install(wheel: Path, folder: Path) -> Path:
    """Install the wheel into ``folder``, without its dependencies."""
    options = ["--no-deps", "--no-index", "--no-compile", "--disable-pip-version-check", "--quiet"]
    run("-m", "pip", "install", *options, "--target", str(folder), str(wheel))
    return folder
