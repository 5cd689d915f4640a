"""The interface that apt and dnf both implement for remote programs."""

from __future__ import annotations

import re
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from pathlib import Path

from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.polling import attempts

#: How apt and dnf (through curl) report a name that does not resolve.
UNRESOLVED = re.compile(r"(?:Temporary failure resolving|Could not resolve(?: host:| proxy:)?) '?([\w.-]+)")


def dns_advice(name: str) -> str:
    """Return the hint for a DNS name that the node cannot resolve."""
    return (
        f"The node cannot resolve {name}: set os.dns to name servers that it can reach (by default it gets those of "
        "its Proxmox VE host)"
    )


def numbers(version: str) -> list[int]:
    """Return the numbers in a version string, as a key for sorting the versions of one package."""
    return [int(number) for number in re.findall(r"\d+", version)]


class PackageManager(ABC):
    """The package manager of a ``system`` (the contents of /etc/os-release). All calls share one ``timeout`` in seconds.

    Commands wait while another process holds the package lock. On failure, methods raise SystemExit with the reason in
    the last line.
    """

    #: ``deb`` or ``rpm``
    format: str
    #: Patterns for the output: ``locked`` matches a lock held by another process, and ``reason`` the cause of a failure.
    locked: re.Pattern[str]
    reason: re.Pattern[str]

    def __init__(self, system: dict[str, str], timeout: float) -> None:
        self.system = system
        self._timeout = timeout
        self._end = time.monotonic() + timeout
        #: The last DNS name that did not resolve. `apt-get update` only warns about it, and a later command fails.
        self.unresolved = ""

    @property
    def has_docker_packages(self) -> bool:
        """Whether Docker has a repository for this system. It has none for derivatives of Debian and Ubuntu."""
        return self.format != "deb" or self.system["ID"] in ("debian", "ubuntu")

    @abstractmethod
    def key_file(self, name: str) -> Path:
        """Return the path of the key file that :meth:`add_repository` writes."""

    @abstractmethod
    def repository_file(self, name: str) -> Path:
        """Return the path of the repository file that :meth:`add_repository` writes."""

    @abstractmethod
    def add_repository(self, name: str, url: str, channel: str, key: str) -> None:
        """Add the repository at ``url`` for this release of the system, with its ASCII-armored signing key."""

    @abstractmethod
    def refresh(self) -> None:
        """Download the package lists, which all other methods use."""

    @abstractmethod
    def offered(self, name: str) -> dict[str, str]:
        """Return a package's upstream versions, newest first, each with the name suffix that selects it for install."""

    @abstractmethod
    def install(self, names: Iterable[str], *, replace: bool = False, download_only: bool = False) -> None:
        """Install packages without their recommended packages. ``replace`` also replaces held or newer versions."""

    @abstractmethod
    def would_add(self, names: Iterable[str]) -> list[str]:
        """Return what to pass to :meth:`purge` to undo an installation of these packages."""

    @abstractmethod
    def purge(self, names: Iterable[str]) -> None:
        """Remove packages with their configuration, except those that another package depends on."""

    @abstractmethod
    def hold(self, names: Sequence[str]) -> None:
        """Exclude packages from all upgrades, including automatic ones."""

    @abstractmethod
    def unhold(self, names: Sequence[str]) -> None:
        """Undo :meth:`hold`."""

    @abstractmethod
    def repair(self) -> None:
        """Complete an interrupted installation."""

    @abstractmethod
    def owner(self, path: str) -> list[str]:
        """Return the name and version of the package that owns a file, or an empty list if none does."""

    @abstractmethod
    def upgradable(self, *, security: bool) -> dict[str, tuple[str, str]]:
        """Return the old and new version of each upgradable package; with ``security``, only for security updates."""

    @abstractmethod
    def upgrade(self, names: Iterable[str]) -> None:
        """Install the newest versions of these packages. Modified configuration files are kept."""

    @abstractmethod
    def waits_for_reboot(self) -> bool:
        """Return whether an installed update requires a reboot."""

    def _attempt(self, *argv: str) -> subprocess.CompletedProcess[str]:
        for _ in attempts(self._end - time.monotonic(), 1):
            try:
                done = run(*argv, timeout=max(self._end - time.monotonic(), 5))
            except subprocess.TimeoutExpired:
                raise SystemExit(
                    f"{_short_command(argv)} did not finish within {self._timeout:.0f} s. Check the node's mirrors and "
                    "whether another installation is running; for `up`, increase deadlines.boot to allow more time"
                ) from None
            if found := UNRESOLVED.search(done.stderr):
                self.unresolved = found[1]
            if done.returncode == 0 or not self.locked.search(done.stderr):
                break
        return done

    def _must(self, *argv: str) -> str:
        done = self._attempt(*argv)
        if done.returncode != 0:
            output = (done.stderr or done.stdout).strip()
            reasons = self.reason.findall(output) or output.splitlines()[-1:] or [f"exit code {done.returncode}"]
            summary = " ".join("; ".join(reasons).split())[:500].rstrip(".")
            advice = dns_advice(self.unresolved) if self.unresolved else "Fix the cause"
            raise SystemExit(f"{output[-3000:]}\n{_short_command(argv)} failed: {summary}. {advice}, then try again")
        return done.stdout


def _short_command(argv: Sequence[str]) -> str:
    arguments = [word for word in argv if not word.startswith("-")]
    return " ".join(arguments[:5]) + (" ..." if arguments[5:] else "")
