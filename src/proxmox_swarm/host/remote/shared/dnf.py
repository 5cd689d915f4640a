"""Packages on Red Hat's relatives, by dnf 4 without plugins: not every image has those."""

from __future__ import annotations

import platform
import re
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from proxmox_swarm.host.remote.shared.files import write
from proxmox_swarm.host.remote.shared.manager import PackageManager, numbers

CONFIG = Path("/etc/dnf/dnf.conf")
REPOSITORIES = Path("/etc/yum.repos.d")
KEYS = Path("/etc/pki/rpm-gpg")
#: Left to itself dnf fetches lists that it finds old, also while a node is drained for packages that are on its disk.
DNF = ("dnf", "-q", "-y", "--setopt=*.metadata_expire=never")
HELD_TOO = "--disableexcludes=main"
#: What a running system keeps using in its old version.
CORE = ("kernel-core", "glibc", "systemd", "dbus", "dbus-broker", "linux-firmware", "microcode_ctl")
VERSION = "%{version}-%{release}"


class Dnf(PackageManager):
    """dnf and rpm."""

    format = "rpm"
    # For another dnf it waits by itself, but not for rpm.
    locked = re.compile(r"can't create transaction lock|already locked by")
    reason = re.compile(r"^Error: .*", re.MULTILINE | re.DOTALL)

    def repository_file(self, name: str) -> Path:
        """One file for each repository."""
        return REPOSITORIES / f"{name}.repo"

    def key_file(self, name: str) -> Path:
        """Beside the distribution's keys."""
        return KEYS / f"RPM-GPG-KEY-{name}"

    def add_repository(self, name: str, url: str, channel: str, key: str) -> None:
        """By the major release: $releasever may be pinned to a minor one, which the repository need not have."""
        keyring = self.key_file(name)
        write(keyring, key)
        major = self.system["VERSION_ID"].partition(".")[0]
        write(
            self.repository_file(name),
            f"[{name}-{channel}]\nname={name} {channel}\nbaseurl={url}/{major}/$basearch/{channel}\n"
            f"enabled=1\ngpgcheck=1\ngpgkey=file://{keyring}\n",
        )

    def refresh(self) -> None:
        """However young the lists are."""
        self._must("dnf", "-q", "-y", "makecache", "--refresh")

    def offered(self, name: str) -> dict[str, str]:
        """Asked for without the epoch, which differs between packages of one upstream version."""
        versions = {version for _, version in self._available("%{version}", HELD_TOO, name)}
        return {version: f"-{version}" for version in sorted(versions, key=numbers, reverse=True)}

    def install(self, names: Iterable[str], *, replace: bool = False, download_only: bool = False) -> None:
        """A version that is named is installed, be it an older one."""
        options = [*([HELD_TOO] if replace else []), *(["--downloadonly"] if download_only else [])]
        self._must(*DNF, "install", "--setopt=install_weak_deps=False", *options, *names)

    def would_add(self, names: Iterable[str]) -> list[str]:
        """dnf itself tracks the dependencies that it installs."""
        return list(names)

    def purge(self, names: Iterable[str]) -> None:
        """Ask rpm first: dnf would also remove the packages that depend on these."""
        for name in names:
            if self._attempt("rpm", "--erase", "--test", name).returncode == 0:
                self._attempt(*DNF, "remove", name)

    def hold(self, names: Sequence[str]) -> None:
        """Excluded in dnf.conf: that counts for every repository, and for dnf-automatic."""
        text = CONFIG.read_text() if CONFIG.exists() else ""
        if (changed := excluding(text, names)) != text:
            write(CONFIG, changed)

    def unhold(self, names: Sequence[str]) -> None:
        """Other excluded packages stay excluded."""
        if CONFIG.exists():
            write(CONFIG, including(CONFIG.read_text(), names))

    def repair(self) -> None:
        """An upgrade that was cut short leaves both versions in rpm's database."""
        if self._available(VERSION, HELD_TOO, "--duplicates"):
            self._must(*DNF, "remove", HELD_TOO, "--duplicates")

    def owner(self, path: str) -> list[str]:
        """As rpm knows it."""
        found = self._installed(VERSION, "--file", path)
        return list(found[-1]) if found else []

    def upgradable(self, *, security: bool) -> dict[str, tuple[str, str]]:
        """A security update is the newest version of a package for which a security advisory is open."""
        old = dict(self._installed(VERSION, "--all"))
        new = dict(self._available(VERSION, "--upgrades", "--latest-limit=1"))
        due = dict(self._available(VERSION, "--upgrades", "--security")) if security else new
        return {name: (old[name], version) for name, version in new.items() if name in due and name in old}

    def upgrade(self, names: Iterable[str]) -> None:
        """A kernel is installed beside the running one."""
        self._must(*DNF, "upgrade", *names)

    def waits_for_reboot(self) -> bool:
        """A core package was installed since the boot."""
        booted = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
        return any(int(installed) > booted for _, installed in self._installed("%{installtime}", *CORE))

    def is_as_shipped(self, path: Path) -> bool:
        """Whether a file is from a package, and nobody has changed it."""
        name = str(path)
        return bool(self.owner(name)) and name not in self._attempt("rpm", "--verify", "--file", name).stdout.split()

    def need_modules(self, modules: Sequence[str]) -> None:
        """Have these kernel modules, now and after a reboot: cloud images come with the core ones only."""
        if self._attempt("modprobe", "--dry-run", "--all", *modules).returncode == 0:
            return
        # Asked for by its name alone it would be the newest kernel's, which does not run.
        running, name, kernel = platform.release(), "kernel-modules-extra", f"{VERSION}.%{{arch}}"
        if (name, running) not in self._available(kernel, HELD_TOO, name) + self._installed(kernel, name):
            raise SystemExit(
                f"the kernel lacks some of {', '.join(modules)}, and no repository has {name}-{running}. Use a newer image, "
                f"or run `dnf install kernel {name}` on the node and reboot it; then run `up` again"
            )
        newest = [version for _, version in self._installed(kernel, "kernel-core")][-1:]
        self.install([f"{name}-{version}" for version in sorted({running, *newest})], replace=True)

    def _available(self, field: str, *words: str) -> list[tuple[str, str]]:
        return _rows(self._must(*DNF, "repoquery", f"--queryformat=> %{{name}} {field}", *words))

    def _installed(self, field: str, *words: str) -> list[tuple[str, str]]:
        """The highest last. rpm fails where one that is asked for is not installed, and tells of the others."""
        found = _rows(self._attempt("rpm", "--query", f"--queryformat=> %{{name}} {field}\n", *words).stdout)
        return sorted(found, key=lambda row: numbers(row[1].partition(".el")[0]))


def _rows(output: str) -> list[tuple[str, str]]:
    """Marked, since notices are written among them."""
    return re.findall(r"^> (\S+) (\S+)$", output, re.MULTILINE)


def excluding(config: str, names: Sequence[str]) -> str:
    """dnf.conf with these packages excluded, besides those that are."""
    main = re.search(r"^\[main\].*(?:\n(?!\[).*)*", config, re.MULTILINE)
    if main is None:
        return excluding(f"[main]\n{config}", names)
    option = re.search(r"^exclude(?:pkgs)?[ \t]*=(.*(?:\n[ \t]+\S.*)*)", main[0], re.MULTILINE)
    there = option[1].replace(",", " ").split() if option else []
    missing = " ".join(name for name in names if name not in there)
    if not missing:
        return config
    at = main.start() + (option.end() if option else len(main[0].rstrip()))
    return config[:at] + (" " if option else "\nexcludepkgs=") + missing + config[at:]


def including(config: str, names: Sequence[str]) -> str:
    """Undo :func:`excluding`."""
    ours = "|".join(map(re.escape, names))
    config = re.sub(rf"\nexcludepkgs=(?:{ours})(?: (?:{ours}))*$", "", config, flags=re.MULTILINE)
    return re.sub(rf"(?: (?:{ours}))+$", "", config, flags=re.MULTILINE)
