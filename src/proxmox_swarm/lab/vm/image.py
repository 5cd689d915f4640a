"""The image that the virtual machine starts from: Debian's kernel for virtual machines, and what runs nodes."""

import hashlib
import shlex
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.lab.image import build, cache, recipe

PACKAGES = (
    "e2fsprogs",
    "iproute2",
    "kmod",
    "linux-image-cloud-amd64",
    "python3",
    "systemd-container",
    "util-linux",
)
HERE = Path(__file__).parent
ROOTFS = HERE / "rootfs"
KERNEL, INITRD = "vmlinuz", "initrd"
KVM, NO_KVM = Path("/dev/kvm"), "no-kvm"


@dataclass(frozen=True)
class VmImage:
    """The files that QEMU starts."""

    directory: Path

    @property
    def root(self) -> Path:
        """The root file system, never written."""
        return self.directory / build.IMAGE

    @property
    def kernel(self) -> Path:
        """The kernel."""
        return self.directory / KERNEL

    @property
    def initrd(self) -> Path:
        """What mounts the root."""
        return self.directory / INITRD

    def may_use_kvm(self) -> bool:
        """Whether there is a /dev/kvm that has not failed yet: some run no ordinary kernel."""
        return KVM.exists() and not (self.directory / NO_KVM).exists()

    def give_up_kvm(self) -> None:
        """Remember that it has failed."""
        (self.directory / NO_KVM).touch()


def ensure(report: Callable[[str], None]) -> VmImage:
    """The image, built first when the cache lacks it (a minute, as root). Raises `ImageError`."""
    return VmImage(cache.stored(cache.cache_root().with_name("vm") / _fingerprint(), _build, report))


def _build(root: Path, made: Path, step: Callable[[str], None]) -> None:
    # Before the first package: the initial RAM disk is made while the kernel is installed.
    hook = f'--setup-hook=cp -r {shlex.quote(str(ROOTFS))}/. "$1"'
    build.bootstrap(root, PACKAGES, [hook], step)
    for name in (KERNEL, INITRD):
        [file] = (root / "boot").glob(f"{name}*")
        shutil.copy2(file, made / name)
    shutil.rmtree(root / "boot")
    build.write_image(root, made / build.IMAGE, step)


def _fingerprint() -> str:
    digest = hashlib.sha256("\0".join((recipe.SUITE, *PACKAGES)).encode())
    for path in [HERE / "image.py", *sorted(p for p in ROOTFS.rglob("*") if p.is_file())]:
        digest.update(f"\0{path.relative_to(HERE)} {path.stat().st_mode & 0o111:o}\0".encode() + path.read_bytes())
    return digest.hexdigest()[:16]
