"""Build a raw ext4 image from Debian packages."""

import os
import shlex
import shutil
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path

from proxmox_swarm.common import atomic
from proxmox_swarm.lab.image import recipe
from proxmox_swarm.toolchain import docker_engine

IMAGE = "image.raw"
SHA512 = "image.raw.sha512"
DOCKER = "docker"
GIB = 1 << 30

# The build's mounts of /proc, /sys and /dev end with these namespaces, even if the build is killed, so deleting a
# partial tree cannot follow them. The build shares this machine's network, because it downloads from the mirror.
ISOLATED = (
    *("setpriv", "--pdeathsig", "KILL", "--"),
    *("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"),
)

BUILD_TIMEOUT = 1200.0  # seconds; the packages are about 150 MB to fetch


class BuildError(RuntimeError):
    """A build step failed. The message contains the end of the step's output."""


def build(root: Path, output: Path, step: Callable[[str], None]) -> None:
    """Install Debian at ``root``, then write image.raw and the Docker client to ``output``. Raises `BuildError`."""
    bootstrap(root, recipe.PACKAGES, [f'--customize-hook=sh {shlex.quote(str(recipe.CUSTOMIZE))} "$1"'], step)
    put_engine(root)
    shutil.copy2(root / "usr/bin/docker", output / DOCKER)
    write_image(root, output / IMAGE, step)


def put_engine(root: Path) -> None:
    """Replace Debian's engine with Docker's own engine, if that is cached."""
    engine = docker_engine.cached()
    for program in engine.iterdir() if engine else ():
        target = next(place for name in ("sbin", "bin") if (place := root / "usr" / name / program.name).exists())
        shutil.copyfile(program, target)


def bootstrap(root: Path, packages: Sequence[str], hooks: Sequence[str], step: Callable[[str], None]) -> None:
    """Install Debian packages into a new tree at ``root``. ``hooks`` are mmdebstrap options. Raises `BuildError`."""
    step(f"Debian {recipe.SUITE}, {len(packages)} packages from {recipe.MIRROR}")
    options = ["--mode=root", "--variant=minbase", "--include=" + ",".join(packages)]
    if proxy := _apt_proxy():
        settings = root.with_name("apt.conf")  # a file: a proxy's address may hold a password
        atomic.write(settings, "".join(f"{line};\n" for line in proxy))
        options.append(f"--aptopt={settings}")
    _run([*ISOLATED, "mmdebstrap", *options, *hooks, recipe.SUITE, str(root), *recipe.SOURCES], step)


def write_image(root: Path, image: Path, step: Callable[[str], None]) -> None:
    """Write the tree at ``root`` into a raw ext4 image. Raises `BuildError`."""
    step("writing the ext4 image")
    # Add a quarter for metadata and free space. The size is declared in whole GiB, and is at least 2.
    size = max(2, -(-int(_bytes_used(root) * 1.25) // GIB))
    # The image is read-only, so it needs no journal.
    options = ["-q", "-t", "ext4", "-O", "^has_journal", "-L", "rootfs", "-d", str(root)]
    _run(["mke2fs", *options, str(image), f"{size}G"], step)


def _apt_proxy() -> list[str]:
    """Return this machine's apt proxy settings. They are used for the build, and do not stay in the image."""
    lines = []
    for name in ("Acquire::http::Proxy", "Acquire::https::Proxy", "Acquire::http::Proxy-Auto-Detect"):
        value = subprocess.run(
            ["apt-config", "dump", "--format", "%v%n", name], capture_output=True, text=True, check=False, timeout=30
        ).stdout.strip()
        if value:
            lines.append(f'{name} "{value}"')
    return lines


def _bytes_used(root: Path) -> int:
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            total += os.lstat(os.path.join(directory, name)).st_blocks * 512  # noqa: PTH118 (tens of thousands)
    return total


def _run(command: list[str], step: Callable[[str], None]) -> None:
    name = next(word for word in command if word in ("mmdebstrap", "mke2fs"))
    environment = {**os.environ, "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
    environment["PATH"] = environment.get("PATH", "") + ":/usr/sbin:/sbin"
    if shutil.which(name, path=environment["PATH"]) is None:
        raise BuildError(f"building the machine image needs {name}, which is not installed")
    output: list[str] = []
    process = subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    timer = threading.Timer(BUILD_TIMEOUT, process.kill)
    timer.start()
    try:
        with process:
            assert process.stdout is not None  # noqa: S101 (PIPE above)
            for line in process.stdout:
                output = [*output[-39:], line.rstrip()]
                if line.startswith("I: ") and not line.startswith(("I: success", "I: main()", "I: running --")):
                    step(line[3:].strip())
    finally:
        timer.cancel()
    if process.returncode:
        raise BuildError(_failure(name, process.returncode, output))


def _failure(name: str, code: int, output: list[str]) -> str:
    reason = next((line for line in output if line.startswith(("E: Failed to fetch", "E: Unable"))), None)
    reason = reason or next((line for line in reversed(output) if line.startswith("E: ")), f"exit code {code}")
    text = f"building the machine image failed in {name}: {reason.removeprefix('E: ')}"
    if "fetch" in text:
        text += "; this machine must reach the Debian mirror, or set PROXMOX_SWARM_DEBIAN_MIRROR and http_proxy"
    return "\n".join([text, *output[-20:]])
