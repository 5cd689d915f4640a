"""Packages on Debian and Ubuntu."""

from __future__ import annotations

import platform
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from proxmox_swarm.host.remote.shared.files import write
from proxmox_swarm.host.remote.shared.manager import PackageManager, numbers

ETC = Path("/etc/apt")
REBOOT = Path("/run/reboot-required")
BOOT = Path("/boot")
APT_GET = ("apt-get", "-q", "-y", "-oAcquire::Retries=3", "-oDpkg::Options::=--force-confold")
INSTALL = (*APT_GET, "install", "--no-install-recommends")
#: How a simulation tells of a package that is there: name, version, new version, from where.
UPGRADE = re.compile(r"^Inst (\S+) \[([^]]+)\] \((\S+) ([^)]*)\)", re.MULTILINE)


class Apt(PackageManager):
    """apt and dpkg."""

    format = "deb"
    # apt's own DPkg::Lock::Timeout covers neither the lock of the lists nor that of the downloads.
    locked = re.compile(r"Could not get lock|lock was locked by")
    reason = re.compile(r"^E: .*", re.MULTILINE)

    def repository_file(self, name: str) -> Path:
        """In the one-line format."""
        return ETC / f"sources.list.d/{name}.list"

    def key_file(self, name: str) -> Path:
        """Armored."""
        return ETC / f"keyrings/{name}.asc"

    def add_repository(self, name: str, url: str, channel: str, key: str) -> None:
        """The key counts for this repository alone."""
        keyring = self.key_file(name)
        write(keyring, key)
        line = f"deb [signed-by={keyring}] {url} {self.system['VERSION_CODENAME']} {channel}\n"
        write(self.repository_file(name), line)

    def refresh(self) -> None:
        """Of a mirror that is away, the old lists stay."""
        self._must(*APT_GET, "update")

    def offered(self, name: str) -> dict[str, str]:
        """A package's version has an epoch before the upstream one, and its revision and the system behind it."""
        rows = [line.split("|") for line in self._must("apt-cache", "madison", name).splitlines()]
        found: dict[str, str] = {}
        for version in [row[1].strip() for row in rows if len(row) > 1]:
            found.setdefault(version.split(":", 1)[-1].split("-", 1)[0], f"={version}")
        return found

    def install(self, names: Iterable[str], *, replace: bool = False, download_only: bool = False) -> None:
        """A package that was held is so no longer once it is replaced."""
        options = ["--allow-change-held-packages", "--allow-downgrades"] if replace else []
        self._must(*INSTALL, *options, *(["--download-only"] if download_only else []), *names)

    def hold(self, names: Sequence[str]) -> None:
        """unattended-upgrades goes by this mark, too."""
        self._must("apt-mark", "hold", *names)

    def unhold(self, names: Sequence[str]) -> None:
        """It is no error if they are not held."""
        self._attempt("apt-mark", "unhold", *names)

    def repair(self) -> None:
        """Configure what was left unpacked."""
        self._must("dpkg", "--configure", "-a", "--force-confold")

    def owner(self, path: str) -> list[str]:
        """As dpkg knows it."""
        name = self._attempt("dpkg-query", "--search", path).stdout.partition(":")[0]
        if not name:
            return []
        return self._attempt("dpkg-query", "--show", "--showformat=${Package} ${Version}", name).stdout.split()

    def upgradable(self, *, security: bool) -> dict[str, tuple[str, str]]:
        """A security update is one that the distribution's security archive has."""
        found = UPGRADE.findall(self._must(*APT_GET, "--simulate", "dist-upgrade"))
        return {name: (old, new) for name, old, new, origin in found if not security or "security" in origin.lower()}

    def upgrade(self, names: Iterable[str]) -> None:
        """What they newly depend on comes along, as a kernel does."""
        self._must(*APT_GET, "install", "--only-upgrade", *names)

    def waits_for_reboot(self) -> bool:
        """A package has asked for one, or a newer kernel than the running one is there."""
        running = platform.release()
        flavour = running.rpartition("-")[2]
        kernels = [file.name.removeprefix("vmlinuz-") for file in BOOT.glob(f"vmlinuz-*-{flavour}")]
        return REBOOT.exists() or (running in kernels and max(kernels, key=numbers) != running)

    def absent(self, names: Sequence[str]) -> list[str]:
        """Those of these packages that are not installed."""
        states = self._attempt("dpkg-query", "-W", "-f", "${db:Status-Status} ${Package}\n", *names).stdout
        return [name for name in names if f"installed {name}" not in states.splitlines()]

    def would_add(self, names: Iterable[str]) -> list[str]:
        """All packages that would be new here with these."""
        return re.findall(r"^Inst (\S+) \(", self._must(*INSTALL, "--simulate", *names), re.MULTILINE)

    def purge(self, names: Iterable[str]) -> None:
        """Remove packages with their settings. dpkg, other than apt, leaves alone what something else has come to need."""
        self._attempt("dpkg", "--purge", *names)
