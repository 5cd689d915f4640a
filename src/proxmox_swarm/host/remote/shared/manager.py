"""What is asked of a package manager, whichever the node has."""

from __future__ import annotations

import re
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from pathlib import Path

from proxmox_swarm.host.remote.shared.commands import run

#: How apt and dnf (through curl) report a name that does not resolve.
UNRESOLVED = re.compile(r"(?:Temporary failure resolving|Could not resolve(?: host:| proxy:)?) '?([\w.-]+)")


def dns_advice(name: str) -> str:
    """What to do about a name that does not resolve."""
    return (
        f"The node cannot resolve {name}: set swarm:os.dns to name servers that it can reach (by default it gets those of "
        "its Proxmox VE host)"
    )


def numbers(version: str) -> list[int]:
    """What versions of one package are sorted by."""
    return [int(number) for number in re.findall(r"\d+", version)]


class PackageManager(ABC):
    """The package manager of a ``system`` (/etc/os-release), with ``timeout`` seconds for all that is asked of it.

    Waits for whoever else is installing. Raises SystemExit, with the reason in the last line.
    """

    #: ``deb`` or ``rpm``
    format: str
    #: How it says that another process holds one of its locks, and where in its output a failure is explained.
    locked: re.Pattern[str]
    reason: re.Pattern[str]

    def __init__(self, system: dict[str, str], timeout: float) -> None:
        self.system = system
        self._timeout = timeout
        self._end = time.monotonic() + timeout
        #: The last name that did not resolve. `apt-get update` only warns of it, and a later command fails.
        self.unresolved = ""

    @property
    def has_docker_packages(self) -> bool:
        """Docker has no repository for what is derived from Debian or Ubuntu."""
        return self.format != "deb" or self.system["ID"] in ("debian", "ubuntu")

    @abstractmethod
    def key_file(self, name: str) -> Path:
        """The file with the key that :meth:`add_repository` writes."""

    @abstractmethod
    def repository_file(self, name: str) -> Path:
        """The file that :meth:`add_repository` writes."""

    @abstractmethod
    def add_repository(self, name: str, url: str, channel: str, key: str) -> None:
        """Take packages for this release from there, signed with this armored key."""

    @abstractmethod
    def refresh(self) -> None:
        """Fetch the lists of packages, which everything else goes by."""

    @abstractmethod
    def offered(self, name: str) -> dict[str, str]:
        """A package's upstream versions, newest first, each with the suffix to a name that asks for it."""

    @abstractmethod
    def install(self, names: Iterable[str], *, replace: bool = False, download_only: bool = False) -> None:
        """Install packages, without those they recommend; with ``replace`` also over held or newer ones."""

    @abstractmethod
    def would_add(self, names: Iterable[str]) -> list[str]:
        """Return what to pass to :meth:`purge` to undo an installation of these packages."""

    @abstractmethod
    def purge(self, names: Iterable[str]) -> None:
        """Remove packages with their configuration, except those that another package depends on."""

    @abstractmethod
    def hold(self, names: Sequence[str]) -> None:
        """Keep packages out of everybody's upgrades."""

    @abstractmethod
    def unhold(self, names: Sequence[str]) -> None:
        """Undo :meth:`hold`."""

    @abstractmethod
    def repair(self) -> None:
        """Finish an installation that was cut short."""

    @abstractmethod
    def owner(self, path: str) -> list[str]:
        """Name and version of the package that a file is from; empty where it is from none."""

    @abstractmethod
    def upgradable(self, *, security: bool) -> dict[str, tuple[str, str]]:
        """Old and new version of each package that has a newer one; with ``security``, a security update."""

    @abstractmethod
    def upgrade(self, names: Iterable[str]) -> None:
        """Install the newest versions of these. Changed configuration files stay."""

    @abstractmethod
    def waits_for_reboot(self) -> bool:
        """Whether something is installed that takes effect only with a reboot."""

    def _attempt(self, *argv: str) -> subprocess.CompletedProcess[str]:
        while True:
            try:
                done = run(*argv, timeout=max(self._end - time.monotonic(), 5))
            except subprocess.TimeoutExpired:
                raise SystemExit(
                    f"{_short(argv)} was not done within {self._timeout:.0f} s. Check the node's mirrors and what else "
                    "installs there; for `up`, deadlines.boot gives more time"
                ) from None
            if found := UNRESOLVED.search(done.stderr):
                self.unresolved = found[1]
            if done.returncode == 0 or not self.locked.search(done.stderr) or time.monotonic() > self._end:
                return done
            time.sleep(1)

    def _must(self, *argv: str) -> str:
        done = self._attempt(*argv)
        if done.returncode != 0:
            said = (done.stderr or done.stdout).strip()
            reasons = self.reason.findall(said) or said.splitlines()[-1:] or [f"exit code {done.returncode}"]
            why = " ".join("; ".join(reasons).split())[:500].rstrip(".")
            advice = dns_advice(self.unresolved) if self.unresolved else "Correct that"
            raise SystemExit(f"{said[-3000:]}\n{_short(argv)} failed: {why}. {advice}, then try again")
        return done.stdout


def _short(argv: Sequence[str]) -> str:
    words = [word for word in argv if not word.startswith("-")]
    return " ".join(words[:5]) + (" ..." if words[5:] else "")
