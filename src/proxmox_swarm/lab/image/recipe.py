"""The inputs of the lab's machine image: Debian suite, packages and added files. Changing one rebuilds the image."""

import hashlib
import os
from pathlib import Path

from proxmox_swarm.toolchain import docker_engine

SUITE = "trixie"

# The variables select other mirrors for the build. The sources.list in the image always uses Debian's mirrors.
MIRROR = os.environ.get("PROXMOX_SWARM_DEBIAN_MIRROR", "http://deb.debian.org/debian")
SECURITY_MIRROR = os.environ.get("PROXMOX_SWARM_DEBIAN_SECURITY_MIRROR", "http://deb.debian.org/debian-security")

SOURCES = (
    f"deb {MIRROR} {SUITE} main",
    f"deb {MIRROR} {SUITE}-updates main",
    f"deb {SECURITY_MIRROR} {SUITE}-security main",
)

# The server and network packages of Debian's genericcloud image, plus Docker and the guest agent. Nothing is
# installed at first boot, so creating a machine does not require a package mirror.
PACKAGES = (
    "ca-certificates",
    "cloud-init",
    "dbus",
    "docker-buildx",
    "docker-cli",
    "docker.io",
    "e2fsprogs",
    "iproute2",
    "iptables",
    "iputils-ping",
    "keepalived",
    "kmod",
    "libnss-myhostname",
    "libnss-resolve",
    "linux-sysctl-defaults",
    "netbase",
    "openssh-server",
    "procps",
    "qemu-guest-agent",
    "sudo",
    "systemd",
    "systemd-resolved",
    "systemd-sysv",
    "util-linux",
    "xfsprogs",
)

HERE = Path(__file__).parent
CUSTOMIZE = HERE / "customize.sh"
ROOTFS = HERE / "rootfs"


def fingerprint() -> str:
    """Return the image's cache key: the first 16 hex digits of a hash of all build inputs."""
    digest = hashlib.sha256()
    engine = docker_engine.cached()
    for word in (SUITE, *PACKAGES, engine.name if engine else "debian"):
        digest.update(word.encode() + b"\0")
    for path in [CUSTOMIZE, HERE / "build.py", *sorted(p for p in ROOTFS.rglob("*") if p.is_file())]:
        digest.update(f"{path.relative_to(HERE)} {path.stat().st_mode & 0o111:o}\0".encode())
        digest.update(path.read_bytes() + b"\0")
    return digest.hexdigest()[:16]
